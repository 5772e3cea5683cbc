/**
 * Counts the work of registering many servers on one node, in virtual time. Only the log and the connections are
 * modelled.
 */
import { describe, expect, it } from 'vitest'
import { configSchema } from '../../../../../src/config/schema.ts'
import { ClusterState } from '../../../../../src/features/cluster-state/state.ts'
import { defaultLimits } from '../../../../../src/mcp/upstream/limits.ts'
import { LocalReplicas } from '../../../../../src/replica/local-replicas.ts'
import { Runner } from '../../../../../src/features/servers/placement/runner.ts'
import { Scheduler } from '../../../../../src/features/servers/scheduler.ts'
import { placementState } from '../../../../../src/features/servers/placement/state.ts'
import { CatalogSource } from '../../../../../src/features/servers/registry/catalog-source.ts'
import { RegistryChanges } from '../../../../../src/features/servers/registry/changes.ts'
import { publishDeclarations } from '../../../../../src/features/servers/registry/declarations.ts'
import { Publisher } from '../../../../../src/features/servers/registry/publisher.ts'
import { Registry } from '../../../../../src/features/servers/registry/registry.ts'
import { registryState } from '../../../../../src/features/servers/registry/state/registry.ts'
import { ReplicaTable } from '../../../../../src/model/server/replica-table.ts'
import { moduleHandle } from '../../../../../src/state/module-handle.ts'
import { silentLog } from '../../../../../src/std/log/log.ts'
import { Random } from '../../../../../src/std/random.ts'
import { ManualClock } from '../../../../cluster/consensus/manual-clock.ts'

const node = 'n1'
const member = {
  node,
  generation: 1,
  addresses: { http: '', peer: '', raft: '' },
  labels: {},
  version: '',
  startedAt: 0,
}
const offer = {
  initialize: '{"capabilities":{"tools":{}}}',
  tools: '[{"name":"read","inputSchema":{"type":"object"}}]',
  resources: '[]',
  resourceTemplates: '[]',
  prompts: '[]',
}
const replica = { node, generation: 1, transport: 'http', reason: '', priority: 0, isolation: 'shared', groups: [] }

/**
 * Registers one server every 5 ms until all are listed. Returns how many servers, or log entries, each component
 * handled.
 */
