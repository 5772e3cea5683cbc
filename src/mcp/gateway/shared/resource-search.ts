import type { CallEvent, Caller, Flow, Outcome } from '../../calls/call.ts'
import { cancellationOf } from '../../calls/cancellation.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { deferred } from '../../../std/deferred.ts'
import { jsonMember, sliceJson } from '../../../std/json-text.ts'
import type { JsonText } from '../../../std/json-text.ts'
import { LightSignal } from '../../../std/signal.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { rpcCodes } from '../../protocol/json-rpc.ts'
import type { GatewayLimits } from './limits.ts'

/**
 * A request about a resource that no list names: the servers that may have it are asked one after the other, each by a call
 * of its own, and one that takes long does not keep the next from being asked. The first that does anything for it but refuse
 * has it: the others are given up, and the request is that one call from then on. Before that the client is told nothing, no
 * event id either, so it knows of one call alone.
 */
export type ResourceSearch = {
  /** In the order in which they are asked. */
  readonly candidates: readonly Candidate[]
  /** When all of them say that there is no such resource. */
  readonly notFound: JsonText
  readonly caller: Caller
  readonly clock: Pick<Clock, 'after'>
  readonly limits: Pick<GatewayLimits, 'searchNextMs' | 'searchMs'>
}

export type Candidate = {
  /** Begins its call. `has` may be told before there is an outcome: the server has the resource, whatever follows. */
  ask(caller: Caller, has: () => void): Promise<Outcome>
  /** The request is its call now. Told to one at most, before the caller is told anything of it. */
  found(): void
}

export function searchResource(search: ResourceSearch): Promise<Outcome> {
  return new Searching(search).outcome
}

type Asked = {
  readonly candidate: Candidate
  readonly cancelled: LightSignal
  readonly left: LightSignal
  /** Where its call is. */
  node: NodeId | null
  /** Log messages, which a server may also write before it refuses. */
  held: { readonly event: CallEvent; readonly flow: Flow }[]
  heldLength: number
}

class Searching {
  readonly #search: ResourceSearch
  readonly #end = deferred<Outcome>()
  readonly #deadline: Timer
  /** Those whose answer counts and is not there yet. */
  readonly #open = new Set<Asked>()
  #count = 0
  #next: Timer | null = null
  #found: Asked | null = null
  /** The first refusal that may have another reason than that there is no such resource. */
  #doubtful: { readonly asked: Asked; readonly outcome: Outcome } | null = null

