import { setMaxListeners } from 'node:events'
import type { IncomingHttpHeaders } from 'node:http'
import { isObject } from '../../std/is-object.ts'
import { jsonLine, toJsonText, type JsonText } from '../../std/json/json-text.ts'
import { outlineOf, wholeText, type RawMessage } from '../../std/json/large-json.ts'
import { pause } from '../../std/pause.ts'
import type { Random } from '../../std/random.ts'
import { parseObject, rpcCodes, resultText, errorText, notificationText } from '../../mcp/protocol/json-rpc.ts'
import { batchRevision } from '../../mcp/protocol/revisions.ts'
import { BatchAnswers } from './stdio-batch.ts'
import { Deliveries, listening, sessionHeader, type Delivered, type OutgoingMessage } from './stdio-delivery.ts'
import {
  readClientLine,
  readNodeLine,
  withId,
  calledTool,
  type ClientMessage,
  type ClientRequest,
  type OneWayMessage,
  type NodeLine,
} from './stdio-lines.ts'
import { BridgedNodes, type BridgedNodesOptions, type NodeExchange } from './stdio-nodes.ts'
import type { Silence } from './silence-watch.ts'
import { ModernRequests } from './stdio-modern.ts'
import { SessionState } from './session-state.ts'

/**
 * Bridges one MCP session between a stdio client and a cluster. Messages pass unchanged in both directions. If a node
 * fails, the session continues on another. If the cluster has lost the session, the client's handshake is replayed to
 * open a new one, in which the cluster reports any state that was lost with the old one. Requests run concurrently, but
 * no message overtakes an earlier notification.
 */
export type BridgeOptions = {
  readonly urls: readonly URL[]
  /** Sent with every request. */
  readonly headers?: Readonly<Record<string, string>>
  /** Supplies the bearer tokens for a node. */
  readonly accessTo?: NonNullable<BridgedNodesOptions['accessTo']>
  readonly random: Random
  /** How long a message waits for a node to accept it. */
  readonly deliveryTimeoutMs: number
  /** How long a node that accepted a message may stay silent. */
  readonly silence: Silence
  /** One line for the client, without its line break. A large one is written with `linePieces`. */
  write(line: RawMessage): void
  say(text: string): void
}

type Session = { readonly id: string; readonly protocolVersion: string }

/** A client request that has no response yet. */
type PendingRequest = {
  readonly id: JsonText
  isCancelled: boolean
  /** The current attempt. */
  exchange: NodeExchange | null
  /** Receives the response. */
  reply(text: RawMessage): void
}

/** Above the node's per-session limit, so that the node reports the overload itself. */
const requestsMax = 512
/** Queued notifications and responses. At this limit, reading pauses until they are delivered. */
const oneWayQueueMax = 256
/** Subscriptions to replay in a new session. Equal to the per-session limit. */
const subscriptionsMax = 256
/** How long a cancellation waits for its request to be accepted, because they travel on different connections. */
const cancelDelayMs = 250
const deleteLimitMs = 1000
const levelSetting = 'level'

/** Methods that only read or are idempotent. */
const repeatable: readonly string[] = [
  'initialize',
  'ping',
  'tools/list',
  'resources/list',
  'resources/templates/list',
  'prompts/list',
  'logging/setLevel',
  'resources/subscribe',
  'resources/unsubscribe',
  'tasks/get',
  'tasks/list',
]

export class StdioBridge {
  readonly #options: BridgeOptions
  readonly #nodes: BridgedNodes
  readonly #stopping = new AbortController()
  readonly #deliveries: Deliveries
  readonly #modern: ModernRequests
  readonly #requests = new Map<PendingRequest, Promise<void>>()
  /** Requests to replay in a new session, keyed by the setting that they change. */
  readonly #settings = new Map<string, string>()
  readonly #state = new SessionState()
  #initialize: string | null = null
  #capabilities: Readonly<Record<string, unknown>> = {}
  #session: Session | null = null
  /** The session whose stream is open or being reopened. */
  #listensTo: Session | null = null
  /** The session whose stream was refused for its credential. It is opened again once a message gets through. */
  #awaitsCredential: Session | null = null
  #renewal: Promise<JsonText | null> | null = null
  #renewals = 0
  #oneWayQueue: Promise<void> = Promise.resolve()
  #oneWayQueued = 0

