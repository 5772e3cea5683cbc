/**
 * What is updated per server must equal what is built from all replicas, and must cost the same however many servers
 * there are.
 */
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { ClusterState } from '../../../../../src/features/cluster-state/state.ts'
import { CatalogSource } from '../../../../../src/features/servers/registry/catalog-source.ts'
import { healthEvents } from '../../../../../src/features/servers/routing/health-events.ts'
import { buildCatalog } from '../../../../../src/mcp/routing/catalog.ts'
import { View } from '../../../../../src/mcp/routing/view.ts'
import { silentLog } from '../../../../../src/std/log/log.ts'
import { ManualClock } from '../../../../cluster/consensus/manual-clock.ts'
import { indexed, member, offer, replica, tools } from '../../../../mcp/routing/replicas.ts'
import { routingOver } from '../../../../mcp/routing/router-under-test.ts'
import { scaled } from '../../../../scale.ts'

const [nodes, servers] = [
  ['n1', 'n2', 'n3'],
  ['a', 'b', 'c'],
]
const viewOf = (state) => new View({ self: 'n1', state, reachable: () => true, draining: () => false })

function clusterOf(naming = 'always', log = silentLog) {
  const state = new ClusterState()
  const clock = new ManualClock()
  const catalog = new CatalogSource(state, { naming, log, clock })
  const apply = (command) =>
    state.apply({ index: state.appliedIndex + 1, time: 1, command: { command, idempotencyKey: null } })
  for (const node of nodes) apply({ kind: 'member-set', member: member(node) })
  const generationOf = (node) => state.members().find((each) => each.node === node)?.generation ?? 0
  const publish = (given) =>
    apply({ kind: 'replica-set', replica: replica({ ...given, generation: generationOf(given.node) }) })
  return { state, clock, catalog, apply, publish, generationOf }
}

/** Between them, they collide in names, URIs and schema ids, and have views and faults. */
const offers = [
  offer({ tools: tools('read', 'write') }),
  offer({ tools: tools('read'), prompts: '[{"name":"p"}]', resources: '[{"uri":"ui://v","name":"v"}]' }),
  offer({ tools: '[{"name":"show","inputSchema":{},"_meta":{"ui":{"resourceUri":"ui://v"}}},{}]' }),
  offer({ tools: tools('read'), initialize: '{"capabilities":{"logging":{}},"instructions":"hi"}' }),
  ...['string', 'number'].map((type) => {
    const outputSchema = { $id: 'urn:x', type: 'object', properties: { n: { type } } }
    return offer({ tools: JSON.stringify([{ name: 'typed', inputSchema: { type: 'object' }, outputSchema }]) })
  }),
]
const [aNode, aServer] = [fc.constantFrom(...nodes), fc.constantFrom(...servers)]
const fields = {
  status: fc.constantFrom('ready', 'starting', 'failed'),
  priority: fc.constantFrom(0, 1),
  offer: fc.constantFrom(...offers, null),
  whenUnavailable: fc.constantFrom('keep', 'hide'),
  groups: fc.subarray(['g', 'h']),
}
const aReplica = fc.record({ server: aServer, node: aNode, ...fields })
/** One field of an existing replica, because a cache goes wrong when all else stays the same. */
const anEdit = fc.oneof(...Object.entries(fields).map(([name, value]) => fc.record({ [name]: value })))
const group = (include) => new Map([['g', { instructions: null, include, exclude: [], tools: {}, discovery: 'list' }]])
const anEvent = fc.oneof(
  { weight: 4, arbitrary: fc.record({ set: aReplica }) },
  { weight: 6, arbitrary: fc.record({ edit: anEdit, at: fc.nat() }) },
  fc.record({ remove: fc.record({ server: aServer, node: aNode }) }),
  fc.record({ member: fc.constantFrom('member-down', 'member-delete', 'member-set'), node: aNode }),
  fc.record({ snapshot: fc.constantFrom('take', 'restore') }),
  fc.record({ groups: fc.constantFrom(new Map(), group(['a__*']), group(['*__read'])) }),
  fc.record({ local: fc.array(aReplica, { maxLength: 1 }) }),
)

/** Everything that a reader can see, as plain data. */
const contentsOf = (catalog) =>
  JSON.stringify(
    ['all', 'servers', 'groups', 'collisions', 'faults'].map((part) => catalog[part]),
    (_, value) => (value instanceof Map || value instanceof Set ? [...value] : value),
  )

