/**
 * The real registry, scheduler, runner, replicas and state machine of several nodes in virtual time. Only the log and the
 * processes are modelled: each node applies the log with its own lag, and a server's `command` says how its process behaves.
 */
import { configSchema } from '../../../../src/config/schema.ts'
import { ClusterState } from '../../../../src/features/cluster-state/state.ts'
import { packagesState } from '../../../../src/features/servers/registry/state/packages.ts'
import { ServerDrains } from '../../../../src/features/servers/management/drains.ts'
import { Runner } from '../../../../src/features/servers/placement/runner.ts'
import { Scheduler } from '../../../../src/features/servers/scheduler.ts'
import { placementState } from '../../../../src/features/servers/placement/state.ts'
import { RegistryChanges } from '../../../../src/features/servers/registry/changes.ts'
import { publishDeclarations } from '../../../../src/features/servers/registry/declarations.ts'
import { Registry } from '../../../../src/features/servers/registry/registry.ts'
import { registryState } from '../../../../src/features/servers/registry/state/registry.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { acceptsCalls, isSleeping } from '../../../../src/model/replica.ts'
import { ReplicaTable } from '../../../../src/model/replica-table.ts'
import { LocalReplicas } from '../../../../src/replica/local-replicas.ts'
import { moduleHandle } from '../../../../src/state/module-handle.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Random } from '../../../../src/std/random.ts'
import { ManualClock } from '../../../cluster/consensus/manual-clock.ts'
import { simulatedCall, SimulatedProcesses } from '../../../replica/simulated-processes.ts'

const config = configSchema.parse({ registry: { allowCommands: true } })
const sealer = { seal: (text) => Promise.resolve(text), open: (text) => text, onUnlocked() {} }
const moduleCommand = (module, name, input) => ({ kind: 'module', module, name, input: JSON.stringify(input) })

export class SimulatedCluster {
  readonly clock = new ManualClock()
  readonly random: Random
  readonly ids = ['n1', 'n2', 'n3', 'n4']
  readonly nodes = new Map<string, SimulatedNode>()
  readonly log = [{ time: 0, command: moduleCommand('feature-level', 'raise', 3) }]
  /** Errors that a component logged, and calls whose fate contradicted their replica's record. */
  readonly errors: unknown[] = []
  readonly draining = new Set<string>()
  /** The draining nodes that nothing holds any more. They take no calls. */
  readonly closed = new Set<string>()
  /** How the calls that `run` sends to every node have ended. */
  readonly outcomes = { result: 0, unknown: 0, 'not-sent': 0 }
  leader: string | null = 'n1'
  term = 1
  /** One proposal in so many is lost, or applied without an answer. */
  lossEvery = Infinity
  /** Called after every step of time. */
  check = () => {}

  /** Adds a feature to each node that starts, and returns the function that stops it. */
  readonly attach: (parts) => () => void

  constructor(seed: number, attach = (_parts) => () => {}) {
    this.attach = attach
    this.random = new Random(seed)
    for (const id of this.ids) this.start(id)
  }

  get processes() {
    return [...this.nodes.values()].flatMap(({ processes }) => [...processes.alive])
  }

  /** The open nodes that say that their replica accepts calls. */
  get accepting() {
    return [...this.nodes.values()].filter((node) => node.isAccepting && !this.closed.has(node.id))
  }

  /** One in so many steps sends a call to a node. */
  callEvery = 4

  pick<Item>(items: readonly Item[]): Item {
    return items[this.random.below(items.length)]
  }

  start(id: string) {
    this.nodes.set(id, new SimulatedNode(this, id))
  }

  crash(id: string) {
    this.nodes.get(id).stop()
    this.nodes.delete(id)
    this.append({ replica: { node: id, status: 'failed', onlyIfKnown: true } })
    if (id === this.leader) this.elect()
  }

  undrain(id: string) {
    this.draining.delete(id)
    this.closed.delete(id)
  }

  elect() {
    this.leader = null
    this.clock.after(this.random.below(600), () => {
      this.term += 1
      this.leader = this.pick([...this.nodes.keys()])
    })
  }

  append(entry: object): number {
    return this.log.push({ time: this.clock.now(), ...entry })
  }

