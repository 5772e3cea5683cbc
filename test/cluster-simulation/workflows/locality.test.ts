/** Counts where steps execute and what they cost. */
import { describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

const nodes = ['n1', 'n2', 'n3']
const act = { tool: 'act' }
const chain = (length: number, step: object = act) =>
  Object.fromEntries(Array.from({ length }, (_, at) => [`s${at}`, { ...step, dependsOn: at ? [`s${at - 1}`] : [] }]))

/** `peerRequests` counts the requests that leave their node. Each is answered, so it costs two frames. */
async function routedCluster(policy: object, { hosts = nodes, sick = '' } = {}) {
  const checked = { url: 'http://tools/mcp', healthCheck: { method: 'http', path: '/health', intervalMs: 500 } }
  const server = { ...(sick && checked), affinity: 'none', ...policy }
  const config = { node: { capacity: { gpu: 4 } } }
  const cluster = Object.assign(await startWorkflows({ nodes: 3, server, config }), { peerRequests: 0 })
  await cluster.serveOn(hosts)
  cluster.cluster.scripts.tools.check = ({ id }) => (id === sick ? 'status 500' : null)
  if (sick) await cluster.advance(3000)
  for (const { id, parts } of cluster.nodes) {
    const { rpc } = parts.peers
    const request = rpc.request.bind(rpc)
    rpc.request = (to, ...rest) => ((cluster.peerRequests += Number(to !== id)), request(to, ...rest))
  }
  return cluster
}

/** One client starts all runs through one node, at once unless `isSerial`. */
async function load(cluster, steps: object, { runs = 60, isSerial = false, meanwhile = async () => {} } = {}) {
  await cluster.apply({ steps })
  const entriesBefore = cluster.log.length
  const start = async () => (await cluster.invoke('workflow.run', { name: 'w' }, { node: cluster.node('n1') })).id
  const ids: string[] = []
  for (let started = 1; started <= runs; started++) {
    void start().then((id) => ids.push(id))
    if (isSerial) await cluster.until(() => ids.length === started && cluster.tables.unfinished.size === 0)
  }
  await meanwhile()
  await cluster.until(() => ids.length === runs && cluster.tables.unfinished.size === 0)
  const { effects } = cluster
  return {
    ids,
    shares: nodes.map((node) => effects.filter((effect) => effect.node === node).length / effects.length),
    framesPerStep: (2 * cluster.peerRequests) / effects.length,
    entriesPerStep: cluster.log.slice(entriesBefore).length / effects.length,
  }
}

const nodesOf = (effects) => effects.map(({ node }) => node)
const rootOf = ({ tables }, run: string): string => tables.specs.get(run).parent?.run ?? run
const effectsOf = (cluster, root: string) =>
  cluster.effects.filter(({ key }) => rootOf(cluster, key.split('/')[0]) === root)

describe.each(['auto', 'none'])('runs of one client, with affinity %s', (affinity) => {
  it('spread over the nodes, execute on their owners and share log entries', async () => {
    const { shares, framesPerStep, entriesPerStep } = await load(await routedCluster({ affinity }), chain(10))
    expect(Math.min(...shares)).toBeGreaterThan(0.2)
    // Only the first run, which an idle node keeps, may be away from its home.
    expect(framesPerStep).toBeLessThanOrEqual(2 / 60)
    // Without shared commands it would be 1.2: one for each step, and two more for each run.
    expect(entriesPerStep).toBeLessThan(0.4)
  })

  it('call only the replica of their owner if they run one at a time', async () => {
    const { framesPerStep } = await load(await routedCluster({ affinity }), chain(3), { isSerial: true })
    expect(framesPerStep).toBe(0)
  })

  it('spread their calls if they overlap, also when each run finds the node idle', async () => {
    const cluster = await routedCluster({ affinity })
    await cluster.apply({ steps: { first: act, nap: { sleepMs: 60_000, dependsOn: ['first'] } } })
    for (let run = 0; run < 60; run += 1) {
      await cluster.play(() => cluster.invoke('workflow.run', { name: 'w' }, { node: cluster.node('n1') }))
      await cluster.advance(200)
    }
    const shares = nodes.map((node) => cluster.effects.filter((effect) => effect.node === node).length / 60)
    // Without affinity, n1 keeps the third whose home it is, and gets a third of the rest. So the others expect 2/9 each.
    for (const share of shares) expect(share).toBeGreaterThan(0.1)
  })

  it('share the replicas evenly if a node has none, or an unhealthy one', async () => {
    for (const setup of [{ hosts: ['n2', 'n3'] }, { sick: 'n1' }]) {
      const { shares } = await load(await routedCluster({ affinity }, setup), chain(3))
      expect(shares[0]).toBe(0)
      expect(Math.min(...shares.slice(1))).toBeGreaterThan(0.3)
    }
  })
})

describe('steps without affinity', () => {
  it.each([
    ['a chosen strategy', { loadBalancing: { strategy: 'round_robin' } }, chain(6)],
    ['a concurrency limit', { concurrencyMax: 2 }, chain(6)],
    ['resources', {}, chain(6, { ...act, resources: { gpu: 1 } })],
    ['a fan-out', {}, { wide: { ...act, forEach: [1, 2, 3, 4, 5, 6] } }],
    ['retries', {}, { again: { ...act, arguments: { fail: true }, retry: { maxAttempts: 6, delayMs: 10 } } }],
  ])('are balanced under %s', async (_, policy, steps) => {
    const cluster = await routedCluster(policy)
    const { ids } = await load(cluster, steps, { runs: 9, isSerial: true })
    for (const id of ids) expect(new Set(nodesOf(effectsOf(cluster, id))).size).toBe(3)
  })
})

it('keeps a lone run on the replica of its first owner when another node takes it over', async () => {
  const cluster = await routedCluster({ affinity: 'auto' })
  const steps = { first: act, nap: { sleepMs: 30_000, dependsOn: ['first'] }, last: { ...act, dependsOn: ['nap'] } }
  for (let round = 0; round < 3; round += 1) {
    const { ids } = await load(cluster, steps, {
      runs: 1,
      async meanwhile() {
        await cluster.advance(1000)
        cluster.cut('n1')
        await cluster.advance(15_000)
        cluster.connect('n1')
      },
    })
    expect(cluster.tables.runs.get(ids[0]).epoch).toBeGreaterThan(1)
    expect(nodesOf(effectsOf(cluster, ids[0]))).toEqual(['n1', 'n1'])
  }
})

it('keeps a lone run on the replica that its child has used', async () => {
  const cluster = await routedCluster({ affinity: 'auto' })
  await cluster.apply({ name: 'child', steps: chain(1) })
  const steps = { first: { workflow: 'child' }, own: { ...act, dependsOn: ['first'] } }
  const { ids } = await load(cluster, steps, { runs: 12, isSerial: true })
  for (const id of ids) expect(new Set(nodesOf(effectsOf(cluster, id))).size).toBe(1)
})

it('keeps a run and its children on one replica, also after its owner is replaced', async () => {
  const cluster = await routedCluster({ affinity: 'auto' }, { hosts: ['n2', 'n3'] })
  await cluster.apply({ name: 'child', steps: chain(2, { ...act, arguments: { ms: 300 } }) })
  const steps = {
    first: { workflow: 'child', forEach: [1, 2, 3] },
    own: { ...act, dependsOn: ['first'] },
    last: { workflow: 'child', dependsOn: ['own'] },
  }
  const { ids } = await load(cluster, steps, {
    runs: 12,
    async meanwhile() {
      await cluster.advance(200)
      cluster.kill('n1')
    },
  })
  expect(ids.some((id) => cluster.tables.runs.get(id).epoch > 1)).toBe(true)
  for (const id of ids) expect(new Set(nodesOf(effectsOf(cluster, id))).size).toBe(1)
})
