/**
 * Three workflow runtimes on a virtual clock. The engine, drivers, services and state module are the real ones. The log, the
 * network, the disks and the servers are models: each node applies the log with its own lag, and messages are delayed,
 * reordered and lost. A seed fixes everything.
 */
import { setImmediate as settlePromises } from 'node:timers/promises'
import { OperationRegistry, operationContext } from '../../../src/operations/registry.ts'
import { BlobStore } from '../../../src/blobs/store.ts'
import { checkOwnership } from '../../../src/features/security/access/ownership.ts'
import { registerRunBlobs } from '../../../src/features/workflows/blobs/run-blobs.ts'
import { memoryBlobFiles } from '../../doubles/memory-blob-files.ts'
import { serveWorkflowRpc } from '../../../src/features/workflows/driver/messages.ts'
import { notSent } from '../../../src/features/workflows/driver/outcomes.ts'
import { handleWorkflows } from '../../../src/features/workflows/handlers.ts'
import { startServices } from '../../../src/features/workflows/service/index.ts'
import { workflowState } from '../../../src/features/workflows/state/module.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { silentLog } from '../../../src/std/log/log.ts'
import { Random } from '../../../src/std/random.ts'
import { memoryState } from '../../doubles/memory-state.ts'

/** All nodes share the data key, as they do through the log. */
const { sealer } = memoryState(workflowState)

export class SimulatedCluster {
  now = Date.UTC(2030, 0, 1)
  /** How far the wall clocks, and with them the time of new entries, are ahead. */
  aheadMs = 0
  log = []
  /** What the servers saw. */
  effects = []
  errors = []
  lossPercent = 0
  delayMaxMs = 5
  retention = { retentionMs: 1e10, retainedRunsMax: 1000, retainedStepsMax: 1e6, idempotencyTtlMs: 86_400_000 }
  requires = {}
  serverNodes = ['n1', 'n2', 'n3']
  reservations = 0
  /** Returns the tool result, or 'unknown'. */
  serve = ({ args }) => ({ structuredContent: args, isError: args.fail === true })
  committed = newState()
  tables = this.committed.tables
  nodes = ['n1', 'n2', 'n3'].map((id) => ({
    id,
    generation: 0,
    disk: new Map(),
    turnMarks: new Map(),
    isCut: false,
    isDraining: false,
    /** While the process is frozen: the timers and messages that it finds when it wakes. */
    backlog: null,
    thawedAt: 0,
    process: null,
  }))
  random
  #timers = []
  #lastRun = 0

  constructor(seed = 1) {
    this.random = new Random(seed)
    for (const node of this.nodes) this.restart(node.id)
  }

  node = (id) => this.nodes.find((node) => node.id === id)
  kill = (id) => void (this.node(id).process = null)

  /** As SIGSTOP does. Its peers see it as unreachable, but what they have sent stays in its buffers. */
  freeze = (id) => void (this.node(id).backlog ??= [])

  /** It handles its backlog before it applies the log entries that it missed. */
  thaw(id) {
    const node = this.node(id)
    const backlog = node.backlog ?? []
    if (node.backlog) node.thawedAt = this.now
    node.backlog = null
    for (const fire of backlog) this.after(0, fire)
  }

  get leader() {
    const connected = this.nodes.filter((node) => node.process && !node.isCut && !node.backlog)
    return connected.length >= 2 ? connected[0] : undefined
  }

  after(ms, fire) {
    const timer = { at: this.now + ms, fire, cancel: () => (timer.fire = null) }
    this.#timers.splice(this.#timers.findLastIndex(({ at }) => at > timer.at) + 1, 0, timer)
    return timer
  }

