/** Counts where steps execute and what they cost. The runtimes and the routing are real; the log and the servers are models. */
import { describe, expect, it } from 'vitest'
import { makeTools } from '../../../src/features/workflows/driver/tools.ts'
import { Dispatch } from '../../../src/mcp/calls/dispatch.ts'
import { View } from '../../../src/mcp/routing/view.ts'
import { defaultRoutingPolicy } from '../../../src/model/routing-policy.ts'
import { indexed, member, replica } from '../../mcp/routing/replicas.ts'
import { routingOver } from '../../mcp/routing/router-under-test.ts'
import { SimulatedCluster } from './simulated-cluster.ts'

const nodes = ['n1', 'n2', 'n3']
const offer = { initialize: '{}', tools: '[{"name":"act"}]', resources: '[]', resourceTemplates: '[]', prompts: '[]' }
const act = { tool: 's__act' }
const chain = (length: number, step: object = act) =>
  Object.fromEntries(Array.from({ length }, (_, at) => [`s${at}`, { ...step, dependsOn: at ? [`s${at - 1}`] : [] }]))

/** `peerRequests` counts the requests that leave their node. Each is answered, so it costs two frames. */
function routedCluster(policy: object, { hosts = nodes, reasons = {} } = {}) {
  const cluster = Object.assign(new SimulatedCluster(), { peerRequests: 0 })
  const state = indexed({
    catalogVersion: 1,
    members: () => nodes.map((node) => member(node)),
    replicas: () => hosts.map((node) => replica({ server: 's', node, offer, reason: reasons[node] })),
  })
  const routing = { ...defaultRoutingPolicy, ...policy }
  for (const { id, process } of cluster.nodes) {
    const { options } = process.services.runtime
    options.refusesSteps = () => false
    const view = new View({
      self: id,
      state,
      reachable: options.isReachable,
      draining: () => false,
      liveness: () => null,
    })
    const tools = makeTools({
      ...options,
      catalog: () => ({ all: { tools: { find: () => ({ server: 's', own: 'act' }) } } }),
      calls: new Dispatch({ ...options, ...routingOver(view, { policyOf: () => routing }) }),
      isWorkflowServer: () => false,
      nextCallId: () => 'c',
    })
    Object.assign(options.tools, { route: tools.route.bind(tools), track: tools.track.bind(tools) })
    const { request } = options.rpc
    options.rpc.request = (to, ...rest) => ((cluster.peerRequests += Number(to !== id)), request(to, ...rest))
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
    entriesPerStep: cluster.log.slice(entriesBefore).filter(({ command }) => command).length / effects.length,
  }
}

const nodesOf = (effects) => effects.map(({ node }) => node)
const rootOf = ({ tables }, run: string): string => tables.specs.get(run).parent?.run ?? run
const effectsOf = (cluster, root: string) =>
  cluster.effects.filter(({ key }) => rootOf(cluster, key.split('/')[0]) === root)

describe.each(['auto', 'none'])('runs of one client, with affinity %s', (affinity) => {
  it('spread over the nodes, execute on their owners and share log entries', async () => {
    const { shares, framesPerStep, entriesPerStep } = await load(routedCluster({ affinity }), chain(10))
    expect(Math.min(...shares)).toBeGreaterThan(0.2)
    // Only the first run, which an idle node keeps, may be away from its home.
    expect(framesPerStep).toBeLessThanOrEqual(2 / 60)
    // Without shared commands it would be 1.2: one for each step, and two more for each run.
    expect(entriesPerStep).toBeLessThan(0.4)
  })

  it('spread their calls also when each run finds the node idle', async () => {
    const { shares } = await load(routedCluster({ affinity }), chain(2), { isSerial: true })
    for (const share of shares) expect(Math.abs(share - 1 / 3)).toBeLessThan(0.25)
  })

  it('share the replicas evenly if a node has none, or an unhealthy one', async () => {
    for (const setup of [{ hosts: ['n2', 'n3'] }, { reasons: { n1: 'its health check fails' } }]) {
      const { shares } = await load(routedCluster({ affinity }, setup), chain(3))
      expect(shares[0]).toBe(0)
      expect(Math.min(...shares.slice(1))).toBeGreaterThan(0.3)
    }
  })
})

describe('steps without affinity', () => {
  it.each([
    ['a chosen strategy', { hasChosenBalancing: true }, chain(6)],
    ['a concurrency limit', { concurrencyMax: 2 }, chain(6)],
    ['resources', {}, chain(6, { ...act, resources: { gpu: 1 } })],
    ['a fan-out', {}, { wide: { ...act, forEach: [1, 2, 3, 4, 5, 6] } }],
    ['retries', {}, { again: { ...act, arguments: { fail: true }, retry: { maxAttempts: 6 } } }],
  ])('are balanced under %s', async (_, policy, steps) => {
    const cluster = routedCluster(policy)
    const { ids } = await load(cluster, steps, { runs: 9, isSerial: true })
    for (const id of ids) expect(new Set(nodesOf(effectsOf(cluster, id))).size).toBe(3)
  })
})

it('keeps a run and its children on one replica, also after its owner is replaced', async () => {
  const cluster = routedCluster({ affinity: 'auto' })
  await cluster.apply({ name: 'child', steps: chain(2, { ...act, arguments: { ms: 300 } }) })
  const steps = {
    first: { workflow: 'child', forEach: [1, 2, 3] },
    own: { ...act, dependsOn: ['first'] },
    last: { workflow: 'child', dependsOn: ['own'] },
  }
  const { ids } = await load(cluster, steps, {
    runs: 12,
    async meanwhile() {
      await cluster.until(() => cluster.effects.length > 0)
      // The node gives up its runs, but its replica goes on.
      cluster.node('n2').isDraining = true
    },
  })
  expect(ids.some((id) => cluster.tables.runs.get(id).epoch > 1)).toBe(true)
  for (const id of ids) expect(new Set(nodesOf(effectsOf(cluster, id))).size).toBe(1)
})
