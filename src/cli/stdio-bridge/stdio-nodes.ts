import type { IncomingHttpHeaders } from 'node:http'
import { assert } from '../../std/assert.ts'
import { realClock } from '../../std/clock.ts'
import { HttpExchange, type ExchangeEnd } from '../../mcp/upstream/http/http-exchange.ts'
import type { TokenSource } from '../../mcp/upstream/http/token-source.ts'
import { DirectPool } from '../../net/http-client/direct-pool.ts'
import { openPool } from '../../net/http-client/http-pool.ts'
import { proxyFor } from '../../net/http-client/proxy-settings.ts'
import type { Sender } from '../../net/http-client/sender.ts'
import { trusting } from '../../net/http-client/trust.ts'
import { LinkResponsiveness } from '../../net/flow/link-responsiveness.ts'
import type { RawMessage } from '../../std/json/large-json.ts'
import { sharedLookup } from '../../std/os/shared-lookup.ts'
import { pause } from '../../std/pause.ts'
import { NodeProbe } from './node-probe.ts'
import { Patience, quickProbeMs } from './patience.ts'
import { SilenceWatch, type Silence } from './silence-watch.ts'
import { choiceHeader, choiceIn } from '../../model/server/tool-choice.ts'

/**
 * The nodes that `quorate stdio` can use. This module performs single HTTP exchanges, and can abort all of them at
 * once.
 *
 * It stays with one node until that fails or is late. A late node may only be busy, so it keeps the messages that it
 * has. It is left only if it does not answer a probe either, and only for a node that has just said that it is ready.
 * A node that drains is left too, although it still answers, because it waits for its clients to go before it stops.
 *
 * A message that must not run twice is written only to a connection that the node has answered on. Until then it waits
 * here, so a saturated node is not flooded with connections, and the message can still go elsewhere or be refused. It
 * also waits while its node is quiet or not responding (see `LinkResponsiveness`), until that node answers or is left.
 *
 * "Late" is defined in silence-watch.ts. A probe is a request to the node's `/readyz`.
 */
export type NodeRequest = {
  readonly method: 'POST' | 'GET' | 'DELETE'
  /** Default: the path and query of the node's MCP endpoint. */
  readonly path?: (endpoint: URL) => string
  readonly body: string | Buffer | null
  readonly headers: Readonly<Record<string, string>>
  /** The total timeout. With 0, the exchange lasts as long as the node keeps sending. */
  readonly limitMs: number
  /** Set if losing it in the node's backlog would leave a call's outcome unknown. */
  readonly needsAcceptedConnection?: boolean
  /** Called when the headers of a 2xx response arrive. */
  accepted?(headers: IncomingHttpHeaders): void
  message(message: RawMessage): void
}

export type NodeAnswer = {
  readonly end: ExchangeEnd
  /** The index of the node that was asked. */
  readonly node: number
  readonly lastEventId: string | null
  readonly retryMs: number | null
}

export type NodeExchange = {
  /** Whether the response headers have arrived. */
  readonly hasHead: boolean
  /** Aborts the exchange if nothing can have been sent yet, and returns whether it did. */
  withdraw(): boolean
  /** Closes the connection, which cancels a stateless request. */
  abort(): void
  /** Never rejects. */
  readonly ended: Promise<NodeAnswer>
}

/** The size limit for one message. */
const messageBytesMax = 16 * 1024 * 1024
const refusalBytesMax = 64 * 1024
const connectTimeoutMs = 3000
const lastNodeHandshakeMs = 30_000
const probeLimitMs = 1500
const drainCheckMs = 1000
/** More than between nodes, because a ping costs a node an HTTP request, and it has many bridges. */
const allowanceMinMs = 40

export type BridgedNodesOptions = {
  readonly urls: readonly URL[]
  /** Sent with every request. */
  readonly headers?: Readonly<Record<string, string>>
  /** The certificates to trust at a node, and the tokens that may be sent under them. */
  readonly accessTo?: (url: URL) => { readonly ca: string | undefined; readonly tokens?: TokenSource }
  readonly silence: Silence
  say(text: string): void
}