  async run(ms: number) {
    for (let left = ms; left > 0; left -= stepMs) {
      this.clock.advance(stepMs)
      for (const node of this.nodes.values()) if (this.random.below(3) > 0) node.catchUp()
      await new Promise((resolve) => setImmediate(resolve))
      for (const id of this.draining) if (this.nodes.get(id)?.drains.holds(id).length === 0) this.closed.add(id)
      if (this.random.below(this.callEvery) === 0) this.pick([...this.nodes.values()]).call()
      for (const { id, record, processes } of this.accepting)
        if (processes.alive.size === 0 && !isSleeping(record)) this.errors.push(`${id} accepts calls without a process`)
      if (this.errors.length > 0) throw new Error(`at ${this.clock.now()}: ${JSON.stringify(this.errors[0])}`)
      this.check()
    }
  }

  async until(what: string, isDone: () => unknown, limitMs = 60_000) {
    const endsAt = this.clock.now() + limitMs
    while (!isDone()) {
      if (this.clock.now() > endsAt) throw new Error(`timed out waiting for ${what}`)
      await this.run(stepMs)
    }
  }

  /** Makes an API request through a random node. Resolves with its result or its error. */
  async request(send: (changes: RegistryChanges) => Promise<unknown>) {
    let answer
    const settle = (value) => (answer = { value })
    void send(this.pick([...this.nodes.values()]).changes).then(settle, settle)
    await this.until('an answer', () => answer)
    if (answer.value instanceof Error && !(answer.value instanceof OperatingError)) throw answer.value
    return answer.value
  }
}

const stepMs = 40