  async until(isReached, limitMs = 900_000) {
    const deadline = this.now + limitMs
    for (await settlePromises(); !isReached(); await settlePromises()) {
      for (const node of this.nodes) if (!node.backlog) node.process?.refresh()
      while (this.#timers.at(-1)?.fire === null) this.#timers.pop()
      const timer = this.#timers.pop()
      if (this.errors.length > 0) throw new Error('a node reported an internal error', { cause: this.errors[0] })
      if (!(timer?.at <= deadline)) throw new Error(`stuck: ${JSON.stringify(this.tables.runs.entries())}`)
      this.now = timer.at
      timer.fire()
    }
  }

  advance(ms) {
    let isOver = false
    this.after(ms, () => (isOver = true))
    return this.until(() => isOver, ms)
  }

  /** Starts an operation without advancing the clock. */
  invoke(name, input, { node = this.leader, principal = null, ...context } = {}) {
    return node.process.operations.invoke(
      { name },
      input,
      operationContext({ request: { principal }, via: 'library', ...context }),
    )
  }

  async call(name, input, options = {}) {
    let isSettled = false
    const result = this.invoke(name, input, options)
    void Promise.allSettled([result]).then(() => (isSettled = true))
    await this.until(() => isSettled)
    return result
  }

  apply = (definition) =>
    this.call('workflow.apply', { name: definition.name ?? 'w', definition: JSON.stringify(definition) })

  async start(definition, inputs = {}) {
    const { name } = await this.apply(definition)
    return (await this.call('workflow.run', { name, inputs })).id
  }

  /** Waits for a status, by default any final one, and returns the run. */
  async reach(id, status = '') {
    await this.until(() =>
      status ? this.tables.runs.get(id).progress.status === status : !this.tables.unfinished.has(id),
    )
    return this.call('run.show', { id })
  }

  run = async (definition, inputs = {}) => this.reach(await this.start(definition, inputs))

  /** The idempotency keys that the servers saw, without the run id. */
  keys = () => this.effects.map(({ key }) => key.slice(key.indexOf('/') + 1))

  restoreBackup() {
    for (const { id } of this.nodes) this.kill(id)
    this.#append((replica) => replica.restoreBackup())
    for (const { id } of this.nodes) this.restart(id)
  }

  /** With `fromSnapshot` the services see the current state, but not the changes that led to it. */
  restart(id, { fromSnapshot = false } = {}) {
    const node = this.node(id)
    const process = {
      node,
      replica: newState(),
      applied: 0,
      handlers: new Map(),
      onApplied: new Map(),
      requests: new Set(),
    }
    node.process = process
    node.backlog = null
    node.generation++
    if (fromSnapshot) this.#catchUp(process)
    process.after = (ms, fire) => {
      let isCancelled = false
      const run = () => node.process === process && !isCancelled && (node.backlog ? node.backlog.push(run) : fire())
      const timer = this.after(ms, run)
      return { cancel: () => ((isCancelled = true), timer.cancel()) }
    }
    const options = this.#optionsOf(process)
    options.blobs = new BlobStore({
      ...options,
      node: id,
      files: memoryBlobFiles(node.disk),
      rpc: { ...options.rpc, handle: ({ name }, handler) => process.handlers.set(name, handler) },
      members: () => ({ voters: options.voters(), votersOutgoing: [], learners: [] }),
      nodes: options.voters,
      barrier: options.state.barrier,
      random: new Random(node.generation),
    })
    registerRunBlobs(options.blobs, options.state)
    const services = startServices(options, ({ roles }) => roles.includes('admin'), inspector)
    const load = () => Promise.resolve(services)
    Object.assign(process, { services, operations: new OperationRegistry() })
    const allows = ({ principal }, permission) =>
      principal === null ||
      principal.roles.some((role) => role === 'admin' || role === 'operator') ||
      (permission === 'read' && principal.roles.includes('viewer'))
    process.operations.handleAfter([checkOwnership({ allows }, process.operations)])
    handleWorkflows(process.operations, options.state, load)
    serveWorkflowRpc(
      { handle: ({ name }, handler) => process.handlers.set(name, handler) },
      async () => services.runtime,
    )
    process.refresh = () => {
      if (process.wasLeader !== options.isLeader()) services.runtime.leadershipChanged()
      process.wasLeader = options.isLeader()
      for (const request of process.requests) request.check()
      if (process.isApplying || node.isCut || process.applied === this.log.length) return
      process.isApplying = true
      process.after(this.#delay(), () =>
        node.thawedAt === this.now ? (process.isApplying = false) : this.#catchUp(process),
      )
    }
  }

  #delay = () => 1 + this.random.below(this.random.below(10) === 0 ? this.delayMaxMs : 5)
  #isLost = () => this.random.below(100) < this.lossPercent
  #isLinked = (from, to) => from === to || (to.process !== null && !from.isCut && !to.isCut)

  #append(entry) {
    this.log.push(entry)
    entry(this.committed)
  }

