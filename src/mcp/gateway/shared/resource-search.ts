import { isLostStateRefusal } from '../../calls/verdict.ts'
import type { CallEvent, Caller, Flow, Outcome } from '../../calls/call.ts'
import { cancellationOf } from '../../calls/cancellation.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { jsonMember, sliceJson } from '../../../std/json/json-text.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { rpcCodes } from '../../protocol/json-rpc.ts'
import type { GatewayLimits } from './limits.ts'
import { resultOutline } from '../../protocol/results.ts'

/**
 * Finds the server of an unlisted resource. Candidates are called one after another, and a slow one does not delay the
 * next. The first that does anything other than refuse wins. The other calls are cancelled, and the request continues
 * as the winner's call. Until then the client receives nothing, not even an event id, so it only ever sees one call.
 */
export type ResourceSearch = {
  /** In search order. */
  readonly candidates: readonly Candidate[]
  /** The error if every server reports that the resource does not exist. */
  readonly notFound: JsonText
  readonly caller: Caller
  readonly clock: Pick<Clock, 'after'>
  readonly limits: Pick<GatewayLimits, 'searchNextMs' | 'searchMs'>
}

export type Candidate = {
  /**
   * Starts the call. It may invoke `has` before its outcome, to declare that the server has the resource. `isCharged`
   * says that an earlier call of this search has counted against the caller's rate limit.
   */
  ask(caller: Caller, search: { readonly has: () => void; readonly isCharged: boolean }): Promise<Outcome>
  /** Called for at most one candidate, the winner, before the caller receives any of its events. */
  found(): void
}

export function searchResource(search: ResourceSearch): Promise<Outcome> {
  return new SearchRun(search).outcome
}

type Probe = {
  readonly candidate: Candidate
  readonly cancelled: AbortController
  readonly left: AbortController
  /** The node that executes the call. */
  node: NodeId | null
  /** Buffered log messages. They do not decide the search, because a server may log before it refuses. */
  held: { readonly event: CallEvent; readonly flow: Flow }[]
  heldLength: number
}

class SearchRun {
  readonly #search: ResourceSearch
  readonly #end = Promise.withResolvers<Outcome>()
  readonly #deadline: Timer
  /** The calls that are still pending and relevant. */
  readonly #open = new Set<Probe>()
  #count = 0
  #next: Timer | null = null
  /** The call that counts against the caller's rate limit. */
  #charged: Probe | null = null
  #found: Probe | null = null
  /** The first refusal that may have had a cause other than a missing resource. */
  #doubtful: { readonly probe: Probe; readonly outcome: Outcome } | null = null