  constructor(search: ResourceSearch) {
    const { caller, clock, limits } = search
    this.#search = search
    this.#deadline = clock.after(limits.searchMs, () => this.#giveUp(tooLate))
    caller.cancelled.addEventListener('abort', this.#onCancelled)
    caller.left?.addEventListener('abort', this.#onLeft)
    if (caller.cancelled.aborted) this.#onCancelled()
    else if (caller.left?.aborted === true) this.#onLeft()
    else this.#askNext()
  }

  get outcome(): Promise<Outcome> {
    return this.#end.promise
  }

  #askNext(): void {
    const { candidates, notFound, caller, clock, limits } = this.#search
    this.#next?.cancel()
    const candidate = candidates[this.#count]
    if (candidate === undefined) {
      if (this.#open.size === 0) this.#giveUp({ kind: 'error', error: notFound })
      return
    }
    this.#count += 1
    this.#next = clock.after(limits.searchNextMs, () => this.#askNext())
    const [cancelled, left] = [new LightSignal(), new LightSignal()]
    const asked: Asked = { candidate, cancelled, left, node: null, held: [], heldLength: 0 }
    this.#open.add(asked)
    const own: Caller = {
      onEvent: (event, flow) => this.#onEvent(asked, event, flow),
      routed: (node) => {
        asked.node = node
        if (this.#found === asked) caller.routed?.(node)
      },
      cancelled,
      left,
    }
    const has = (): void => {
      if (this.#found === null && this.#open.has(asked)) this.#choose(asked)
    }
    candidate.ask(own, has).then(
      (outcome) => this.#answered(asked, outcome),
      (error: unknown) => {
        this.#stopAsking()
        this.#end.reject(error)
      },
    )
  }

  #onEvent(asked: Asked, event: CallEvent, flow: Flow): void {
    if (this.#found === asked) return this.#search.caller.onEvent(event, flow)
    if (!this.#open.has(asked)) return
    asked.held.push({ event, flow })
    asked.heldLength += event.message.length
    if (!isLogMessage(event.message) || asked.heldLength > heldLengthMax) this.#choose(asked)
  }

  #answered(asked: Asked, outcome: Outcome): void {
    if (!this.#open.delete(asked)) return
    const refusal = this.#found === asked ? null : refusalOf(outcome)
    if (refusal === null) return this.#settle(asked, outcome)
    if (refusal === 'doubtful') this.#doubtful ??= { asked, outcome }
    this.#askNext()
  }

  #choose(asked: Asked): void {
    const { caller } = this.#search
    this.#found = asked
    this.#stopAsking()
    asked.candidate.found()
    if (asked.node !== null) caller.routed?.(asked.node)
    for (const { event, flow } of asked.held) caller.onEvent(event, flow)
    asked.held = []
  }

  #settle(asked: Asked, outcome: Outcome): void {
    if (this.#found === null) this.#choose(asked)
    this.#close(outcome)
  }

  /** Nobody says that it has it. */
  #giveUp(otherwise: Outcome): void {
    if (this.#doubtful === null) this.#close(otherwise)
    else this.#settle(this.#doubtful.asked, this.#doubtful.outcome)
  }

  #close(outcome: Outcome): void {
    const { caller } = this.#search
    this.#stopAsking()
    caller.cancelled.removeEventListener('abort', this.#onCancelled)
    caller.left?.removeEventListener('abort', this.#onLeft)
    this.#end.resolve(outcome)
  }

  /** Gives up all but the one that has it. */
  #stopAsking(said: JsonText | null = null): void {
    this.#next?.cancel()
    this.#deadline.cancel()
    for (const asked of this.#open) {
      if (asked === this.#found) continue
      this.#open.delete(asked)
      asked.cancelled.abort(said)
    }
  }

  readonly #onCancelled = (): void => {
    const said = cancellationOf(this.#search.caller.cancelled)
    if (this.#found !== null) return this.#found.cancelled.abort(said)
    this.#stopAsking(said)
    this.#close({ kind: 'cancelled' })
  }

  /** Who was given no event id can not come back, and what was asked so far has only been read. */
  readonly #onLeft = (): void => {
    if (this.#found === null) this.#close({ kind: 'left' })
    else this.#found.left.abort()
  }
}

/** Characters of log messages; a server that writes more works on the request. */
const heldLengthMax = 65_536

const tooLate: Outcome = {
  kind: 'unknown',
  error: new OperatingError('outcome-unknown', 'timed out looking for a server that has the resource'),
}

/**
 * Null: none. Servers say in many ways that they have no such resource: SDKs with -32002, -32602, -32603 or 0, some servers
 * with contents that are empty. So after every error the next one is asked.
 */
export function refusalOf(outcome: Outcome): 'surely-not' | 'doubtful' | null {
  if (outcome.kind === 'not-sent' || outcome.kind === 'rejected' || outcome.kind === 'unknown') return 'doubtful'
  if (outcome.kind === 'result') return /^\[\s*\]$/.test(memberOf(outcome.result, 'contents')) ? 'doubtful' : null
  if (outcome.kind !== 'error') return null
  const code = Number(memberOf(outcome.error, 'code'))
  // It has the resource, for who goes there first.
  if (code === rpcCodes.urlElicitationRequired) return null
  return notFoundCodes.has(code) ? 'surely-not' : 'doubtful'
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