type Node = {
  readonly url: URL
  readonly ca: string | undefined
  readonly pool: Sender
  readonly tokens: TokenSource | undefined
  readonly probe: NodeProbe
  /** Null for the only address. Its messages have nowhere else to go, and it may be a load balancer. */
  readonly responsiveness: LinkResponsiveness | null
  /** The exchanges that wait for the node to answer, oldest first, each with the function that sends it. */
  readonly delayed: Map<HttpExchange, () => void>
  heardAtMs: number
  /** Whether a request could not be sent to it, and it has not answered since. */
  isUnreachable: boolean
  /** Whether its URL selects servers, and the user has not yet been warned that this node ignores that. */
  expectsChoice: boolean
}

type InFlight = { readonly node: number; giveUp(reason: string): void }

export class BridgedNodes {
  readonly #options: BridgedNodesOptions
  readonly #nodes: readonly Node[]
  readonly #inFlight = new Map<HttpExchange, InFlight>()
  readonly #patience = new Patience()
  /** The quickest answer of any node. A node that was first heard under load would otherwise seem far away. */
  #roundTripMs: number | undefined
  #at = 0
  #isClosed = false
  #isProbing = false
  #leftLateAtMs = -Infinity
  #nextDrainCheckAtMs = -Infinity

  constructor(options: BridgedNodesOptions) {
    const { urls, accessTo } = options
    this.#options = options
    this.#nodes = urls.map((url, node) => {
      const { ca, tokens } = accessTo?.(url) ?? {}
      return {
        url,
        ca,
        tokens,
        pool: poolFor(url, ca, () => this.#handshakeTimeoutMsOf(node)),
        probe: new NodeProbe(() => this.#askIfReady(node)),
        responsiveness: urls.length === 1 ? null : this.#responsivenessOf(node),
        delayed: new Map(),
        heardAtMs: -Infinity,
        isUnreachable: false,
        expectsChoice: choiceIn(url.search) !== undefined,
      }
    })
  }

  /** The nodes' addresses, without any credentials. */
  get names(): readonly string[] {
    return this.#nodes.map(({ url }) => `${url.origin}${url.pathname}`)
  }

  /** The certificates that a node must have. */
  caOf(node: number): string | undefined {
    return this.#nodes[node]?.ca
  }