  constructor(options: BridgeOptions) {
    this.#options = options
    this.#nodes = new BridgedNodes(options)
    setMaxListeners(0, this.#stopping.signal)
    this.#deliveries = new Deliveries({ ...options, nodes: this.#nodes, stop: this.#stopping.signal })
    this.#modern = new ModernRequests(this.#deliveries, (line) => this.#write(line))
  }

  /** Whether no node accepted the client's `initialize`. */
  get isRefused(): boolean {
    return this.#initialize !== null && this.#session === null
  }

  /** Settles when the bridge is ready for the next line. */
  async take(text: RawMessage): Promise<void> {
    const line = readClientLine(text)
    switch (line.kind) {
      case 'bad':
        return this.#answer(null, toJsonText({ code: line.code, message: line.message }))
      case 'batch':
        return this.#takeBatch(line.messages)
      case 'request':
        if (this.#modern.take(line)) return undefined
        if (line.method === 'initialize') return this.#open(line)
        void this.#begin(line, (answer) => this.#write(answer))
        return undefined
      case 'cancel':
      case 'tell':
        return this.#enqueueOneWay(line)
    }
  }

  /** Reports a line that could not be read. */
  refuse(message: string): void {
    this.#answer(null, toJsonText({ code: rpcCodes.invalidRequest, message }))
  }

  /** Settles when every request has its response, or after `limitMs`. */
  async finish(limitMs: number): Promise<void> {
    const waiting = new AbortController()
    const answered = Promise.all([...this.#requests.values(), ...this.#modern.pending, this.#oneWayQueue]).then(() =>
      waiting.abort(),
    )
    await Promise.race([answered, pause(limitMs, { signal: waiting.signal })])
  }

  /** Ends the session and everything in flight. */
  async stop(): Promise<void> {
    this.#stopping.abort()
    this.#nodes.abort()
    await this.#close()
    await this.#nodes.close()
  }

  /** Sends the client's `initialize`. No other message overtakes it. */
  async #open({ id, text }: ClientRequest): Promise<void> {
    await this.#close()
    this.#settings.clear()
    this.#state.reset()
    this.#initialize = text
    const delivered = await this.#handshake(text, (heard) => this.#write(heard))
    if (delivered.kind === 'failed') this.#answer(id, delivered.error)
  }

  /** Stores the session if the response opens one. */
  async #handshake(text: string, hear: (text: RawMessage) => void): Promise<Delivered> {
    let id: string | null = null
    return this.#deliveries.deliver({
      text,
      headers: {},
      isRepeatable: true,
      isRequest: true,
      isWanted: () => true,
      accepted: (headers) => {
        const given = headers[sessionHeader]
        if (typeof given === 'string') id = given
      },
      hear: (heard, line) => {
        const result = line.kind === 'answer' && line.result !== null ? parseObject(line.result) : undefined
        if (result !== undefined && id !== null) {
          this.#session = { id, protocolVersion: String(result['protocolVersion']) }
          this.#capabilities = isObject(result['capabilities']) ? result['capabilities'] : {}
        }
        hear(heard)
      },
    })
  }

  /** Sends each message separately, and returns the responses together. */
  async #takeBatch(messages: readonly ClientMessage[]): Promise<void> {
    if (this.#session?.protocolVersion !== batchRevision)
      return this.refuse(`batches require a session of MCP revision ${batchRevision}`)
    const answers = new BatchAnswers()
    const answered: Promise<void>[] = []
    for (const message of messages)
      if (message.kind === 'request')
        answered.push(this.#begin(message, (answer) => answers.add(message.id, wholeText(answer))))
      else await this.#enqueueOneWay(message)
    void Promise.all(answered).then(() => {
      if (answers.line !== null) this.#write(answers.line)
    })
  }

  /** Settles when the request has its response or no longer needs one. */
  #begin(line: ClientRequest, reply: PendingRequest['reply']): Promise<void> {
    const { id } = line
    if (this.#session === null) {
      // Only a ping may precede `initialize`.
      const isPing = line.method === 'ping'
      const error = toJsonText({
        code: rpcCodes.invalidRequest,
        message: 'no session; send initialize first',
      })
      reply(isPing ? resultText(id, toJsonText({})) : errorText(id, error))
      return Promise.resolve()
    }
    if (this.#requests.size >= requestsMax) {
      const message = `${requestsMax} requests are already in flight`
      reply(errorText(id, toJsonText({ code: rpcCodes.overloaded, message })))
      return Promise.resolve()
    }
    const request: PendingRequest = { id, isCancelled: false, exchange: null, reply }
    const carried = this.#relay(request, line, this.#oneWayQueue).finally(() => this.#requests.delete(request))
    this.#requests.set(request, carried)
    return carried
  }

  async #relay(request: PendingRequest, line: ClientRequest, before: Promise<void>): Promise<void> {
    await before
    let head: IncomingHttpHeaders = {}
    const delivered = await this.#deliver({
      text: line.large ?? line.text,
      isRepeatable: repeatable.includes(line.method),
      tool: calledTool(line),
      isRequest: true,
      isWanted: () => !request.isCancelled,
      tries: (exchange) => (request.exchange = exchange),
      // The head of a resumed stream does not name the servers again.
      accepted: (headers) => (head = { ...head, ...headers }),
      hear: (heard, answer) => {
        if (answer.kind === 'answer') this.#state.answered(head, answer)
        this.#remember(line, answer)
        if (answer.kind === 'answer') request.reply(heard)
        else this.#write(heard)
      },
    })
    if (delivered.kind === 'failed') request.reply(errorText(request.id, delivered.error))
  }

  /** Delivers in the current session, and once more in a new one if that session is lost. */
  async #deliver(parcel: Omit<OutgoingMessage, 'headers'>): Promise<Delivered> {
    const session = this.#session
    const delivered = await this.#deliveries.deliver({ ...parcel, headers: this.#headersIn(session) })
    if (delivered.kind === 'delivered' && session !== null && this.#awaitsCredential === session) {
      this.#awaitsCredential = this.#listensTo = null
      void this.#listen(session)
    }
    if (delivered.kind !== 'session-lost' || session === null) return delivered
    const error = await this.#renew(session)
    if (error !== null) return { kind: 'failed', error }
    const again = await this.#deliveries.deliver({ ...parcel, headers: this.#headersIn(this.#session) })
    return again.kind === 'session-lost'
      ? { kind: 'failed', error: sessionError('the cluster lost two sessions in a row') }
      : again
  }

  /** Notifications and responses are sent one at a time, in order. */
  async #enqueueOneWay(tell: OneWayMessage): Promise<void> {
    if (tell.kind === 'cancel') return this.#cancel(tell.requestId, tell.text)
    const { text, method } = tell
    this.#oneWayQueued += 1
    this.#oneWayQueue = this.#oneWayQueue.then(async () => {
      await this.#sendOneWay(text)
      this.#oneWayQueued -= 1
      if (method === 'notifications/initialized' && this.#session !== null) void this.#listen(this.#session)
    })
    if (this.#oneWayQueued >= oneWayQueueMax) await this.#oneWayQueue
  }

  async #sendOneWay(text: string): Promise<void> {
    const delivered = await this.#deliver({
      text,
      isRepeatable: true,
      isRequest: false,
      isWanted: () => true,
      hear: () => undefined,
    })
    if (delivered.kind === 'failed') this.#options.say(`cannot deliver a notification or response: ${delivered.error}`)
  }

  #cancel(id: JsonText, text: string): void {
    this.#modern.cancel(id)
    for (const request of this.#requests.keys()) {
      if (request.id !== id || request.isCancelled) continue
      request.isCancelled = true
      if (request.exchange !== null && !request.exchange.withdraw()) void this.#sendCancel(request.exchange, text)
    }
  }

  async #sendCancel(exchange: NodeExchange, text: string): Promise<void> {
    if (!exchange.hasHead) await pause(cancelDelayMs, { signal: this.#stopping.signal })
    await this.#sendOneWay(text)
  }

  /** Reads the session's standalone stream while the session is current. A second stream would displace the first. */
  async #listen(session: Session): Promise<void> {
    if (this.#listensTo === session) return
    this.#listensTo = session
    const backoff = this.#deliveries.backoff()
    let lastEventId: string | null = null
    while (this.#session === session && !this.#stopping.signal.aborted) {
      const { ended } = this.#nodes.perform({
        method: 'GET',
        body: null,
        headers: listening(headersOf(session), lastEventId),
        limitMs: 0,
        message: (text) => {
          backoff.reset()
          if (readNodeLine(outlineOf(text)).kind === 'other') this.#write(text)
        },
      })
      const answer = await ended
      if (this.#stopping.signal.aborted) return
      lastEventId = answer.lastEventId ?? lastEventId
      const { end } = answer
      // The position is unknown, or the next event is too large. Skip ahead and receive new events.
      if ((end.kind === 'too-large' || (end.kind === 'refused' && end.status === 400)) && lastEventId !== null) {
        lastEventId = null
        continue
      }
      if (end.kind === 'refused' && end.status === 404) {
        if ((await this.#renew(session)) === null) return
      } else if (end.kind === 'refused' && !passing.includes(end.status) && end.status < 500) {
        this.#options.say(`cannot open the notification stream (HTTP status ${end.status})`)
        if (end.status === 401) this.#awaitsCredential = session
        return
      } else if (end.kind !== 'done') this.#deliveries.turn(answer)
      await this.#deliveries.wait(answer, backoff)
    }
  }

  /** Returns null once a new session is open, or else the error. */
  #renew(lost: Session): Promise<JsonText | null> {
    if (this.#session !== lost) return Promise.resolve(null)
    this.#renewal ??= this.#openAgain(lost).finally(() => (this.#renewal = null))
    return this.#renewal
  }

  async #openAgain(lost: Session): Promise<JsonText | null> {
    const own = (): string => `quorate-stdio-${(this.#renewals += 1)}`
    this.#state.sessionEnded()
    const delivered = await this.#handshake(withId(this.#initialize ?? '', own()), () => undefined)
    if (delivered.kind === 'failed') return delivered.error
    const session = this.#session
    if (session === null || session === lost) return sessionError('the session expired and could not be renewed')
    if (session.protocolVersion !== lost.protocolVersion)
      return sessionError(`the session expired, and the cluster now negotiates revision ${session.protocolVersion}`)
    this.#options.say('the session expired; continuing with a new one')
    const post = async (text: string, isRequest: boolean): Promise<boolean> => {
      let isDone = !isRequest
      const { kind } = await this.#deliveries.deliver({
        text,
        headers: this.#headersIn(session),
        isRepeatable: true,
        isRequest,
        isWanted: () => true,
        hear: (_, line) => (isDone = line.kind === 'answer' && line.result !== null),
      })
      return kind === 'delivered' && isDone
    }
    await post(notificationText('notifications/initialized'), false)
    for (const [name, text] of this.#settings)
      if (!(await post(withId(text, own()), true)))
        this.#options.say(
          `the new session could not restore ${name === levelSetting ? 'the log level' : 'a subscription'}`,
        )
    void this.#listen(session)
    for (const list of ['tools', 'resources', 'prompts'])
      if (isObject(this.#capabilities[list]) && this.#capabilities[list]['listChanged'] === true)
        this.#write(notificationText(`notifications/${list}/list_changed`))
    return null
  }

  #headersIn(session: Session | null): Readonly<Record<string, string>> {
    return { ...headersOf(session), ...this.#state.headers }
  }

  #remember({ method, uri, text }: ClientRequest, answer: NodeLine): void {
    if (answer.kind !== 'answer' || answer.result === null) return
    if (method === 'logging/setLevel') this.#settings.set(levelSetting, text)
    if (method === 'resources/unsubscribe') this.#settings.delete(`subscription ${uri}`)
    if (method === 'resources/subscribe' && this.#settings.size <= subscriptionsMax)
      this.#settings.set(`subscription ${uri}`, text)
  }

  /** Sends the session's DELETE to the first node that answers. */
  async #close(): Promise<void> {
    const headers = headersOf(this.#session)
    if (this.#session === null) return
    this.#session = null
    for (const _ of this.#nodes.names) {
      const { ended } = this.#nodes.perform({
        method: 'DELETE',
        body: null,
        headers,
        limitMs: deleteLimitMs,
        message: () => undefined,
      })
      const { end, node } = await ended
      if (end.kind !== 'not-sent') return
      this.#nodes.turn(node)
    }
  }

  #answer(id: JsonText | null, error: JsonText): void {
    this.#write(errorText(id, error))
  }

  #write(text: RawMessage): void {
    if (!this.#stopping.signal.aborted) this.#options.write(typeof text === 'string' ? jsonLine(text) : text)
  }
}

/** Statuses of a refused stream that a retry or another node may resolve. */
const passing: readonly number[] = [408, 409, 425, 429]

function headersOf(session: Session | null): Readonly<Record<string, string>> {
  return session === null ? {} : { [sessionHeader]: session.id, 'mcp-protocol-version': session.protocolVersion }
}

function sessionError(message: string): JsonText {
  const data = { code: 'not-found', retry: 'never' }
  return toJsonText({ code: rpcCodes.unavailable, message, data })
}
