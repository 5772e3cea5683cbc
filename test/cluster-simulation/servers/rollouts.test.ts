/** Updates, drains and crashes of one server on four nodes. `TEST_SEED=N` replays a seed. */
import { expect, it, vi } from 'vitest'
import { acceptsCalls, isSleeping } from '../../../src/model/server/replica.ts'
import { changeLeader, injectLosses, runningMachines, simulate } from '../world/cluster.ts'
import { onFourNodes, replicaOn, slowStartMs, zoneOf } from './four-nodes.ts'
import { seedsOf } from '../../seeds.ts'

vi.setConfig({ testTimeout: 600_000 })

const seeds = (from: number) => seedsOf(1, from)

const recordOn = (machine) => replicaOn(machine)?.published ?? undefined
const saysItAccepts = (machine) => recordOn(machine) !== undefined && acceptsCalls(recordOn(machine), 'serving')

/**
 * Adds the server, and sends calls straight to its replicas. A replica must refuse a call exactly when its record says
 * so.
 */
async function withServer(world, definition: object) {
  const { cluster } = world
  const { random } = cluster
  const violate = (detail) => cluster.violate('rollout', detail)
  const load = { every: 4, result: 0, unknown: 0, 'not-sent': 0 }
  const accepting = () =>
    runningMachines(cluster).filter((each) => saysItAccepts(each) && each.parts.draining.acceptsCalls)
  async function call(machine) {
    const { parts } = machine
    const wasAccepting = saysItAccepts(machine)
    const params = JSON.stringify({ name: 'work', arguments: { ms: random.below(120) } })
    const sent = { id: parts.nextCallId(), server: 's', method: 'tools/call', params, timeoutMs: null, origin: null }
    const listener = { onEvent() {}, hasCaller: true }
    const { kind, error } = await parts.servers.upstreams.call(sent, listener, new AbortController().signal)
    if (machine.parts !== parts) return
    load[kind] += 1
    if (kind === 'not-sent' ? wasAccepting && saysItAccepts(machine) : !wasAccepting)
      violate(`a call on ${machine.id} ended as ${kind} (${error?.message}) with ${recordOn(machine)?.status}`)
  }
  const withoutProcess = new Set()
  world.always(() => {
    if (random.below(load.every) === 0) void call(random.pick(runningMachines(cluster)))
    // A node learns of an exit a moment later.
    for (const machine of runningMachines(cluster)) {
      const lacks = saysItAccepts(machine) && machine.children.size === 0 && !isSleeping(recordOn(machine))
      if (lacks && withoutProcess.has(machine)) violate(`${machine.id} accepts calls without a process`)
      withoutProcess[lacks ? 'add' : 'delete'](machine)
    }
  })

  /** Every node agrees that no rollout runs, and only ready processes of the current definition are left. */
  const isSettled = () => {
    const statusOn = ({ parts }) => parts.servers.registry.entries.get('s')?.rollout?.status
    if (runningMachines(cluster).some((machine) => statusOn(machine) === 'running')) return false
    const { placement: wanted, resolve } = world.entry()
    const eligible = cluster.machines.filter(({ id }) => [undefined, zoneOf(id)].includes(wanted.where['zone']))
    const count = Math.min(wanted.replicas ?? Infinity, eligible.length)
    const isWanted = ({ link, machine }) => link.command === resolve().server.link.command && eligible.includes(machine)
    return world.serving().filter(isWanted).length === count && world.processes().length === count
  }
  async function settle() {
    await cluster.time.sleep(400)
    await cluster.waitFor('the rollout to settle', isSettled)
    expect(cluster.lines.filter(({ level, event }) => level === 'error' && event !== 'upstream-resting')).toEqual([])
  }
  await cluster.admin('POST /servers', { name: 's', rollout: { healthyMs: 400 }, ...definition })
  await cluster.serverWhen('s', ({ isServing }) => isServing)
  await cluster.time.sleep(1000)
  return { load, accepting, settle, violate }
}

function randomPatch({ random }, round: number, commands: readonly string[]) {
  const placement = {
    replicas: random.pick([null, 1, 2, 3]),
    where: { zone: random.pick([null, null, 'a', 'a', 'b', 'b', 'c']) },
  }
  return {
    command: random.pick([`good-${round}`, `good-${round}`, ...commands]),
    ...(random.below(4) > 0 && { placement }),
  }
}

