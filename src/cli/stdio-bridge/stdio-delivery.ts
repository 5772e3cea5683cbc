import type { IncomingHttpHeaders } from 'node:http'
import { Backoff } from '../../std/backoff.ts'
import { jsonScalarAt, toJsonText, type JsonText } from '../../std/json/json-text.ts'
import { bodyOf, outlineOf, type RawMessage } from '../../std/json/large-json.ts'
import { pause } from '../../std/pause.ts'
import type { Random } from '../../std/random.ts'
import type { ExchangeEnd } from '../../mcp/upstream/http/http-exchange.ts'
import { rpcCodes } from '../../mcp/protocol/json-rpc.ts'
import { proxyAdvice, proxyAdviceForStatus } from '../../net/http-client/proxy-advice.ts'
import { tlsHint } from '../../net/http-client/trust.ts'
import { loginAdvice } from '../login-advice.ts'
import { isReadOnlyTool } from './read-only-tools.ts'
import { errorIn, readNodeLine, type NodeLine } from './stdio-lines.ts'
import type { BridgedNodes, NodeAnswer, NodeExchange } from './stdio-nodes.ts'
import { localNetworkHint } from '../../std/os/platform.ts'

/**
 * Delivers one message and receives its response. It tries other nodes while the message was provably not accepted, and
 * resumes a broken stream where possible. A message that may have been executed is repeated only if it is idempotent,
 * or calls a tool that the cluster marks as read-only; otherwise its outcome is unknown.
 */
export type OutgoingMessage = {
  readonly text: RawMessage
  readonly headers: Readonly<Record<string, string>>
  /** Whether sending it twice is harmless. */
  readonly isRepeatable: boolean
  /** For `tools/call`: the tool's name on this endpoint. */
  readonly tool?: string | undefined
  /** If false, delivery is complete once the message is accepted. */
  readonly isRequest: boolean
  /** False ends the delivery as `given-up`. */
  isWanted(): boolean
  /** Called with each attempt. */
  tries?(exchange: NodeExchange): void
  accepted?(headers: IncomingHttpHeaders): void
  /** Called with each message from the node. The response comes last. */
  hear(text: RawMessage, line: NodeLine): void
}

export type Delivered =
  /** The response was received, or the message was accepted. */
  | { readonly kind: 'delivered' | 'given-up' }
  /** The session is unknown, so nothing was executed. */
  | { readonly kind: 'session-lost' }
  /** A JSON-RPC error object from a node or from the bridge. `isFinal`: no other node would do better. */
  | { readonly kind: 'failed'; readonly error: JsonText; readonly isFinal?: true }

/** The decision after one attempt. `again` retries, or fails with its error once the timeout has passed. */
type Decision = Delivered | Again
/** `turns`: try the next node. `afterMs`: no earlier attempt can succeed. */
type Again = { readonly kind: 'again'; readonly error: JsonText; readonly turns: boolean; readonly afterMs?: number }

const retryMinMs = 50
const retryMaxMs = 2000
const putOffMs = 500
/** The longest Retry-After that is honoured. */
const askedPauseMaxMs = 30_000
/** The timeout for a notification or response, which a node accepts at once. */
const tellLimitMs = 10_000

const notAccepting =
  'does not answer, so the request was not sent; it may be off, unreachable or overloaded; try again later'
const newCaHint =
  'it lacks the CA that you trust; if the cluster has a new CA, run "quorate connect" with a new link, and restart this client'
const isItOne = 'check that --url points to a Quorate node'

export type DeliveriesOptions = {
  readonly nodes: BridgedNodes
  readonly stop: AbortSignal
  readonly random: Random
  /** How long a message waits for a node to accept it. */
  readonly deliveryTimeoutMs: number
  say(text: string): void
}

export class Deliveries {
  readonly #options: DeliveriesOptions
  readonly #nodes: BridgedNodes
  readonly #lookups = new Map<string, Promise<boolean>>()

