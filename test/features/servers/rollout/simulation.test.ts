import { expect, it } from 'vitest'
import { bySuite } from '../../../suite.ts'
import { slowStartMs } from '../../../replica/simulated-processes.ts'
import { SimulatedCluster } from './simulated-cluster.ts'

const write = { request: { principal: null } }
const only = process.env['ROLLOUT_SEED']
const seeds = (from: number) =>
  only === undefined ? Array.from({ length: bySuite(8, 150) }, (_, at) => from + at) : [Number(only)]

async function withServer(seed: number, placement: object, parallel = 1) {
  const cluster = new SimulatedCluster(seed)
  const entryOn = (node) => node.registry.entries.get('s')
  const entry = () => entryOn([...cluster.nodes.values()][0])
  const isServing = (process) => cluster.nodes.get(process.node).isCurrent(process)
  const serving = () => cluster.processes.filter((process) => process.isConnected && isServing(process))
  /** Every node agrees that no rollout runs, and only ready processes of the current definition are left. */
  const isSettled = () => {
    if (![...cluster.nodes.values()].every((node) => entryOn(node)?.rollout?.status !== 'running')) return false
    const { placement: wanted, resolve } = entry()
    const eligible = cluster.ids.filter((id) => [undefined, id < 'n3' ? 'a' : 'b'].includes(wanted.where['zone']))
    const count = Math.min(wanted.replicas ?? Infinity, eligible.length)
    const current = serving().filter(
      ({ command, node }) => command === resolve().server.link.command && eligible.includes(node),
    )
    return current.length === count && cluster.processes.length === count
  }
  const settle = async () => {
    await cluster.run(400)
    await cluster.until(`seed ${seed} to settle`, isSettled)
    expect(cluster.errors).toEqual([])
  }
  await cluster.run(400)
  const definition = { command: 'good-0', placement, rollout: { healthyMs: 400, parallel } }
  await cluster.request((changes) => changes.add('s', definition, write))
  await settle()
  await cluster.run(400)
  const update = (patch) => cluster.request((changes) => changes.update('s', patch, write))
  return { cluster, entry, isServing, serving, settle, update }
}

function randomPatch(cluster: SimulatedCluster, round: number, commands: readonly string[]) {
  const placement = {
    replicas: cluster.pick([null, 1, 2, 3]),
    where: { zone: cluster.pick([null, null, 'a', 'a', 'b', 'b', 'c']) },
  }
  return {
    command: cluster.pick([`good-${round}`, `good-${round}`, ...commands]),
    ...(cluster.random.below(4) > 0 && { placement }),
  }
}

it.each(seeds(0))('keeps serving through good and bad updates and leader changes (seed %i)', async (seed) => {
  const parallel = 1 + (seed % 2)
  const { cluster, entry, isServing, serving, settle, update } = await withServer(
    seed,
    { replicas: [null, 1, 2, 3][seed % 4] },
    parallel,
  )
  cluster.check = () => {
    if (cluster.leader !== null && cluster.random.below(60) === 0) cluster.elect()
    const nodes = serving().map(({ node }) => node)
    const trials = cluster.processes.filter(
      (process) =>
        cluster.nodes.get(process.node).isOnTrial(process) &&
        nodes.includes(process.node) &&
        process.command === newest,
    )
    if (nodes.length === 0) throw new Error('no replica serves')
    if (trials.length > parallel) throw new Error(`${trials.length} replicas are being replaced`)
    if (cluster.processes.some((process) => isServing(process) && ['bad', 'late'].includes(process.command)))
      throw new Error('a bad version takes calls')
  }
  let newest = ''
  for (let round = 1; round <= 6; round += 1) {
    const [before, processes] = [entry().version, new Set(serving())]
    const patch = randomPatch(cluster, round, ['bad', 'late', 'bad-n2'])
    newest = patch.command
    while ((await update(patch)).code === 'no-leader') await cluster.run(100)
    await settle()
    const { version, rollout } = entry()
    const isPlaceable = patch.placement?.where.zone !== 'c'
    // Whether this one fails depends on the nodes that it is placed on.
    if (patch.command === 'bad-n2' && isPlaceable) continue
    const isGood = patch.command.startsWith('good') && isPlaceable
    const isUntouched = serving().every((process) => processes.has(process))
    expect([rollout.status, version === before, isUntouched]).toEqual(
      isGood ? ['complete', false, false] : ['rolled-back', true, true],
    )
  }
})

it.each(seeds(1000))(
  'ends on one working version after overlapping changes, crashes and losses (seed %i)',
  async (seed) => {
    const exclusive = seed % 2 === 0
    const { cluster, entry, settle, update } = await withServer(seed, {
      exclusive,
      leaseMs: 1000,
      replicas: exclusive ? 1 : 2,
    })
    cluster.lossEvery = 15
    cluster.check = () => {
      if (exclusive && cluster.processes.length > 1) throw new Error('two processes of an exclusive server run')
    }
    for (let round = 1; round <= 12; round += 1) {
      const patch = randomPatch(cluster, round, ['bad', 'late'])
      if (exclusive && patch.placement) patch.placement.replicas = 1
      const down = cluster.ids.find((id) => !cluster.nodes.has(id))
      await cluster.pick<() => unknown>([
        // Without a working replica an update has no gate, and a bad one would stay.
        () => (entry().update !== undefined || cluster.nodes.size === 4) && update(patch),
        () => (entry().update !== undefined || cluster.nodes.size === 4) && update(patch),
        () => entry().update !== undefined && cluster.request((changes) => changes.rollback('s', {}, write)),
        () => cluster.request((changes) => changes.restart('s', true, write)),
        () => (down === undefined ? cluster.crash(cluster.pick(cluster.ids)) : cluster.start(down)),
        () => cluster.leader !== null && cluster.elect(),
      ])()
      await cluster.run(cluster.random.below(1500))
    }
    cluster.lossEvery = Infinity
    for (const id of cluster.ids) if (!cluster.nodes.has(id)) cluster.start(id)
    await settle()
    expect(entry().resolve().server.link.command).toMatch(/^good/)
  },
)