const killOrStart = ({ machines }, victim) => {
  const down = machines.find(({ isRunning }) => !isRunning)
  return down === undefined ? victim.kill() : down.start()
}

const expectOneProcess = (world) =>
  world.always(() => world.processes().length > 1 && world.cluster.violate('rollout', 'an exclusive server runs twice'))

it.each(seeds(0))('keeps serving through good and bad updates and leader changes (seed %i)', (seed) =>
  onFourNodes(seed, async (world) => {
    const { cluster, entry, serving } = world
    const [parallel, replicas] = [1 + (seed % 2), [null, 1, 2, 3][seed % 4]]
    const definition = { command: 'good-0', placement: { replicas }, rollout: { healthyMs: 400, parallel } }
    const { settle, violate } = await withServer(world, definition)
    await settle()
    let newest = ''
    world.always(() => {
      if (cluster.random.below(60) === 0) changeLeader(cluster)
      const hosts = new Set(serving().map(({ machine }) => machine))
      const isOnTrial = (machine) => replicaOn(machine).trial?.instance?.launched.server.link.command === newest
      if (hosts.size === 0) violate('no replica serves')
      if ([...hosts].filter(isOnTrial).length > parallel) violate('too many replicas are being replaced')
      if (serving().some(({ link }) => link.command === 'late')) violate('a bad version takes calls')
    })
    for (let round = 1; round <= 6; round += 1) {
      const [before, processes] = [entry().version, new Set(serving())]
      const patch = randomPatch(cluster, round, ['bad', 'late', 'bad-n2'])
      newest = patch.command
      await cluster.admin('PATCH /servers/s', patch)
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
  }),
)

it.each(seeds(1000))('ends on one working version after overlapping changes, crashes and losses (seed %i)', (seed) =>
  onFourNodes(seed, async (world) => {
    const { cluster, entry, request, update } = world
    const { random, machines } = cluster
    const exclusive = seed % 2 === 0
    const placement = { exclusive, leaseMs: 1000, replicas: exclusive ? 1 : 2 }
    const { settle } = await withServer(world, { command: 'good-0', placement })
    await settle()
    const losses = Object.assign(injectLosses(cluster), { percent: 4 })
    if (exclusive) expectOneProcess(world)
    // Without a working replica an update has no gate, and a bad one would stay.
    const hasGate = () =>
      entry().update !== undefined || (world.serving().length > 0 && runningMachines(cluster).length === 4)
    for (let round = 1; round <= 12; round += 1) {
      const patch = randomPatch(cluster, round, ['bad', 'late'])
      if (exclusive && patch.placement) patch.placement.replicas = 1
      await random.pick([
        () => hasGate() && update(patch),
        () => hasGate() && update(patch),
        () => entry().update !== undefined && request('POST /servers/s/rollback'),
        () => request('POST /servers/s/restart', { rolling: true }),
        () => killOrStart(cluster, random.pick(machines)),
        () => changeLeader(cluster),
      ])()
      await cluster.time.sleep(random.below(1500))
    }
    losses.percent = 0
    await cluster.start()
    await cluster.time.sleep(8000)
    await settle()
    expect(entry().resolve().server.link.command).toMatch(/^good/)
  }),
)

it.each(seeds(2000))('keeps serving through drains, sleep and slow or failing starts (seed %i)', (seed) =>
  onFourNodes(seed, async (world) => {
    const { cluster } = world
    const { random } = cluster
    const command = ['good', 'slow', 'bad-n2', 'bad-n3'][seed % 4]
    const idleMs = seed % 3 === 0 ? { idleMs: 1000 } : {}
    const placement = { replicas: seed % 5 === 0 ? 2 : 1, ...idleMs }
    const { load, accepting, violate } = await withServer(world, { command, placement })
    load.every = 'idleMs' in idleMs ? 20 : 3
    world.always(() => {
      if (random.below(200) === 0) changeLeader(cluster)
      if (accepting().length === 0) violate('no replica accepts calls')
    })
    for (let round = 1; round <= 3; round += 1) {
      const { id, parts } = random.pick(accepting())
      await cluster.admin(`POST /nodes/${id}/drain`, {})
      if (command === 'good' && random.below(2) === 0) await world.update({ args: [`${round}`] })
      await cluster.waitFor(`the drain of ${id}`, () => !parts.draining.acceptsCalls, 60_000 + slowStartMs)
      await cluster.time.sleep(random.below(3000))
      await cluster.admin(`DELETE /nodes/${id}/drain`)
    }
    expect(load.unknown).toBe(0)
  }),
)

it.each(seeds(3000))('holds a drain whose replacement fails (seed %i)', (seed) =>
  onFourNodes(seed, async (world) => {
    const { cluster } = world
    const definition = { command: 'bad-n2', placement: { replicas: 1, where: { zone: 'a' } } }
    const { load, accepting, violate } = await withServer(world, definition)
    await cluster.admin('POST /nodes/n1/drain', {})
    world.always(
      () =>
        accepting()
          .map(({ id }) => id)
          .join() === 'n1' || violate('n1 no longer serves alone'),
    )
    const status = () => cluster.admin('GET /status', undefined, { machine: cluster.machine('n1') })
    await cluster.waitFor('the drain to be stuck', async () =>
      String((await status()).warnings).includes('bad-n2 gave up'),
    )
    await cluster.time.sleep(10_000)
    expect(load.result).toBeGreaterThan(0)
  }),
)

it.each(seeds(4000))('says what it does through crashes of processes and nodes (seed %i)', (seed) =>
  onFourNodes(seed, async (world) => {
    const { cluster, request } = world
    const { random } = cluster
    const exclusive = seed % 2 === 0
    const placement = { replicas: exclusive ? 1 : 2, exclusive, leaseMs: 1000, ...(seed % 4 < 2 && { idleMs: 1000 }) }
    const { load, accepting } = await withServer(world, { command: 'good', placement })
    load.every = random.pick([2, 12])
    if (exclusive) expectOneProcess(world)
    let drained = null
    async function toggleDrain({ id }) {
      const { error } = await (drained ? request(`DELETE /nodes/${drained}/drain`) : request(`POST /nodes/${id}/drain`))
      if (error === undefined) drained = drained ? null : id
    }
    for (let round = 1; round <= 15; round += 1) {
      const host = random.pick(accepting().length > 0 ? accepting() : runningMachines(cluster))
      await random.pick([
        () => world.processes().length > 0 && random.pick(world.processes()).exit(1),
        () => killOrStart(cluster, host),
        () => toggleDrain(host),
        () => world.update({ args: [`${round}`] }),
        () => request('POST /servers/s/restart', { rolling: random.pick([true, false]) }),
      ])()
      await cluster.time.sleep(random.below(2500))
    }
    await cluster.waitFor('every replica to accept calls', () => accepting().length === placement.replicas)
    const { result } = load
    expect(await cluster.waitFor('an answer', () => load.result > result)).toBe(true)
  }),
)

it('keeps the last ten versions, and among them the one to return to', () =>
  onFourNodes(1, async (world) => {
    const { cluster, entry, update } = world
    const { settle } = await withServer(world, { command: 'good-0', placement: { replicas: 1 } })
    for (let round = 0; round < 12; round += 1) await update({ command: 'slow', args: [`${round}`] })
    await world.request('POST /servers/s/rollback')
    await settle()
    const versions = () => world.registry().state.tables.versions.values()
    expect(versions().map(({ version }) => version)).toEqual([1, 5, 6, 7, 8, 9, 10, 11, 12, 13])
    expect(entry().version).toBe(1)
    expect(await update({ command: 'good-0' })).toMatchObject({ rolloutId: null })
    await cluster.admin('DELETE /servers/s')
    await cluster.time.sleep(1000)
    expect([versions(), world.processes()]).toEqual([[], []])
  }))

it('does not count a version as healthy on a node that has shut its servers down', () =>
  simulate({ nodes: 1, scripts: { idle: () => ({ tools: {} }) } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 's', command: 'idle' })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    await cluster.admin('PATCH /servers/s', { command: 'absent' })
    await cluster.machines[0].parts.servers.upstreams.stop()
    await cluster.time.sleep(10_000)
    expect((await cluster.admin('GET /servers/s')).rollout.status).toBe('running')
  }))
