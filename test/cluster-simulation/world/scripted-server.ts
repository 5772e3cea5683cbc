/**
 * An MCP server as a script. It speaks JSON-RPC through a link, so the node's handshake, listings and health checks all
 * run.
 */
import type { Link, LinkEvents } from '../../../src/mcp/upstream/connection/link.ts'
import { failedWithStatus, notSent, unknownOutcome } from '../../../src/mcp/upstream/connection/unanswered.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { describeStatus, withErrorStatus, type ErrorStatus } from '../../../src/model/requested-wait.ts'
import type { Machine } from './machine.ts'
import type { NodeProcess } from './node-process.ts'
import { wholeText } from '../../../src/std/json/large-json.ts'

/**
 * Runs when the process starts, or when a connection to the URL opens. It may take time, and may throw to fail the
 * start.
 */
export type Script = ((process: ScriptedProcess) => Behavior | Promise<Behavior>) & {
  /** Why the health path of its URL fails for a machine, or null. */
  check?: (machine: Machine) => string | null
}

export type Behavior = {
  /** A tool returns text, a whole result or `{ rpcError }`. What it throws becomes a result with `isError`. */
  tools: Record<string, (input, params, request: Received) => unknown>
  /** Further members of a tool's listing, by its name. */
  listings?: Record<string, object>
  /** Handlers of other methods. */
  methods?: Record<string, (params) => unknown>
  capabilities?: object
  /** How long it takes to exit when it is asked to. */
  stopMs?: number
  /** Runs just before it exits, if it was asked to. */
  onStop?: () => void
  /** The node has sent a request after the exit, which it had not noticed yet. */
  onUnread?: (method: string) => void
}

/** One request, as the link got it. */
export type Received = {
  readonly text: string
  /** The node's call. Internal requests have none. */
  readonly call
  /** The node has given it up. */
  isCancelled: boolean
  /**
   * Fails it as a broken connection does, before the server has got it or after, or with an HTTP status. It never
   * settles.
   */
  fail(kind: 'not-sent' | 'unknown' | 401 | ErrorStatus): Promise<never>
}

export class ScriptedProcess implements Link {
  /** The script of a URL sets it if the server issues sessions. */
  hasSession = false
  readonly hasStreams = false
  readonly machine: Machine
  readonly server: string
  /** The resolved `command`, `args` and `env`, or `url` and `headers`. */
  link
  readonly options
  readonly node: NodeProcess
  /** The version of its package, or the content of the file `release` in its upload. Null without a package. */
  packageRelease: string | null = null
  /** The files of its volume: `read`, `write`, `remove` and `names`. Null without a volume. */
  files = null
  /** What the node has declared in `initialize`. */
  clientCapabilities: Record<string, object> = {}
  pid = 0
  memoryBytes = 30 * 2 ** 20
  /** The CPU time that it has used, and its threads that want more. */
  cpuMs = 0
  runnable = 0
  writtenBytes = 0
  isAlive = true
  /** It reads nothing and answers nothing meanwhile. */
  isHung = false
  /** When the node asked for it, when the node asked it to stop, and when it exited. */
  readonly openedAt: number
  closedAt = Infinity
  exitedAt = Infinity
  readonly #events: LinkEvents
  readonly #onExit: (() => void)[] = []
  readonly #unsent = new Map<number, [text: string, call: unknown]>()
  readonly #received = new Map<number, Received>()
  /** What to do with the response to each of its own requests. */
  readonly #asked = new Map<string, (response) => void>()
  #requests = 0
  #behavior: Promise<Behavior> | null = null
  #stop: Pick<Behavior, 'stopMs' | 'onStop'> = {}
  #onRefusal
  #lastWords = ''
  #hasEnded = false
  #exitCode = 0
  #isPipeFull = false

  constructor(machine: Machine, options, events: LinkEvents) {
    this.machine = machine
    this.node = machine.process
    this.openedAt = machine.time.elapsed
    this.server = options.server.name
    this.link = options.link
    this.options = options
    this.#events = events
  }

  /** Its sandbox refuses a connection, or what `details` describe. */
  refuse(target: string, details = {}): void {
    this.#onRefusal?.({ kind: 'host', target, isAllowable: true, ...details })
  }

  run(script: Script): void {
    if (this.options.server.sandbox)
      this.#events.confined?.({ onRefusal: (listener) => (this.#onRefusal = listener), served() {}, explain: () => [] })
    if (this.link.kind !== 'http')
      ({ release: this.packageRelease, volume: this.files } = this.machine.disk.viewOf(this.link))
    this.#behavior = (async () => script(this))().then(
      (behavior) => (this.#stop = behavior),
      (error) => (this.exit(1, error.message), new Promise<never>(() => undefined)),
    )
    this.#flush()
  }

  /** Until `drained` resolves, requests wait in the node, as they do behind a full pipe. */
  fillPipe(drained: Promise<void>): void {
    this.#isPipeFull = true
    void drained.then(() =>
      this.node.deliver(() => {
        this.#isPipeFull = false
        this.#flush()
      }),
    )
  }

  #flush(): void {
    const waiting = [...this.#unsent]
    this.#unsent.clear()
    for (const [id, request] of waiting) this.request(id, ...request)
  }

  /**
   * Never resolves if the process exits meanwhile. It lasts longer while a checkpoint of its volume has frozen the
   * process.
   */
  sleep(ms: number): Promise<void> {
    const { time, disk } = this.machine
    return new Promise((resolve) => {
      const wake = () => this.isAlive && (disk.isFrozen(this.pid) ? time.after(1, wake) : resolve())
      time.after(ms, wake)
    })
  }

  /** Sends a notification or a request to the node. */
  send(message: object): void {
    this.write(JSON.stringify({ jsonrpc: '2.0', ...message }))
  }