class SimulatedNode {
  readonly id: string
  readonly processes: SimulatedProcesses
  readonly providers = {}
  readonly upstreams: LocalReplicas
  /** The replica's record as this node last proposed it. */
  record = null
  readonly drains: ServerDrains
  readonly registry: Registry
  readonly changes: RegistryChanges
  readonly #cluster: SimulatedCluster
  readonly #state = new ClusterState([registryState, placementState, packagesState], (error) => {
    throw error
  })
  readonly #listeners = new Set<(...change) => void>()
  readonly #replicas = new Map()
  readonly #table = new ReplicaTable()
  readonly #runner: Runner
  readonly #scheduler: Scheduler
  readonly #detach: () => void
  #waiters: { index: number; resolve: (result?) => void }[] = []
  #applied = 0
  #isStopped = false

  constructor(cluster: SimulatedCluster, node: string) {
    this.#cluster = cluster
    const { random, ids } = cluster
    const clock = {
      now: () => cluster.clock.now(),
      monotonic: () => cluster.clock.monotonic(),
      after: (ms, fire) => cluster.clock.after(ms, () => this.#isStopped || fire()),
    }
    const host = {
      state: this.#state,
      store: this.#state.modules,
      requireLevel: () => Promise.resolve(),
      propose: ({ command }) => this.#propose(command),
      barrier: () => this.#propose(null),
      watch: (listener) => this.#listeners.add(listener),
    }
    const state = moduleHandle(registryState, host)
    const placement = moduleHandle(placementState, host)
    const replicas = () => new Map(this.#replicas.size === 0 ? [] : [['s', new Map(this.#replicas)]])
    const log = { ...silentLog, error: (...entry) => entry[0] === 'upstream-resting' || cluster.errors.push(entry) }
    const packages = moduleHandle(packagesState, host)
    const registry = new Registry({
      node,
      random: new Random(1),
      config,
      state,
      packages,
      sealer,
      env: {},
      sandboxProblem: () => null,
    })
    const ports = { node, registry, placement, replicas, clock, random, log }
    const publish = (record) => {
      this.record = record
      // As the publisher does, keep the last listings.
      const offer = record?.offer ?? this.#replicas.get(node)?.offer ?? null
      if (!this.#isStopped) cluster.append({ replica: { server: 's', node, status: null, ...record, offer } })
    }
    this.id = node
    this.registry = registry
    this.changes = new RegistryChanges(registry, replicas)
    this.processes = new SimulatedProcesses(node, ports)
    this.upstreams = new LocalReplicas({
      ...ports,
      upstreams: this.processes,
      providers: () => this.providers,
      onStatus: (_, status) => publish(status),
    })
    this.#runner = new Runner({
      ...ports,
      changedServers: this.#table.follow(),
      labels: labelsOf(node),
      upstreams: this.upstreams,
      isMember: () => true,
      awaitsSessions: () => true,
      changed: () => {
        if (!this.#runner.isPublished('s') && (this.record !== null || this.#replicas.has(node))) publish(null)
      },
    })
    const isUp = (id) => cluster.nodes.has(id)
    const planNode = (id) => ({
      id,
      labels: labelsOf(id),
      capacity: {},
      load: 0,
      status: !isUp(id) ? 'down' : cluster.draining.has(id) ? 'draining' : 'up',
      isClosed: cluster.closed.has(id),
    })
    this.drains = new ServerDrains({ ...ports, nodes: () => ids.map(planNode) })
    this.#scheduler = new Scheduler({
      ...ports,
      raft: () => ({
        id: node,
        term: cluster.term,
        role: cluster.leader === node ? 'leader' : 'follower',
        progress: ids.map((id) => ({ node: id, isActive: isUp(id) })),
      }),
      state: {
        members: () => ids.map((id) => ({ node: id, generation: 1, labels: labelsOf(id) })),
        replicas: () => [...this.#replicas.values()],
        clientSessions: () => [],
      },
      isLinked: isUp,
      isDraining: (id) => cluster.draining.has(id),
      isClosed: (id) => cluster.closed.has(id),
      load: () => 0,
      deleteReplica: (replica) => Promise.resolve(cluster.append({ replica: { ...replica, status: null } })),
    })
    this.#detach = cluster.attach({
      ...ports,
      cluster,
      labels: labelsOf(node),
      changes: this.changes,
      providers: this.providers,
    })
    this.catchUp()
    this.#runner.start()
    const declare = () => publishDeclarations(registry, { node, generation: 1 }).catch(() => clock.after(100, declare))
    void declare()
  }

  get isAccepting(): boolean {
    return this.record !== null && acceptsCalls(this.record, 'serving')
  }

  /** The instance that takes the calls. */
  get current() {
    return this.upstreams.get('s')?.state.current ?? null
  }

  isCurrent(process): boolean {
    return this.#runs(this.current, process)
  }

  isOnTrial(process): boolean {
    return this.#runs(this.upstreams.get('s')?.state.trial?.instance, process)
  }

  #runs(instance, { connections }): boolean {
    return Boolean(instance) && this.upstreams.get('s').trafficOf(instance).connections === connections
  }

  /** Sends a call, which may be refused only while the record says so, and must be refused if the record says so now. */
  call() {
    const { random, errors, outcomes } = this.#cluster
    const wasAccepting = this.isAccepting
    void this.upstreams.call(...simulatedCall({ ms: random.below(120) })).then(
      ({ kind, error }) => {
        outcomes[kind] += 1
        if (kind === 'not-sent' ? wasAccepting && this.isAccepting : !wasAccepting)
          errors.push(`a call on ${this.id} ended as ${kind} (${error?.message}) with ${JSON.stringify(this.record)}`)
      },
      (error) => errors.push(error.message),
    )
  }

  catchUp() {
    const entries = this.#cluster.log.slice(this.#applied)
    const results = new Map()
    for (const { time, command = null, replica } of entries) {
      this.#applied += 1
      const envelope = command && { command, idempotencyKey: null }
      results.set(this.#applied, this.#state.apply({ index: this.#applied, time, command: envelope }))
      if (replica === undefined || (replica.onlyIfKnown && !this.#replicas.has(replica.node))) continue
      if (replica.status === null) this.#replicas.delete(replica.node)
      else this.#replicas.set(replica.node, { ...this.#replicas.get(replica.node), ...replica })
    }
    this.#scheduler.observe()
    if (entries.length === 0) return
    for (const change of this.#state.modules.takeChanges()) for (const listener of this.#listeners) listener(...change)
    for (const { index, resolve } of this.#waiters) resolve(results.get(index))
    this.#waiters = []
    this.#table.replaceAll([...this.#replicas.values()])
    this.#runner.replicasChanged()
    this.#scheduler.trigger()
  }

  stop() {
    this.#isStopped = true
    this.#detach()
    this.#runner.stop()
    this.#scheduler.stop()
  }

  #propose(command: object | null) {
    const cluster = this.#cluster
    if (cluster.leader === null || this.#isStopped) return Promise.reject(new OperatingError('no-leader', 'no leader'))
    const isLost = cluster.lossEvery !== Infinity && cluster.random.below(cluster.lossEvery) === 0
    if (isLost && cluster.random.below(2) === 0) cluster.append({ command })
    if (isLost) return Promise.reject(new OperatingError('outcome-unknown', 'lost'))
    return new Promise((resolve) => this.#waiters.push({ index: cluster.append({ command }), resolve }))
  }
}

function labelsOf(node: string) {
  return { node, zone: node < 'n3' ? 'a' : 'b' }
}