  /** Switches from an unresponsive node to the next, unless that has already happened. Returns the new node's name. */
  turn(from: number): string | undefined {
    if (this.#at !== from || this.#nodes.length === 1) return undefined
    this.#at = (this.#at + 1) % this.#nodes.length
    for (const exchange of this.#nodes[from]?.delayed.keys() ?? []) this.#inFlight.get(exchange)?.giveUp('late')
    return this.names[this.#at]
  }

  /** Whether a node that was left for being late may only be pausing, and return with its servers. */
  get mayLateNodeReturn(): boolean {
    return performance.now() - this.#leftLateAtMs < this.#options.silence.headMaxMs
  }

  /** Uses the current node. */
  perform(request: NodeRequest): NodeExchange {
    return this.#perform(this.#at, request)
  }

  #perform(node: number, request: NodeRequest, { isProbe = false } = {}): NodeExchange {
    const target = this.#nodes[node]
    assert(target !== undefined, 'the present node is one of the nodes')
    const { url, tokens, responsiveness, delayed } = target
    const isWanted = (): boolean => this.#inFlight.has(exchange)
    const greeting =
      request.needsAcceptedConnection === true
        ? { path: readinessPath(url), isWanted, roundTripMs: this.#roundTripMs }
        : undefined
    const dispatch: Sender['dispatch'] = (outgoing, handler) => {
      const send = (): void => {
        if (greeting !== undefined && !this.#isSlow(node)) responsiveness?.expectAnswer()
        target.pool.dispatch({ ...outgoing, greeting }, handler)
      }
      if (greeting === undefined || !this.#mustAskFirst(node, target)) return send()
      delayed.set(exchange, send)
      responsiveness?.ask()
    }
    const pool = new SilenceWatch({ dispatch }, this.#options.silence, {
      heard: () => {
        target.heardAtMs = performance.now()
        target.isUnreachable = false
        responsiveness?.heard()
      },
      answered: (tookMs) => {
        if (!isProbe) responsiveness?.answeredWithin(tookMs)
        this.#roundTripMs = Math.min(this.#roundTripMs ?? Infinity, tookMs)
        if (tookMs > this.#options.silence.headLateMs) this.#patience.answeredLate(node, tookMs, performance.now())
      },
      late: () => {
        if (isProbe) return
        if (this.#at === node) void this.#leaveLate(node, target)
        else if (performance.now() - target.heardAtMs > this.#patience.msFor(node, performance.now()))
          this.#withdrawFrom(node)
      },
      exceeded: () => giveUp('timed out'),
      isNodeAlive: () => {
        void target.probe.isReadyWithin(quickProbeMs)
        return performance.now() - target.heardAtMs < this.#options.silence.headMaxMs
      },
    })
    const ended = Promise.withResolvers<NodeAnswer>()
    const settle = (end: ExchangeEnd): void => {
      if (end.kind === 'not-sent') target.isUnreachable = true
      limit?.cancel()
      void pool.destroy()
      this.#inFlight.delete(exchange)
      delayed.delete(exchange)
      ended.resolve({ end, node, lastEventId: exchange.lastEventId, retryMs: exchange.retryMs })
    }
    const { method, body, limitMs } = request
    const headers = isProbe ? {} : { ...this.#options.headers, ...request.headers }
    const exchange = new HttpExchange(
      {
        target: { pool, origin: url.origin, path: request.path?.(url) ?? `${url.pathname}${url.search}` },
        method,
        body,
        headers,
        messageBytesMax,
        refusalBytesMax,
        tokens: isProbe ? undefined : tokens,
      },
      {
        accepted: (responseHeaders) => {
          if (method === 'POST' && !(choiceHeader in responseHeaders)) this.#choiceIgnored(target)
          if (method === 'POST' && responseHeaders.connection === 'close') void this.#leaveIfDraining(node, target)
          request.accepted?.(responseHeaders)
        },
        message: (message) => request.message(message),
        ended: settle,
      },
    )
    const giveUp = (reason: string): void => {
      exchange.abort()
      settle({ kind: exchange.isSent ? 'broken' : 'not-sent', reason })
    }
    const limit = limitMs === 0 ? null : realClock.after(limitMs, () => giveUp('timed out'))
    this.#inFlight.set(exchange, { node, giveUp })
    exchange.start()
    return {
      get hasHead() {
        return exchange.hasHead
      },
      withdraw() {
        const isWithdrawn = !exchange.isSent
        if (isWithdrawn) giveUp('withdrawn')
        return isWithdrawn
      },
      abort: () => giveUp('cancelled'),
      ended: ended.promise,
    }
  }

  /** With no other node to turn to, it is better to wait for one that is slow with its TLS handshake. */
  #handshakeTimeoutMsOf(node: number): number {
    const isLast = this.#nodes.every(({ isUnreachable }, other) => other === node || isUnreachable)
    return isLast ? lastNodeHandshakeMs : connectTimeoutMs
  }

  /** Pings would only add to the load of a node that is known to be slow. */
  #isSlow(node: number): boolean {
    return this.#patience.msFor(node, performance.now()) > quickProbeMs
  }

  /** Whether a message that must not run twice has to wait until this node has answered a probe. */
  #mustAskFirst(node: number, { responsiveness, delayed, probe, heardAtMs }: Node): boolean {
    if (responsiveness?.isQuiet !== true) return false
    if (responsiveness.isUnresponsive || delayed.size > 0) return true
    // A saturated node serves its open connections, while a probe on a new one lies in its backlog for seconds.
    const isProbeOvertaken = probe.pendingSinceMs < heardAtMs
    return !isProbeOvertaken && !this.#isSlow(node)
  }

  #responsivenessOf(node: number): LinkResponsiveness {
    return new LinkResponsiveness({
      clock: realClock,
      allowanceMinMs,
      // Every response measures the link.
      remeasureMs: Infinity,
      ping: (ended) => void this.#nodes[node]?.probe.isReady().then(ended),
      cleared: () => {
        const delayed = this.#nodes[node]?.delayed
        const sends = [...(delayed?.values() ?? [])]
        delayed?.clear()
        for (const send of sends) send()
      },
    })
  }

  #choiceIgnored(node: Node): void {
    if (!node.expectsChoice) return
    node.expectsChoice = false
    this.#options.say(`warning: ${node.url.origin} ignores your choice of tools, and serves all; it needs an upgrade`)
  }

  async #askIfReady(node: number): Promise<boolean> {
    const { end } = await this.#perform(node, readiness, { isProbe: true }).ended
    return end.kind === 'done'
  }

  /** Probes a late node. If it stays silent, moves to the first other node that says that it is ready. */
  async #leaveLate(from: number, late: Node): Promise<void> {
    const silentSinceMs = late.heardAtMs
    const isSilent = (): boolean => !this.#isClosed && this.#at === from && late.heardAtMs === silentSinceMs
    const patienceMs = this.#patience.msFor(from, performance.now())
    const hasJustSpoken = performance.now() - silentSinceMs < Math.max(this.#options.silence.headLateMs, patienceMs)
    if (this.#isProbing || this.#nodes.length === 1 || hasJustSpoken) return
    const probe = async (node: number): Promise<void> => {
      const isReady = await this.#nodes[node]?.probe.isReadyWithin(probeLimitMs)
      if (isReady !== true || !isSilent()) return
      this.#at = node
      this.#leftLateAtMs = performance.now()
      this.#options.say(`${this.names[from]} is late; sending new messages to ${this.names[node]}`)
      this.#withdrawFrom(from)
    }
    this.#isProbing = true
    await late.probe.isReadyWithin(patienceMs)
    const probes: Promise<void>[] = []
    for (let step = 1; step < this.#nodes.length && isSilent(); step += 1) {
      probes.push(probe((from + step) % this.#nodes.length))
      await Promise.race([probes.at(-1), pause(quickProbeMs, {})])
    }
    await Promise.all(probes)
    this.#isProbing = false
  }

  /** A draining node closes each connection after its response. So do some proxies, so the node is asked first. */
  async #leaveIfDraining(from: number, { probe }: Node): Promise<void> {
    const isCurrent = (): boolean => !this.#isClosed && this.#at === from
    if (this.#nodes.length === 1 || !isCurrent() || performance.now() < this.#nextDrainCheckAtMs) return
    this.#nextDrainCheckAtMs = Infinity
    const others = (await probe.isReady()) ? 0 : this.#nodes.length - 1
    for (let step = 1; step <= others && isCurrent(); step += 1) {
      const node = (from + step) % this.#nodes.length
      if ((await this.#nodes[node]?.probe.isReadyWithin(probeLimitMs)) !== true || !isCurrent()) continue
      this.#at = node
      this.#options.say(`${this.names[from]} is not ready; sending new messages to ${this.names[node]}`)
      this.#withdrawFrom(from)
    }
    this.#nextDrainCheckAtMs = performance.now() + drainCheckMs
  }

  /** Frees the messages that still wait for a node that has been left. */
  #withdrawFrom(node: number): void {
    for (const [exchange, each] of this.#inFlight) if (each.node === node && !exchange.isSent) each.giveUp('late')
  }

  /** Aborts all exchanges in flight. */
  abort(): void {
    for (const each of this.#inFlight.values()) each.giveUp('aborted')
  }

  async close(): Promise<void> {
    this.#isClosed = true
    for (const { responsiveness } of this.#nodes) responsiveness?.stop()
    this.abort()
    await Promise.all(this.#nodes.map(({ pool }) => pool.destroy()))
  }
}

const readinessPath = ({ pathname }: URL): string => pathname.replace(/\/mcp(?:\/group)?(?:\/[^/]+)?\/*$/, '/readyz')

const readiness: NodeRequest = {
  method: 'GET',
  path: readinessPath,
  body: null,
  headers: {},
  limitMs: 0,
  message: () => undefined,
}

function poolFor({ origin }: URL, ca: string | undefined, handshakeTimeoutMs: () => number): Sender {
  if (proxyFor(origin, process.env) === null)
    return new DirectPool({ origin, host: undefined, ca, lookup: sharedLookup, connectTimeoutMs, handshakeTimeoutMs })
  // Behind a proxy the limit cannot change, and a late node is left anyway.
  const options = { connect: { timeout: lastNodeHandshakeMs, ...trusting(ca) }, headersTimeout: 0, bodyTimeout: 0 }
  return openPool(origin, options, process.env)
}
