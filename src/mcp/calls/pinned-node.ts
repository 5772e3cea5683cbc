/**
 * A call is pinned to the node that holds its session's or user's state. Sending it elsewhere would lose that state. So
 * if the link to that node breaks, the call waits briefly for a new link. This file has that wait, and the errors if it
 * fails.
 */
import { callerKeys } from '../../model/identity/caller.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { hasReason } from '../../model/failure-reason.ts'
import type { Clock } from '../../std/clock.ts'
import { pause } from '../../std/pause.ts'
import type { View } from '../routing/view.ts'
import { isOfTask, type AffinityPorts, type CallAffinity } from './affinity.ts'
import type { Call, Outcome } from './call.ts'

export type PinOptions = AffinityPorts & {
  readonly view: View
  /** How long to wait for a new link to a suspect node. It is asked again while a call waits. */
  readonly linkWaitMs: (node: NodeId) => number
  readonly clock: Pick<Clock, 'monotonic' | 'after'>
}

/**
 * How long a call waits for the link to its pinned node while gossip finds that node alive. A dead node is suspected
 * sooner.
 */
export const awayWaitMs = 2500
const pollMs = 50

export type PinWait = {
  /** When the call arrived, on the monotonic clock. */
  readonly startedAt: number
  readonly limitMs: number
  readonly signal: AbortSignal
  currentAffinity(): CallAffinity | null
}

/** `proceed`: the call may be routed. An error refuses it unsent. */
export type PinWaitEnd = 'proceed' | 'timed-out' | 'cancelled' | OperatingError

type Waiter = PinWait & { readonly begunAt: number; end(how: PinWaitEnd): void }

/**
 * A brief loss of the link moves no pin, so calls wait for a new link. The calls for one replica share a queue and a
 * timer, and so go on in their order of arrival.
 */
export class PinWaits {
  readonly #options: PinOptions
  readonly #queues = new Map<string, Set<Waiter>>()

  constructor(options: PinOptions) {
    this.#options = options
  }

  /** Also true if the node is back but earlier calls still wait, which a new call must not overtake. */
  mustWait(server: ServerName, pin: NodeId): boolean {
    if (this.#queues.size > 0 && this.#queues.has(queueKey(server, pin))) return true
    return this.#options.view.awayOf(server, pin) !== null
  }

  wait(server: ServerName, pin: NodeId, wait: PinWait): Promise<PinWaitEnd> {
    const { view, clock, linkWaitMs } = this.#options
    const key = queueKey(server, pin)
    const queue = this.#queues.get(key) ?? new Set()
    const isFirst = queue.size === 0
    if (isFirst && view.awayOf(server, pin) !== 'alive' && linkWaitMs(pin) <= 0) return Promise.resolve('proceed')
    return new Promise((end) => {
      this.#queues.set(key, queue.add({ ...wait, begunAt: clock.monotonic(), end }))
      if (isFirst) void this.#poll(server, pin, queue)
    })
  }

  async #poll(server: ServerName, pin: NodeId, queue: Set<Waiter>): Promise<void> {
    while (queue.size > 0) {
      await pause(pollMs, { clock: this.#options.clock })
      // A call that first waited on the silent link joins after later ones.
      for (const waiter of [...queue].toSorted((a, b) => a.startedAt - b.startedAt)) {
        const how = this.#endOf(server, pin, waiter)
        if (how === null) continue
        queue.delete(waiter)
        waiter.end(how)
      }
    }
    this.#queues.delete(queueKey(server, pin))
  }

  /** Null if the call has to go on waiting. */
  #endOf(server: ServerName, pin: NodeId, waiter: Waiter): PinWaitEnd | null {
    const { view, clock, linkWaitMs } = this.#options
    if (waiter.signal.aborted) return 'cancelled'
    const waitedMs = clock.monotonic() - waiter.begunAt
    if (waitedMs >= waiter.limitMs) return 'timed-out'
    const affinity = waiter.currentAffinity()
    const liveness = affinity?.pin === pin ? view.awayOf(server, pin) : null
    if (liveness === null) return 'proceed'
    if (waitedMs < (liveness === 'alive' ? awayWaitMs : linkWaitMs(pin))) return null
    return liveness === 'alive' && affinity?.keepsState === true ? pinAwayError(server, pin) : 'proceed'
  }
}

const queueKey = (server: ServerName, pin: NodeId): string => `${server}/${pin}`

export function pinAwayError(server: ServerName, pin: NodeId): OperatingError {
  const message = `node ${pin} holds this client's state for server ${server} but is unreachable from this node`
  return new OperatingError('server-unavailable', message, { retry: 'after', retryAfterMs: 1000 })
}

/**
 * Moves the user's pin to the next replica if the user's process failed to start on this node. A call whose node was
 * chosen in advance makes only one attempt, and the replica still counts as ready. So without this, every later call
 * would follow the pin to the same node and fail again.
 */
export function passPinOn({ principals, view }: PinOptions, call: Call, node: NodeId, outcome: Outcome): void {
  if (outcome.kind !== 'rejected' || !hasReason(outcome.error, 'account-did-not-start')) return
  const principal = callerKeys.affinity(call.context) ?? ''
  if (principals.pinOf(principal, call.server) !== node) return
  const others = view
    .replicasOf(call.server)
    .filter((each) => each.node !== node && view.accepts(each) && !view.avoids(call.server, each.node, undefined))
    .map((each) => each.node)
    .toSorted()
  const next = others.find((each) => each > node) ?? others[0]
  if (next !== undefined) principals.pin(principal, call.server, next)
}

/** The fate of a task on a lost node is unknown, even though the request about it was never sent. */
export function unroutedOutcome(call: Call, affinity: CallAffinity | null, error: OperatingError): Outcome {
  if (error.code === 'bad-request') return { kind: 'rejected', error }
  if (affinity?.session?.pin === undefined || !isOfTask(call)) return { kind: 'not-sent', error }
  const message = `node ${affinity.session.pin}, which ran the task of server ${call.server}, is gone; the task may have completed`
  return { kind: 'unknown', error: new OperatingError('outcome-unknown', message, { cause: error }) }
}
