/**
 * A simulated cluster for tests of workflows. One server has every tool that they name, without a prefix, and records
 * its calls. Time passes only within the methods that wait, so a test needs no enclosing scenario.
 */
import { onTestFinished } from 'vitest'
import {
  blobsOn,
  Cluster,
  invoke,
  isolate,
  leaderOf,
  lineText,
  newestParts,
  onCommand,
  onEveryRun,
  restoreBackup,
  runningMachines,
  suspend,
  workflowState,
} from '../world/cluster.ts'

const toolNames =
  `t u a b z act added archive cancel changed chat__send check create delete fail fallback gone hang harden job last
  lock maps__search next notify other pay poison publish quote same send undo unlock write`.split(/\s+/)

/**
 * One node is enough for a test of the engine, and costs a fifth of three. `server` has further keys of the server's
 * entry, and `behavior` returns further parts of its script. `roles` turns authentication on, and gives the role of
 * each key by its name.
 */
export async function startWorkflows({
  seed = 1,
  nodes = 1,
  config = {},
  server = {},
  roles = null,
  behavior = (_process) => ({}),
} = {}) {
  const workflows = Object.assign(new WorkflowCluster({ seed, nodes, config, server, roles }), { behavior })
  onTestFinished(({ task }) => {
    const { lines, machines } = workflows.cluster
    if (process.env['SIMULATION_LOG'] && task.result.state === 'fail') console.log(lines.map(lineText).join('\n'))
    for (const machine of machines) machine.kill()
  })
  await workflows.play(() => workflows.cluster.start())
  await workflows.serveOn(workflows.nodes.map(({ id }) => id))
  return workflows
}

class WorkflowCluster {
  /** What the server saw. */
  effects = []
  /** The commands of workflows in the log. */
  log = []
  /** Returns the tool's result, 'unknown' to lose it, or `{ status, retryAfterMs }` for an HTTP error. */
  serve = ({ args }) => ({ structuredContent: args, isError: args.fail === true })
  /** The newest tables of any node. */
  tables = {}
  /** The events that a node may log as errors. */
  expectedErrors = new Set(['upstream-resting'])
  #serverNodes = null
  #processes = []
  #repairs = new Map()
  #thaws = new Map()
  #wake = () => {}
  #roles

