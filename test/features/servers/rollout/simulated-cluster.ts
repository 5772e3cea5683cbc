/**
 * The real registry, scheduler, runner and state machine of several nodes in virtual time. The log and the processes are
 * modelled: each node applies the log with its own lag, and a server's `command` says how its process behaves.
 */
import { configSchema } from '../../../../src/config/schema.ts'
import { ClusterState } from '../../../../src/features/cluster-state/state.ts'
import { Runner } from '../../../../src/features/servers/placement/runner.ts'
import { Scheduler } from '../../../../src/features/servers/placement/scheduler.ts'
import { placementState } from '../../../../src/features/servers/placement/state.ts'
import { RegistryChanges } from '../../../../src/features/servers/registry/changes.ts'
import { publishDeclarations } from '../../../../src/features/servers/registry/declarations.ts'
import { Registry } from '../../../../src/features/servers/registry/registry.ts'
import { registryState } from '../../../../src/features/servers/registry/state/registry.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { moduleHandle } from '../../../../src/state/module-handle.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Random } from '../../../../src/std/random.ts'
import { ManualClock } from '../../../cluster/consensus/manual-clock.ts'

const config = configSchema.parse({ registry: { allowCommands: true } })
const sealer = { seal: (text) => Promise.resolve(text), open: (text) => text, onUnlocked() {} }
const moduleCommand = (module, name, input) => ({ kind: 'module', module, name, input: JSON.stringify(input) })

export class SimulatedCluster {
  readonly clock = new ManualClock()
  readonly random: Random
  readonly ids = ['n1', 'n2', 'n3', 'n4']
  readonly nodes = new Map<string, SimulatedNode>()
  readonly log = [{ time: 0, command: moduleCommand('feature-level', 'raise', 3) }]
  /** Errors that a component logged. */
  readonly errors: unknown[] = []
  leader: string | null = 'n1'
  term = 1
  /** One proposal in so many is lost, or applied without an answer. */
  lossEvery = Infinity
  /** Called after every step of time. */
  check = () => {}

  constructor(seed: number) {
    this.random = new Random(seed)
    for (const id of this.ids) this.start(id)
  }

  get processes() {
    return [...this.nodes.values()].flatMap(({ processes }) => [...processes.alive])
  }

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
  readonly processes: Processes
  readonly registry: Registry
  readonly changes: RegistryChanges
  readonly #cluster: SimulatedCluster
  readonly #state = new ClusterState([registryState, placementState], (error) => {
    throw error
  })
  readonly #listeners = new Set<(...change) => void>()
  readonly #replicas = new Map()
  readonly #runner: Runner
  readonly #scheduler: Scheduler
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
    const log = { ...silentLog, error: (...entry) => cluster.errors.push(entry) }
    const registry = new Registry({ node, config, state, sealer, env: {}, sandboxProblem: () => null })
    const ports = { node, registry, placement, replicas, clock, random, log }
    const publish = (status) => cluster.append({ replica: { server: 's', node, status, offer: {} } })
    this.registry = registry
    this.changes = new RegistryChanges(registry, replicas)
    this.processes = new Processes(node, ports, ({ status, reason }) => {
      publish(status)
      if (status !== 'starting') this.#runner.recordStart('s', status)
      if (status === 'failed') this.#runner.recordFailure('s', reason)
    })
    this.#runner = new Runner({
      ...ports,
      labels: labelsOf(node),
      upstreams: this.processes,
      isMember: () => true,
      awaitsSessions: () => true,
      publishFailure: () => publish('failed'),
      replacementFailed() {},
      changed: () => {
        if (!this.#runner.isPublished('s') && this.#replicas.has(node)) publish(null)
      },
    })
    const isUp = (id) => cluster.nodes.has(id)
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
      isDraining: () => false,
      load: () => 0,
      deleteReplica: (replica) => Promise.resolve(cluster.append({ replica: { ...replica, status: null } })),
    })
    this.catchUp()
    this.#runner.start()
    const declare = () => publishDeclarations(registry, { node, generation: 1 }).catch(() => clock.after(100, declare))
    void declare()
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
    this.#runner.replicasChanged()
    this.#scheduler.trigger()
  }

  stop() {
    this.#isStopped = true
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

/** The processes of the one server on a node. `bad` never starts, `bad-NODE` not there, and `late` exits after its start. */
class Processes {
  readonly alive = new Set()
  #current
  readonly #node: string
  readonly #ports
  readonly #onStatus

  constructor(node: string, ports, onStatus) {
    this.#node = node
    this.#ports = ports
    this.#onStatus = onStatus
  }

  has = () => this.#current !== undefined
  status = () => this.#current
  hasSessions = () => null
  isDraining = () => false
  reinstate = () => null
  kill = () => this.alive.clear()

  set(server) {
    this.#serve(this.#spawn(server))
  }

  remove() {
    this.#serve(undefined)
    return Promise.resolve()
  }

  trial(server, { stopsFirst }) {
    const process = this.#spawn(server)
    if (stopsFirst) this.#serve(process)
    const { clock } = this.#ports
    return {
      verify: (healthyMs) =>
        new Promise((resolve) => {
          process.onChange = () =>
            process.status === 'ready' ? clock.after(healthyMs, () => resolve(null)) : resolve(process.reason)
          if (process.status !== 'starting') process.onChange()
        }),
      stderr: () => [],
      accept: () => Promise.resolve(this.#serve(process)),
      discard: () => process.isServing || this.alive.delete(process),
    }
  }

  #serve(process) {
    if (process === this.#current) return
    this.alive.delete(this.#current)
    this.#current = process
    if (process === undefined) return
    process.isServing = true
    this.#onStatus(process)
  }

  #spawn({ link: { command } }) {
    const { clock, random } = this.#ports
    const process = { node: this.#node, command, status: 'starting', reason: '', isServing: false }
    const become = (status) => {
      if (!this.alive.has(process)) return
      Object.assign(process, { status, reason: status === 'failed' ? `${command} exited` : '' })
      if (process.isServing) this.#onStatus(process)
      process.onChange?.()
    }
    const startMs = random.below(300)
    const starts = command !== 'bad' && command !== `bad-${this.#node}`
    clock.after(startMs, () => become(starts ? 'ready' : 'failed'))
    if (command === 'late') clock.after(startMs + 100, () => become('failed'))
    this.alive.add(process)
    return process
  }
}