async function workToRegister(count: number, settings: object) {
  const work = { entries: 0, runner: 0, planner: 0, publisher: 0, catalog: 0, sorted: 0 }
  const clock = new ManualClock()
  const errors: unknown[] = []
  const ports = { clock, random: new Random(1), log: { ...silentLog, error: (...entry) => errors.push(entry) } }
  const state = new ClusterState([registryState, placementState], (error) => errors.push(error))
  const sortedLists = new WeakSet()
  const sort = state.replicas.bind(state)
  state.replicas = () => {
    const sorted = sort()
    if (!sortedLists.has(sorted)) work.sorted += sorted.length
    sortedLists.add(sorted)
    return sorted
  }

  const watchers = new Set<(...change) => void>()
  let proposals: { command: object | null; resolve: (result) => void }[] = []
  const propose = (command) => new Promise((resolve) => proposals.push({ command, resolve }))
  const host = {
    state,
    store: state.modules,
    requireLevel: () => Promise.resolve(),
    propose: ({ command }) => propose(command),
    patienceMs: (leastMs) => leastMs,
    barrier: () => propose(null),
    watch: (watcher) => watchers.add(watcher),
  }
  const registry = new Registry({
    random: new Random(1),
    node,
    config: configSchema.parse({}),
    state: moduleHandle(registryState, host),
    sealer: { seal: (text) => Promise.resolve(text), open: (text) => text, onUnlocked() {} },
    env: {},
    sandboxProblem: () => null,
  })
  const placement = moduleHandle(placementState, host)
  const replicas = () => state.replicasByServer()
  const upstreams = new LocalReplicas({
    ...ports,
    node,
    upstreams: {
      limits: defaultLimits,
      pool: { forget() {} },
      connect: (_, { onStatus }) => ({
        open: () => clock.after(20, () => onStatus({ status: 'ready', reason: '', offer, isolation: 'shared' })),
      }),
    },
    onStatus: (server, status) => publisher.setReplica({ ...replica, server, whenUnavailable: 'keep', ...status }),
  })
  const runner = new Runner({
    ...ports,
    node,
    labels: { node },
    changedServers: state.followReplicas(),
    placement,
    replicas,
    registry: {
      state: registry.state,
      onChange: (listener) => registry.onChange(listener),
      entries: {
        keys: () => registry.entries.keys(),
        get: (name) => ((work.runner += 1), registry.entries.get(name)),
      },
    },
    upstreams,
    isMember: () => true,
    awaitsSessions: () => true,
    changed: () => publisher.trigger(),
  })
  const publisher = new Publisher({
    ...ports,
    member,
    state,
    propose,
    servers: { has: (name) => ((work.publisher += 1), runner.isPublished(name)), allowed: (_, listed) => listed },
  })
  const scheduler = new Scheduler({
    ...ports,
    state,
    registry,
    placement,
    replicas,
    raft: () => ({ id: node, term: 1, role: 'leader', progress: [] }),
    deleteReplica: () => Promise.reject(new Error('no node is down')),
    isLinked: () => true,
    isDraining: () => false,
    // Called once per pass.
    load: () => ((work.planner += registry.entries.size), 0),
  })
  const catalog = new CatalogSource(state, { naming: 'always', ...ports })
  let listed = 0
  catalog.onChanged(() => {
    listed = catalog.current().all.tools.entries.length
    work.catalog += catalog.current().servers.size
    runner.replicasChanged()
    publisher.trigger()
    scheduler.trigger()
  })
  registry.onChange(() => scheduler.trigger())
  placement.watch(() => scheduler.trigger())

  async function step() {
    await new Promise((resolve) => setImmediate(resolve))
    clock.advance(5)
    const batch = proposals
    proposals = []
    for (const { command, resolve } of batch) {
      const envelope = command && { command, idempotencyKey: null }
      resolve(state.apply({ index: state.appliedIndex + 1, time: clock.now(), command: envelope }))
    }
    work.entries += batch.filter(({ command }) => command !== null).length
    for (const change of state.modules.takeChanges()) for (const watcher of watchers) watcher(...change)
    if (state.takeChange().catalog) catalog.changed()
  }

  void propose({ kind: 'module', module: 'feature-level', name: 'raise', input: '3' })
  runner.start()
  await step()
  await Promise.all([publishDeclarations(registry, member), step()])
  const changes = new RegistryChanges(registry, replicas)
  for (let at = 0; at < count; at += 1)
    await Promise.all([changes.add(`s${at}`, { url: 'http://127.0.0.1/mcp', ...settings }, { request: {} }), step()])
  const isWaiting = () => listed < count && clock.monotonic() < 60_000
  while (isWaiting()) await step()
  expect({ listed, errors }).toEqual({ listed: count, errors: [] })
  return work
}

describe('registering servers', () => {
  it.each([
    ['on every node', {}],
    ['with one replica', { placement: { replicas: 1 } }],
    ['that are exclusive', { placement: { exclusive: true } }],
  ])('takes work in proportion to their number: servers %s', async (_, settings) => {
    const [few, many] = [await workToRegister(200, settings), await workToRegister(800, settings)]
    // Linear growth gives 4 and quadratic growth 16. Small clusters wait for fixed delays, which saves them some
    // passes.
    const { sorted, ...growing } = many
    for (const part of Object.keys(growing)) expect(many[part] / few[part], part).toBeLessThan(6)
    expect(sorted).toBe(0)
  })

  it('reconciles a server when it is added and when its replica changes, and not when others do', async () => {
    // Its entry, its connection, and its record as starting and as ready.
    expect((await workToRegister(200, {})).runner).toBeLessThanOrEqual(4 * 200 + 10)
  })

  it('spends two log entries on a server that starts at once: its definition and its ready replica', async () => {
    // The first twenty are also published while they start.
    expect((await workToRegister(400, {})).entries).toBeLessThan(2.1 * 400)
  })

  it('reports only the servers whose replicas were added, replaced or removed', () => {
    const [kept, replaced, removed, shrunk] = ['kept', 'replaced', 'removed', 'shrunk'].map((server) => ({
      server,
      node,
    }))
    const table = new ReplicaTable()
    table.replaceAll([kept, replaced, removed, shrunk, { server: 'shrunk', node: 'n2' }])
    const changed = table.follow()
    expect(changed()).toEqual(['kept', 'replaced', 'removed', 'shrunk'])
    table.replaceAll([kept, { ...replaced }, shrunk, { server: 'added', node }])
    expect(changed().toSorted()).toEqual(['added', 'removed', 'replaced', 'shrunk'])
    expect(changed()).toEqual([])
  })
})