  constructor(options: DeliveriesOptions) {
    this.#options = options
    this.#nodes = options.nodes
  }

  async deliver(parcel: OutgoingMessage): Promise<Delivered> {
    const delivered = await this.#deliver(parcel)
    const isLost = delivered.kind === 'failed' && jsonScalarAt(delivered.error, 'code') === rpcCodes.outcomeUnknown
    if (!isLost || delivered.isFinal === true || parcel.tool === undefined) return delivered
    return (await this.#isReadOnly(parcel.tool)) ? this.#deliver({ ...parcel, isRepeatable: true }) : delivered
  }

  /** Concurrent lookups of one tool share a request. */
  #isReadOnly(tool: string): Promise<boolean> {
    const lookup =
      this.#lookups.get(tool) ?? isReadOnlyTool(this.#nodes, tool).finally(() => this.#lookups.delete(tool))
    this.#lookups.set(tool, lookup)
    return lookup
  }

  /**
   * The loop of attempts. The first posts the message. Once a node has sent an event id, later attempts resume the
   * stream from there instead. It fails when attempts have made no progress for `deliveryTimeoutMs`.
   */
  async #deliver(parcel: OutgoingMessage): Promise<Delivered> {
    const backoff = this.backoff()
    let resumeFrom: string | null = null
    let failingSince: number | null = null
    let isAnswered = false
    const isOver = (): boolean => this.#options.stop.aborted || !parcel.isWanted()
    if (isOver()) return { kind: 'given-up' }
    for (;;) {
      const from: string | null = resumeFrom
      let isPutOff = false
      const triedAt = performance.now()
      const exchange = this.#nodes.perform({
        ...(from === null ? posted(parcel) : resumed(parcel, from)),
        accepted: (headers) => {
          if (from !== null) failingSince = null
          parcel.accepted?.(headers)
        },
        message: (text) => {
          const line = readNodeLine(outlineOf(text))
          if (isAnswered || line.kind === 'rubbish') return
          isPutOff = this.#mayBeServedSoon(line)
          if (isPutOff) return
          backoff.reset()
          isAnswered = line.kind === 'answer'
          parcel.hear(text, line)
        },
      })
      parcel.tries?.(exchange)
      const answer = await exchange.ended
      if (isAnswered) return { kind: 'delivered' }
      if (isOver()) return { kind: 'given-up' }
      if (isPutOff) {
        resumeFrom = null
        await pause(putOffMs, { signal: this.#options.stop })
        if (isOver()) return { kind: 'given-up' }
        continue
      }
      resumeFrom = answer.lastEventId ?? from
      // An event id proves that a node has the message. Without one, the responder could be any web server.
      if (answer.lastEventId !== null) failingSince = null
      const decision = this.#decide(answer, { parcel, resumeFrom })
      // The next message, or the repeat of this one, should not wait for the same node.
      if (decision.kind === 'failed' && answer.end.kind === 'broken') this.turn(answer)
      if (decision.kind !== 'again') return decision
      if (decision.turns) this.turn(answer)
      failingSince ??= wasHeldBack(answer.end) ? triedAt : performance.now()
      const { afterMs = 0 } = decision
      if (performance.now() + afterMs - failingSince > this.#options.deliveryTimeoutMs)
        return { kind: 'failed', error: decision.error }
      if (afterMs > 0) await pause(afterMs, { signal: this.#options.stop })
      // The messages that were freed from a late node go to the next one at once, which keeps their order.
      const isFreed = answer.end.kind === 'not-sent' && answer.end.reason === 'late'
      if (!isFreed) await this.wait(answer, backoff)
      if (isOver()) return { kind: 'given-up' }
    }
  }

  /**
   * Whether to wait and send the call again, although the node says that its server is unavailable. The server may run
   * on the late node that the bridge has just left, which may only be pausing. The refusal means that nothing ran, so
   * repeating the call is safe.
   */
  #mayBeServedSoon(line: NodeLine): boolean {
    if (line.kind !== 'answer' || line.error === null || !this.#nodes.mayLateNodeReturn) return false
    const { error } = line
    return (
      jsonScalarAt(error, 'data', 'code') === 'server-unavailable' && jsonScalarAt(error, 'data', 'retry') === 'after'
    )
  }

  /** Switches away from the node of this attempt, if there is another. */
  turn({ node, end }: NodeAnswer): void {
    const next = this.#nodes.turn(node)
    if (next === undefined) return
    const why = end.kind === 'refused' ? `HTTP status ${end.status}` : 'reason' in end ? end.reason : 'it ended'
    const name = this.#nodes.names[node] ?? ''
    // A healthy node also cuts a stream, when the stream's credential ends.
    const what = end.kind === 'broken' ? `the connection to ${name} broke` : `${name} is unavailable`
    this.#options.say(`${what} (${why}); switching to ${next}`)
  }

  async wait({ end, retryMs }: NodeAnswer, backoff: Backoff): Promise<void> {
    const asked = end.kind === 'done' && retryMs !== null ? Math.min(retryMs, askedPauseMaxMs) : 0
    await pause(Math.max(asked, backoff.next()), { signal: this.#options.stop })
  }

  backoff(): Backoff {
    return new Backoff({ minMs: retryMinMs, maxMs: retryMaxMs }, this.#options.random)
  }

  #decide(
    { end, node }: NodeAnswer,
    { parcel, resumeFrom }: { parcel: OutgoingMessage; resumeFrom: string | null },
  ): Decision {
    const mayBeRepeated = resumeFrom !== null || parcel.isRepeatable
    const url = this.#nodes.names[node] as string
    switch (end.kind) {
      case 'done':
        if (!parcel.isRequest) return { kind: 'delivered' }
        if (resumeFrom === null)
          return this.#unfinished(`no result received (${isItOne})`, { mayBeRepeated, turns: true })
        return this.#unfinished('the node ended its response without a result', { mayBeRepeated, turns: false })
      // A retry would fail in the same way.
      case 'too-large':
        return { kind: 'failed', error: unknown(end.reason), isFinal: true }
      case 'broken':
        return this.#unfinished(`the connection broke (${end.reason})`, { mayBeRepeated, turns: true })
      case 'not-sent':
        if (resumeFrom !== null) return this.#unfinished(this.#nothingAnswers(), { mayBeRepeated, turns: true })
        // The search for a node that is not late goes on by itself.
        if (wasHeldBack(end))
          return { kind: 'again', error: unavailable(`${this.#nodes.names[node]} ${notAccepting}`), turns: false }
        return {
          kind: 'again',
          error: unavailable(this.#nothingAnswers() + hintFor(end.reason, url, this.#nodes.caOf(node))),
          turns: true,
        }
      case 'refused':
        return this.#decideOnRefusal(end, url, { mayBeRepeated, isResumption: resumeFrom !== null, parcel })
    }
  }

  #decideOnRefusal(
    { status, body, retryAfterMs }: Extract<ExchangeEnd, { kind: 'refused' }>,
    url: string,
    at: { readonly mayBeRepeated: boolean; readonly isResumption: boolean; readonly parcel: OutgoingMessage },
  ): Decision {
    const theirs = errorIn(body)
    const ofProxy = proxyAdviceForStatus(url, process.env, status)
    // A node sends these only if it has not started the request.
    if (status === 503 || status === 429) {
      const error = theirs ?? unavailable(`the node returned HTTP status ${status}${ofProxy}`)
      if (at.isResumption) return { kind: 'again', error: unknown('no node can resume the call'), turns: true }
      const afterMs = askedWaitMs(theirs, retryAfterMs)
      // A rate limit holds on every node. Any other refusal is that node's own, so another may serve at once.
      if (jsonScalarAt(error, 'data', 'code') === 'rate-limited') return { kind: 'again', error, turns: false, afterMs }
      return { kind: 'again', error, turns: true, afterMs: this.#nodes.names.length === 1 ? afterMs : 0 }
    }
    // The error concerns the resumption, and says nothing about what the original request did.
    if (at.isResumption && status < 500) return { kind: 'failed', error: unknown('the call can no longer be resumed') }
    if (status === 404 && at.parcel.headers[sessionHeader] !== undefined) return { kind: 'session-lost' }
    // After a saved credential that could not be replaced, the exchange has read no body.
    if (status === 401 && body === '') return { kind: 'failed', error: credentialEnded(), isFinal: true }
    if (theirs !== undefined && !at.isResumption) return { kind: 'failed', error: theirs, isFinal: true }
    if (status < 500) return { kind: 'failed', error: unavailable(`HTTP status ${status}${ofProxy || `: ${isItOne}`}`) }
    return this.#unfinished(`the node returned HTTP status ${status}${ofProxy}`, {
      mayBeRepeated: at.mayBeRepeated,
      turns: true,
    })
  }

  #unfinished(clause: string, { mayBeRepeated, turns }: { mayBeRepeated: boolean; turns: boolean }): Decision {
    return mayBeRepeated ? { kind: 'again', error: unknown(clause), turns } : { kind: 'failed', error: unknown(clause) }
  }

  #nothingAnswers(): string {
    return `cannot connect to ${this.#nodes.names.join(', ')}`
  }
}

export const sessionHeader = 'mcp-session-id'

/** The message has waited in the bridge for a connection that its node reads. */
function wasHeldBack(end: ExchangeEnd): boolean {
  return end.kind === 'not-sent' && (end.reason === 'timed out' || end.reason === 'late')
}

function posted({ text, headers, isRequest, isRepeatable, tool }: OutgoingMessage) {
  return {
    method: 'POST' as const,
    body: bodyOf(text),
    headers: {
      ...headers,
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
    },
    needsAcceptedConnection: !isRepeatable || tool !== undefined,
    limitMs: isRequest ? 0 : tellLimitMs,
  }
}

function resumed({ headers }: OutgoingMessage, lastEventId: string) {
  return { method: 'GET' as const, body: null, headers: listening(headers, lastEventId), limitMs: 0 }
}

/** The headers of a GET. A null event id requests only new events. */
export function listening(
  headers: Readonly<Record<string, string>>,
  lastEventId: string | null,
): Readonly<Record<string, string>> {
  const resumption = lastEventId === null ? {} : { 'last-event-id': lastEventId }
  return { ...headers, accept: 'text/event-stream', ...resumption }
}

/** The error of a node is more exact than the header, which a proxy may also send. */
function askedWaitMs(error: JsonText | undefined, headerMs = 0): number {
  const exact = error && jsonScalarAt(error, 'data', 'retryAfterMs')
  return typeof exact === 'number' ? exact : headerMs
}

function hintFor(reason: string, url: string, ca: string | undefined): string {
  // Advice about a proxy may follow the code.
  const [code = ''] = reason.split('; ', 1)
  const hint = tlsHint({ code }, { ca, trustHint: ca && newCaHint }) ?? localNetworkHint(code)
  return (hint === undefined ? '' : `; ${hint}`) + proxyAdvice(url, process.env, { code })
}

function unavailable(clause: string): JsonText {
  const data = { code: 'server-unavailable', retry: 'after' }
  return toJsonText({ code: rpcCodes.unavailable, message: clause, data })
}

function credentialEnded(): JsonText {
  const message = `the cluster refuses your key or sign-in; ${loginAdvice}`
  return toJsonText({ code: rpcCodes.refusedRequest, message, data: { code: 'unauthenticated', retry: 'never' } })
}

function unknown(clause: string): JsonText {
  const data = { code: 'outcome-unknown', retry: 'outcome-unknown' }
  return toJsonText({ code: rpcCodes.outcomeUnknown, message: `${clause}; the request may have been executed`, data })
}