  constructor(search: ResourceSearch) {
    const { caller, clock, limits } = search
    this.#search = search
    this.#deadline = clock.after(limits.searchMs, () => this.#giveUp(tooLate))
    caller.cancelled.addEventListener('abort', this.#onCancelled)
    caller.left?.addEventListener('abort', this.#onLeft)
    if (caller.cancelled.aborted) this.#onCancelled()
    else if (caller.left?.aborted === true) this.#onLeft()
    else this.#probeNext()
  }

  get outcome(): Promise<Outcome> {
    return this.#end.promise
  }

  #probeNext(): void {
    const { candidates, notFound, caller, clock, limits } = this.#search
    this.#next?.cancel()
    const candidate = candidates[this.#count]
    if (candidate === undefined) {
      if (this.#open.size === 0) this.#giveUp({ kind: 'error', error: notFound })
      return
    }
    this.#count += 1
    this.#next = clock.after(limits.searchNextMs, () => this.#probeNext())
    const cancelled = new AbortController()
    const left = new AbortController()
    const probe: Probe = { candidate, cancelled, left, node: null, held: [], heldLength: 0 }
    this.#open.add(probe)
    const own: Caller = {
      onEvent: (event, flow) => this.#onEvent(probe, event, flow),
      routed: (node) => {
        probe.node = node
        if (this.#found === probe) caller.routed?.(node)
      },
      cancelled: cancelled.signal,
      left: left.signal,
      isProbe: true,
    }
    const has = (): void => {
      if (this.#found === null && this.#open.has(probe)) this.#choose(probe)
    }
    this.#charged ??= probe
    candidate.ask(own, { has, isCharged: this.#charged !== probe }).then(
      (outcome) => this.#answered(probe, outcome),
      (error: unknown) => {
        this.#stopProbing()
        this.#end.reject(error)
      },
    )
  }

  #onEvent(probe: Probe, event: CallEvent, flow: Flow): void {
    if (this.#found === probe) return this.#search.caller.onEvent(event, flow)
    if (!this.#open.has(probe)) return
    probe.held.push({ event, flow })
    probe.heldLength += event.message.length
    if (!isLogMessage(event.message) || probe.heldLength > heldLengthMax) this.#choose(probe)
  }

  #answered(probe: Probe, outcome: Outcome): void {
    if (!this.#open.delete(probe)) return
    const refusal = this.#found === probe ? null : refusalOf(outcome)
    // A client hears of its lost state only once, so another server's result must not hide that.
    if (refusal === null || isCallerRefused(outcome) || isLostStateRefusal(outcome)) return this.#settle(probe, outcome)
    // A server's rate limit refunds the caller's permit.
    if (probe === this.#charged && outcome.kind === 'rejected' && outcome.error.code === 'rate-limited')
      this.#charged = null
    if (refusal === 'doubtful') this.#doubtful ??= { probe, outcome }
    this.#probeNext()
  }

  #choose(probe: Probe): void {
    const { caller } = this.#search
    this.#found = probe
    this.#stopProbing()
    probe.candidate.found()
    if (probe.node !== null) caller.routed?.(probe.node)
    for (const { event, flow } of probe.held) caller.onEvent(event, flow)
    probe.held = []
  }

  #settle(probe: Probe, outcome: Outcome): void {
    if (this.#found === null) this.#choose(probe)
    this.#close(outcome)
  }

  /** Ends the search without a winner. */
  #giveUp(otherwise: Outcome): void {
    if (this.#doubtful === null) this.#close(otherwise)
    else this.#settle(this.#doubtful.probe, this.#doubtful.outcome)
  }

  #close(outcome: Outcome): void {
    const { caller } = this.#search
    this.#stopProbing()
    caller.cancelled.removeEventListener('abort', this.#onCancelled)
    caller.left?.removeEventListener('abort', this.#onLeft)
    this.#end.resolve(outcome)
  }

  /** Cancels all calls except the winner's. */
  #stopProbing(cancellation: JsonText | null = null): void {
    this.#next?.cancel()
    this.#deadline.cancel()
    for (const probe of this.#open) {
      if (probe === this.#found) continue
      this.#open.delete(probe)
      probe.cancelled.abort(cancellation)
    }
  }

  readonly #onCancelled = (): void => {
    const cancellation = cancellationOf(this.#search.caller.cancelled)
    if (this.#found !== null) return this.#found.cancelled.abort(cancellation)
    this.#stopProbing(cancellation)
    this.#close({ kind: 'cancelled' })
  }

  /** Before there is a winner, the client has no event id to resume from. The calls only read, so they can end. */
  readonly #onLeft = (): void => {
    if (this.#found === null) this.#close({ kind: 'left' })
    else this.#found.left.abort()
  }
}

/** Maximum characters of buffered log messages. A server that logs more is assumed to be serving the request. */
const heldLengthMax = 65_536

const tooLate: Outcome = {
  kind: 'unknown',
  error: new OperatingError('outcome-unknown', 'timed out looking for a server that has the resource'),
}

/**
 * Classifies a refusal, or returns null if the outcome is not one. Servers report a missing resource in many ways: SDKs
 * use -32002, -32602, -32603 or 0, and some servers return empty contents. The search therefore continues after any
 * error.
 */
export function refusalOf(outcome: Outcome): 'surely-not' | 'doubtful' | null {
  if (outcome.kind === 'not-sent' || outcome.kind === 'rejected' || outcome.kind === 'unknown') return 'doubtful'
  if (outcome.kind === 'result')
    return /^\[\s*\]$/.test(memberOf(resultOutline(outcome), 'contents')) ? 'doubtful' : null
  if (outcome.kind !== 'error') return null
  const code = Number(memberOf(outcome.error, 'code'))
  // The server has the resource, but the user must visit a URL first.
  if (code === rpcCodes.urlElicitationRequired) return null
  return notFoundCodes.has(code) ? 'surely-not' : 'doubtful'
}

/** Roles allow a URI on all servers or on none, so asking another server would only repeat the denial. */
function isCallerRefused(outcome: Outcome): boolean {
  if (outcome.kind !== 'rejected') return false
  const { code, details } = outcome.error
  return (
    code === 'denied' || code === 'unauthenticated' || (code === 'rate-limited' && details?.['scope'] === 'principal')
  )
}

const notFoundCodes: ReadonlySet<number> = new Set([
  rpcCodes.resourceNotFound,
  rpcCodes.invalidParams,
  rpcCodes.methodNotFound,
])

function isLogMessage(message: JsonText): boolean {
  const method = memberOf(message, 'method')
  return method !== '' && JSON.parse(method) === 'notifications/message'
}

/** Its text; empty where there is none. */
function memberOf(text: JsonText, name: string): string {
  const range = jsonMember(text, name)
  return range === undefined ? '' : sliceJson(text, range)
}