  /** Sends a request to the node. Resolves with the response, which has `result` or `error`. */
  ask(method: string, params: object = {}): Promise<{ result?; error? }> {
    const id = `request-${(this.#requests += 1)}`
    this.send({ id, method, params })
    return new Promise((resolve) => this.#asked.set(id, resolve))
  }

  answer(text: string): void {
    const response = JSON.parse(text)
    if (this.isAlive) this.#asked.get(response.id)?.(response)
    this.#asked.delete(response.id)
  }

  /** Writes a line to stdout. */
  write(text: string): void {
    if (this.isAlive) this.node.later(1, () => this.#hasEnded || this.#events.message(text, null))
  }

  onExit(listener: () => void): void {
    if (this.isAlive) this.#onExit.push(listener)
    else listener()
  }

  exit(code: number, lastWords = ''): void {
    if (!this.isAlive) return
    this.isAlive = false
    this.#exitCode = code
    this.exitedAt = this.machine.time.elapsed
    this.#lastWords = this.options.mask?.(lastWords) ?? lastWords
    for (const listener of this.#onExit) listener()
    this.node.later(1, () => {
      if (lastWords !== '') this.options.onStderr?.(lastWords)
      if (this.link.kind === 'http') this.end(`is unreachable: ${lastWords}`)
      else this.end(`exited with code ${code}`)
    })
  }

  /** The server at a URL no longer knows the session. */
  forgetSession(): void {
    this.end('lost the session', 'session-lost')
    this.exit(0)
  }

  end(reason: string, kind: 'dead' | 'session-lost' = 'dead'): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    for (const id of this.#unsent.keys()) this.#events.failed(id, notSent(this.server, reason))
    this.#unsent.clear()
    this.#events.ended({ kind, reason })
  }

  request(id: number, message, call?): void {
    const text = wholeText(message)
    if (this.#hasEnded) this.#events.failed(id, notSent(this.server, 'stopped before the call was sent'))
    else if (this.#behavior === null || this.#isPipeFull) this.#unsent.set(id, [text, call])
    else {
      const request = { text, call, isCancelled: false, fail: (kind) => this.#fail(id, kind) }
      this.#received.set(id, request)
      void this.#behavior.then((behavior) => this.#serve(behavior, JSON.parse(text), request))
    }
  }

  #fail(id: number, kind: 'not-sent' | 'unknown' | 401 | ErrorStatus): Promise<never> {
    const failure =
      typeof kind === 'object'
        ? httpFailure(this.server, kind)
        : kind === 401
          ? { kind: 'rejected', error: new OperatingError('server-failed', 'HTTP status 401'), status: 401 }
          : (kind === 'unknown' ? unknownOutcome : notSent)(this.server, 'lost its connection')
    this.node.later(1, () => this.#hasEnded || !this.#received.delete(id) || this.#events.failed(id, failure))
    return new Promise(() => undefined)
  }

  async #serve(behavior: Behavior, { id, method, params }, request: Received): Promise<void> {
    if (!this.isAlive) return behavior.onUnread?.(method)
    if (this.isHung) return
    if (method === 'initialize') this.clientCapabilities = params.capabilities
    const handler = behavior.methods?.[method] ?? standardMethods[method]
    const notFound = { rpcError: { code: -32601, message: 'Method not found' } }
    const result = handler === undefined ? notFound : await handler(params, behavior, request)
    const answer = result?.rpcError ? { error: result.rpcError } : { result }
    if (this.#received.delete(id)) this.send({ id, ...answer })
  }

  abandon(id: number): 'withdrawn' | 'sent' {
    if (this.withdraw(id)) return 'withdrawn'
    if (this.#received.has(id)) this.#received.get(id).isCancelled = true
    this.#received.delete(id)
    return 'sent'
  }

  withdraw(id: number): boolean {
    return this.#unsent.delete(id)
  }

  lastWords(): string {
    return this.#lastWords
  }

  async close(): Promise<void> {
    this.closedAt = Math.min(this.closedAt, this.machine.time.elapsed)
    this.end('was stopped')
    if (this.isAlive) await this.#events.takeStep?.({ isSignal: false, take: () => undefined })
    if (this.isAlive && this.#behavior !== null) await this.node.sleep(this.#stop.stopMs ?? 5)
    if (this.isAlive) this.#stop.onStop?.()
    this.exit(0)
    this.#events.exited?.(this.#exitCode !== 0)
  }

  async notify(): Promise<void> {}
  async listen(): Promise<void> {}
  setHeld(): void {}
  release(): void {}
  negotiated(): void {}
}

function httpFailure(server: string, response: ErrorStatus) {
  if (response.status >= 500) return failedWithStatus(server, response)
  const options = { retry: 'elsewhere', ...withErrorStatus(response) } as const
  const error = new OperatingError('server-failed', `refused with ${describeStatus(response)}`, options)
  return { kind: 'rejected', error, status: response.status }
}

const standardMethods = {
  initialize: (_, { capabilities = { tools: {} } }) => ({
    protocolVersion: '2025-06-18',
    capabilities,
    serverInfo: { name: 'scripted', version: '1' },
  }),
  ping: () => ({}),
  'tools/list': (_, { tools, listings }) => ({
    tools: Object.keys(tools).map((name) => ({ name, inputSchema: { type: 'object' }, ...listings?.[name] })),
  }),
  async 'tools/call'(params, { tools }, request) {
    try {
      const result = await tools[params.name](params.arguments ?? {}, params, request)
      return typeof result === 'string' ? { content: [{ type: 'text', text: result }] } : result
    } catch (error) {
      return { content: [{ type: 'text', text: error.message }], isError: true }
    }
  },
}