/** Adds a server, and waits until it accepts calls. */
async function withServing(seed: number, definition: object) {
  const cluster = new SimulatedCluster(seed)
  await cluster.run(400)
  await cluster.request((changes) => changes.add('s', { rollout: { healthyMs: 400 }, ...definition }, write))
  await cluster.until('a replica', () => cluster.accepting.length > 0)
  await cluster.run(1000)
  return cluster
}

it.each(seeds(2000))('keeps serving through drains, sleep and slow or failing starts (seed %i)', async (seed) => {
  const command = ['good', 'slow', 'bad-n2', 'bad-n3'][seed % 4]
  const idleMs = seed % 3 === 0 ? { idleMs: 1000 } : {}
  const cluster = await withServing(seed, { command, placement: { replicas: 1 + (seed % 5 === 0), ...idleMs } })
  cluster.callEvery = 'idleMs' in idleMs ? 20 : 3
  cluster.check = () => {
    if (cluster.leader !== null && cluster.random.below(200) === 0) cluster.elect()
    if (cluster.accepting.length === 0) throw new Error('no replica accepts calls')
  }
  for (let round = 1; round <= 3; round += 1) {
    const { id } = cluster.pick(cluster.accepting)
    cluster.draining.add(id)
    if (command === 'good' && cluster.random.below(2) === 0)
      await cluster.request((changes) => changes.update('s', { args: [`${round}`] }, write))
    await cluster.until(`the drain of ${id}`, () => cluster.closed.has(id), 60_000 + slowStartMs)
    await cluster.run(cluster.random.below(3000))
    cluster.undrain(id)
  }
  expect(cluster.outcomes.unknown).toBe(0)
})

it.each(seeds(3000).slice(0, bySuite(2, 40)))('holds a drain whose replacement fails (seed %i)', async (seed) => {
  const cluster = await withServing(seed, { command: 'bad-n2', placement: { replicas: 1, where: { zone: 'a' } } })
  cluster.draining.add('n1')
  cluster.check = () => expect(cluster.accepting.map(({ id }) => id)).toEqual(['n1'])
  const holds = () => cluster.nodes.get('n1').drains.holds('n1')
  await cluster.until('the drain to be stuck', () => holds()[0]?.isStuck)
  expect(holds()[0].reason).toContain('bad-n2 gave up')
  await cluster.run(10_000)
  expect(cluster.outcomes.result).toBeGreaterThan(0)
})

it.each(seeds(4000))('says what it does through crashes of processes and nodes (seed %i)', async (seed) => {
  const exclusive = seed % 2 === 0
  const placement = { replicas: exclusive ? 1 : 2, exclusive, leaseMs: 1000, ...(seed % 4 < 2 && { idleMs: 1000 }) }
  const cluster = await withServing(seed, { command: 'good', placement })
  cluster.callEvery = cluster.pick([2, 12])
  cluster.check = () => {
    if (exclusive && cluster.processes.length > 1) throw new Error('two processes of an exclusive server run')
  }
  for (let round = 1; round <= 15; round += 1) {
    const [down, [drained]] = [cluster.ids.find((id) => !cluster.nodes.has(id)), cluster.draining]
    const host =
      cluster.accepting.length > 0 ? cluster.pick(cluster.accepting).id : cluster.pick([...cluster.nodes.keys()])
    await cluster.pick<() => unknown>([
      () => cluster.processes.length > 0 && cluster.pick(cluster.processes).exit(),
      () => (down === undefined ? cluster.crash(host) : cluster.start(down)),
      () => (drained === undefined ? cluster.draining.add(host) : cluster.undrain(drained)),
      () => cluster.request((changes) => changes.update('s', { args: [`${round}`] }, write)),
      () => cluster.request((changes) => changes.restart('s', cluster.pick([true, false]), write)),
    ])()
    await cluster.run(cluster.random.below(2500))
  }
  await cluster.until('every replica to accept calls', () => cluster.accepting.length === placement.replicas)
  const { result } = cluster.outcomes
  await cluster.until('an answer', () => cluster.outcomes.result > result)
  expect(cluster.errors).toEqual([])
})

it('keeps the last ten versions, and among them the one to return to', async () => {
  const { cluster, entry, settle, update } = await withServer(1, { replicas: 1 })
  for (let round = 0; round < 12; round += 1) await update({ command: 'bad', args: [`${round}`] })
  await settle()
  const { versions } = cluster.nodes.get('n1').registry.state.tables
  expect(versions.values().map(({ version }) => version)).toEqual([1, 5, 6, 7, 8, 9, 10, 11, 12, 13])
  expect(entry().version).toBe(1)
  expect(await update({ command: 'good-0' })).toMatchObject({ rolloutId: null })
  await cluster.request((changes) => changes.remove('s', write))
  await cluster.run(400)
  expect([versions.size, cluster.processes]).toEqual([0, []])
})