  #catchUp(process) {
    process.isApplying = false
    while (process.applied < this.log.length) {
      const entry = this.log[process.applied++]
      const result = entry(process.replica)
      process.onApplied.get(entry)?.(result)
    }
  }

  #propose(process, name, input) {
    return new Promise((resolve, reject) => {
      if (process.node.process !== process || process.node.isCut || !this.leader)
        throw new OperatingError('no-leader', 'no leader')
      const [text, time] = [JSON.stringify(input), this.now + this.aheadMs]
      if (Buffer.byteLength(text) > 2 ** 21) throw new OperatingError('too-large', 'command too large')
      const entry = Object.assign((replica) => name && replica.apply(name, JSON.parse(text), time), {
        command: name,
        bytes: text.length,
      })
      const timeout = process.after(2000, () => reject(new OperatingError('outcome-unknown', 'timed out')))
      if (!this.#isLost()) process.onApplied.set(entry, (result) => (timeout.cancel(), resolve(result)))
      // A proposal may be committed long after its proposer gave up or died.
      if (!this.#isLost()) this.after(this.#isLost() ? 4000 : this.#delay(), () => this.#append(entry))
    })
  }

  #request(process, to, name, input) {
    return new Promise((resolve, reject) => {
      const target = to.process
      if (!this.#isLinked(process.node, to)) throw new OperatingError('server-unavailable', 'unreachable')
      const end = (settle, value) =>
        process.requests.delete(request) && process.after(this.#delay(), () => settle(value))
      const drop = () => end(reject, new OperatingError('outcome-unknown', 'link closed'))
      const request = { check: () => (to.process === target && this.#isLinked(process.node, to)) || drop() }
      process.requests.add(request)
      // A request may arrive after the sender has seen its link close.
      const isLate = this.#isLost() && drop()
      target.after(isLate ? this.random.below(3000) : this.#delay(), () =>
        target.handlers
          .get(name)(input, { from: process.node.id })
          .then(
            (output) => (this.#isLost() ? drop() : end(resolve, output)),
            (error) => end(reject, error),
          ),
      )
    })
  }

  #optionsOf(process) {
    const { node, replica } = process
    const isReachable = (id) => this.#isLinked(node, this.node(id)) && !this.node(id).backlog
    return {
      self: { node: node.id, generation: node.generation },
      state: Object.assign(Object.create(replica.handle), {
        propose: (name, input) => this.#propose(process, name, input),
        barrier: () => this.#propose(process, null, null),
      }),
      rpc: { request: (id, { name }, input) => this.#request(process, this.node(id), name, input) },
      // A killed process still finishes its synchronous work here, but no longer changes its disk.
      random: this.random,
      turnMarks: {
        set: (name, text) => node.process === process && node.turnMarks.set(name, text),
        delete: (run) => node.process === process && node.turnMarks.delete(run),
        get: (name) => node.turnMarks.get(name),
        keys: () => node.turnMarks.keys(),
      },
      sealer,
      publicUrl: () => 'https://quorate.test',
      tools: this.#toolsOf(process, isReachable),
      members: () => this.nodes.map(({ id, generation }) => ({ node: id, generation })),
      voters: () => this.nodes.map(({ id }) => id),
      isReachable,
      isDraining: (id) => this.node(id).isDraining,
      isLeader: () => this.leader === node,
      traffic: { begin: () => (process.traffic = (process.traffic ?? 0) + 1), end: () => process.traffic-- },
      retention: this.retention,
      newRunId: () => `run${String(++this.#lastRun).padStart(5, '0')}`,
      defer: (work) => process.after(0, work),
      committed: () => undefined,
      clock: { now: () => this.now + this.aheadMs, monotonic: () => this.now, after: process.after },
      log: { ...silentLog, error: (_, { error }) => this.errors.push(error) },
    }
  }

  #toolsOf(process, isReachable) {
    return {
      has: () => true,
      isIdempotent: () => false,
      requires: (tool) => this.requires[tool] ?? [],
      latencyOf: () => 10,
      track: () => () => undefined,
      route: (_, preferred) => {
        const ready = this.serverNodes.filter(isReachable)
        if (ready.length === 0) return notSent({ code: 'server-unavailable', message: 'no replica' })
        const node = ready.includes(preferred) ? preferred : ready[this.random.below(ready.length)]
        return { kind: 'node', target: { node, generation: this.node(node).generation }, server: 's' }
      },
      reserve: async () => (this.reservations++, { kind: 'reserved', release: () => this.reservations-- }),
      call: ({ tool, idempotencyKey: key, context }, text, signal) =>
        new Promise((resolve) => {
          const effect = {
            tool,
            key,
            context,
            text,
            args: JSON.parse(text),
            node: process.node.id,
            startedAt: this.now,
          }
          this.effects.push(effect)
          signal.addEventListener('abort', () => (effect.isCancelled = true))
          process.after(effect.args.ms ?? 10, () => {
            const result = this.serve(effect)
            Object.assign(effect, { endedAt: this.now, result })
            if (result === 'unknown')
              resolve({ kind: 'unknown', error: new OperatingError('outcome-unknown', 'timed out') })
            else resolve({ kind: 'result', result: JSON.stringify(result) })
          })
        }),
    }
  }
}

function newState() {
  const state = memoryState(workflowState)
  state.raiseLevel(3)
  return state
}

/** Every tool exists, has no schema and declares no resources. */
const inspector = {
  mayInvoke: ({ principal }, { permission }) => permission === 'use' || !principal?.roles.includes('client'),
  connectToolFor: () => undefined,
  mayCall: (_, tool) => tool !== 'missing',
  toolsFor: () => ({ tool: () => ({}), toolNames: () => new Set() }),
  obstaclesOf: () => [],
  resourcesOf: () => ({}),
}