it('equals a catalog and a view that are built from scratch, whenever it is read', async () => {
  const steps = fc.array(fc.tuple(anEvent, fc.constantFrom('now', 'now', 'later', 'never')), {
    minLength: 20,
    maxLength: 50,
  })
  await fc.assert(
    fc.property(fc.constantFrom('always', 'never', 'conditional'), steps, (naming, events) => {
      const { state, catalog, apply, publish, generationOf } = clusterOf(naming)
      const view = viewOf(state)
      let [image, groups, local] = [state.capture(), new Map(), []]
      const snapshots = []
      for (const [event, read] of events) {
        const generation = generationOf(event.node ?? event.remove?.node)
        const edited = event.edit && state.replicas()[event.at % state.replicas().length]
        if (event.set) publish(event.set)
        if (edited) publish({ ...edited, ...event.edit })
        if (event.remove) apply({ kind: 'replica-delete', ...event.remove, generation })
        if (event.member === 'member-set') apply({ kind: event.member, member: member(event.node, generation + 1) })
        else if (event.member) apply({ kind: event.member, node: event.node, generation })
        if (event.snapshot === 'take') image = state.capture()
        if (event.snapshot === 'restore') state.restore(image)
        if (event.groups) catalog.setGroups((groups = event.groups))
        if (event.local) catalog.setLocal((local = event.local.map((each) => replica({ ...each, node: 'n0' }))))
        if (read === 'never') continue
        // Copies share no cached part with the originals.
        const replicas = structuredClone(state.replicas())
        const expected = contentsOf(buildCatalog([...replicas, ...structuredClone(local)], naming, groups))
        const snapshot = catalog.current()
        // Its combined lists are merged at the first read, which may come after further changes.
        if (read === 'now') contentsOf(snapshot)
        snapshots.push([snapshot, expected])
        const fresh = viewOf(indexed({ catalogVersion: 1, members: () => state.members(), replicas: () => replicas }))
        for (const server of servers) expect(view.replicasOf(server)).toEqual(fresh.replicasOf(server))
      }
      for (const [earlier, expected] of snapshots) expect(contentsOf(earlier)).toBe(expected)
    }),
    { numRuns: scaled(30) },
  )
})

/** Counts the reads of other servers' records while one server is added, routed to, and fails on one node. */
async function workOfOneServer(others: number) {
  const { state, catalog, clock, apply, publish } = clusterOf()
  let reads = 0
  const counted = (record) => new Proxy(record, { get: (target, key) => ((reads += 1), target[key]) })
  for (let at = 0; at < others; at += 1)
    for (const node of nodes)
      apply({ kind: 'replica-set', replica: counted(replica({ server: `s${at}`, node, offer: counted(offers[0]) })) })
  const { router } = routingOver(viewOf(state))
  const events = []
  const changedServers = state.followReplicas()
  const healthChanged = healthEvents({
    statesOf: (server) => router.of(server).states(0),
    publish: (_, { server, health }) => server === 'new' && events.push(health),
  })
  catalog.onChanged(() => healthChanged(changedServers()))
  const settle = async () => {
    catalog.changed()
    clock.advance(1000)
    await Promise.resolve()
    return catalog.current()
  }
  await settle()
  reads = 0
  for (const node of nodes) publish({ server: 'new', node, offer: structuredClone(offers[0]) })
  const { all } = await settle()
  publish({ server: 'new', node: 'n1', status: 'failed', offer: offers[0] })
  const after = await settle()
  return {
    reads,
    events: events.length,
    tools: all.tools.entries.length - 2 * others,
    isMergedAgain: after.all !== all,
  }
}

it.each([30, 600])('looks at none of %i other servers when one changes', async (others) => {
  expect(await workOfOneServer(others)).toEqual({ reads: 0, events: 4, tools: 2, isMergedAgain: false })
})

it('logs a collision among many servers without being read', () => {
  const logged = []
  const { catalog, clock, publish } = clusterOf('never', { ...silentLog, warn: (event) => logged.push(event) })
  for (let at = 0; at < 100; at += 1)
    publish({ server: `s${at}`, node: 'n1', offer: offer({ tools: tools(`t${at % 99}`) }) })
  catalog.changed()
  clock.advance(10_000)
  expect(logged).toEqual(['catalog-collision'])
})