  constructor({ seed, nodes, config, server, roles }) {
    this.#roles = roles && { admin: 'admin', ...roles }
    const keyOf = ([name, role]) => ({ name, key: `key-of-${name}-0123456789`, roles: [role] })
    const auth = roles ? { apiKeys: Object.entries(this.#roles).map(keyOf) } : {}
    const entry = {
      ...(server.url === undefined && { command: 'tools' }),
      circuitBreaker: { enabled: false },
      ...server,
    }
    const sections = { auth, mcp: { naming: 'never' }, mcpServers: { s: entry }, ...config }
    const cluster = new Cluster({
      seed,
      nodes,
      config: sections,
      scripts: { tools: (process) => this.#script(process) },
    })
    Object.assign(this, { cluster, nodes: cluster.machines, random: cluster.random, parts: newestParts(cluster) })
    for (const name of Object.keys(workflowState.tables)) {
      const get = () => this.parts().cluster.module(workflowState).tables[name]
      Object.defineProperty(this.tables, name, { get, enumerable: true })
    }
    onCommand(cluster, workflowState, ({ name, bytes }) => {
      this.parts()
      this.log.push({ command: name, bytes })
      this.#wake()
    })
  }

  get now() {
    return this.cluster.time.wall
  }

  get leader() {
    return leaderOf(this.cluster)
  }

  node = (id) => this.cluster.machine(id)
  after = (ms, fire) => this.cluster.time.after(ms, fire)
  kill = (id) => (this.#thaws.delete(id), this.node(id).kill())
  restart = (id) => void (this.kill(id), this.node(id).start())
  isFrozen = (id) => this.#thaws.has(id)
  freeze = (id) => {
    if (!this.#thaws.has(id)) this.#thaws.set(id, this.node(id).freeze())
  }
  thaw = (id) => void (this.#thaws.get(id)?.(), this.#thaws.delete(id))
  cut = (id) => {
    if (!this.#repairs.has(id)) this.#repairs.set(id, isolate(this.cluster, id))
  }
  connect = (id) => void (this.#repairs.get(id)?.(), this.#repairs.delete(id))
  setClocksAhead = (ms) => this.nodes.forEach((machine) => (machine.clockOffsetMs = ms))
  restoreBackup = () => this.play(() => restoreBackup(this.cluster))

  /** The keys of the blobs on each node. */
  blobs = () => this.nodes.map((machine) => blobsOn(machine))

  /** The digest of each node's state, at a moment when all have applied the same entries. */
  async digests() {
    const states = this.nodes.map(({ parts }) => parts.cluster.state)
    await this.until(() => states.every(({ appliedIndex }) => appliedIndex === states[0].appliedIndex))
    return states.map((state) => JSON.stringify(state.digest()))
  }

  /** The idempotency keys that the server saw, without the run id. */
  keys = () => this.effects.map(({ key }) => key.slice(key.indexOf('/') + 1))

  /** Moves time until the work has ended. It throws if a node has crashed or has reported an internal error. */
  async play(work) {
    const { time, violations, lines } = this.cluster
    try {
      return await time.run(work)
    } finally {
      const errors = lines
        .filter(({ level, event }) => level === 'error' && !this.expectedErrors.has(event))
        .map(lineText)
      expectNone([...time.crashes, ...violations.map(({ detail }) => detail), ...errors])
    }
  }

  advance = (ms) => this.play(() => this.cluster.time.sleep(ms))

  /** Lets a long time pass in which no node runs, and then a few seconds. */
  skip = (ms) => this.play(() => suspend(this.cluster, ms).then(() => this.cluster.time.sleep(5000)))

  /** The condition is checked after each command and each call, and at short intervals. */
  until(isReached, limitMs = 300_000) {
    return this.play(async () => {
      for (const deadline = this.now + limitMs; !isReached();) {
        if (this.now > deadline) throw new Error(`stuck at ${isReached}: ${JSON.stringify(this.tables.runs.entries())}`)
        await new Promise((resolve) => this.after(20, (this.#wake = resolve)))
      }
    })
  }

  /** Makes the server fail on all other nodes, and waits until every running node knows where it serves. */
  serveOn(ids) {
    this.#serverNodes = ids
    for (const process of this.#processes) if (!ids.includes(process.machine.id)) process.exit(1)
    const isKnownTo = ({ parts }) => {
      const replicas = [...(parts.servers.replicas().get('s')?.values() ?? [])]
      return (
        String(
          replicas.flatMap(({ node, status }) => (status === 'ready' ? [node] : [])).sort((a, b) => (a < b ? -1 : 1)),
        ) === String(ids)
      )
    }
    return this.until(() => runningMachines(this.cluster).every(isKnownTo))
  }

  /**
   * Calls the listener with the tool and the chosen node whenever a turn routes a step, and with the node of that turn.
   */
  onRoute(listener) {
    onEveryRun(this.cluster, ({ calls }, machine) => {
      const { process } = machine
      const choose = calls.choose.bind(calls)
      calls.choose = (call, hints) => {
        const target = choose(call, hints)
        const isStep = hints !== undefined && typeof target === 'string' && process.state !== 'ended'
        if (isStep) listener({ tool: JSON.parse(call.params).name, target, owner: machine.id })
        return target
      }
    })
  }

  /** Gives every node this function as its language model. */
  useModel = (model) => onEveryRun(this.cluster, (parts) => void (parts.model = model))

  /** The options of a call in the name of a key. */
  as = (name) => ({ principal: { id: `key:${name}`, roles: [this.#roles[name]] } })

  /** Starts an operation without moving time. */
  invoke(name, input, { node = this.leader, ...context } = {}) {
    return invoke(node, name, input, { ...(this.#roles && this.as('admin')), ...context })
  }

  /** Without `node`, waits for a leader and calls it. */
  async call(name, input, options = {}) {
    const isLed = () => this.leader !== undefined && !this.#repairs.has(this.leader.id)
    if (options.node === undefined && !isLed()) await this.until(isLed)
    return this.play(() => this.invoke(name, input, options))
  }

  apply = (definition) =>
    this.call('workflow.apply', { name: definition.name ?? 'w', definition: JSON.stringify(definition) })

  async start(definition, inputs = {}) {
    const { name } = await this.apply(definition)
    return (await this.call('workflow.run', { name, inputs })).id
  }

  /** Waits for a status, by default any final one, and returns the run. */
  async reach(id, status = '') {
    const { tables } = this
    await this.until(() =>
      status ? tables.runs.get(id)?.progress.status === status : tables.runs.has(id) && !tables.unfinished.has(id),
    )
    return this.call('run.show', { id })
  }

  run = async (definition, inputs = {}) => this.reach(await this.start(definition, inputs))

  #script(process) {
    const { id: node } = process.machine
    if (this.#serverNodes?.includes(node) === false) throw new Error(`it does not run on ${node}`)
    this.#processes.push(process)
    const tool = async (args, { name, _meta }, request) => {
      const { text, call } = request
      const effect = { tool: name, key: _meta['quorate/idempotencyKey'], args, text, node, startedAt: this.now }
      Object.defineProperties(effect, {
        isCancelled: { get: () => request.isCancelled, enumerable: true },
        context: { value: call.context },
      })
      this.effects.push(effect)
      this.#wake()
      await process.sleep(args.ms ?? 10)
      const result = this.serve(effect)
      Object.assign(effect, { endedAt: this.now, result })
      return result === 'unknown' || typeof result?.status === 'number' ? request.fail(result) : result
    }
    return { tools: Object.fromEntries(toolNames.map((name) => [name, tool])), ...this.behavior(process) }
  }
}

function expectNone(problems: string[]): void {
  if (problems.length > 0) throw new Error(problems.join('\n'))
}
