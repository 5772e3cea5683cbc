/** What a call does when the node that it is pinned to cannot take it. */
import { callerKeys } from '../../model/caller.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Clock } from '../../std/clock.ts'
import { pause } from '../../std/pause.ts'
import type { Signal } from '../../std/signal.ts'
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

/**
 * A brief loss of the link moves no pin, so the call waits. Returns the call's outcome, or null if routing may proceed.
 */
export async function awaitPinnedNode(
  { view, clock, linkWaitMs }: PinOptions,
  server: ServerName,
  currentAffinity: () => CallAffinity | null,
  cancelled: Signal,
): Promise<Outcome | null> {
  const { pin, keepsState } = currentAffinity() ?? {}
  if (pin === undefined) return null
  const begunAt = clock.monotonic()
  let liveness = view.awayOf(server, pin)
  while (liveness !== null && clock.monotonic() - begunAt < (liveness === 'alive' ? awayWaitMs : linkWaitMs(pin))) {
    await pause(pollMs, { clock })
    if (cancelled.aborted) return { kind: 'cancelled' }
    liveness = currentAffinity()?.pin === pin ? view.awayOf(server, pin) : null
  }
  return liveness === 'alive' && keepsState === true ? { kind: 'not-sent', error: pinAwayError(server, pin) } : null
}

export function pinAwayError(server: ServerName, pin: NodeId): OperatingError {
  const message = `node ${pin} holds this client's state for server ${server} but is unreachable from this node`
  return new OperatingError('server-unavailable', message, { retry: 'after', retryAfterMs: 1000 })
}

/**
 * A call whose node was chosen in advance makes one attempt. If the account's process does not start there, the replica
 * still counts as ready, so the pin would lead every later attempt back. It goes to the next replica instead, and so
 * reaches each in turn.
 */
export function passPinOn({ principals, view }: PinOptions, call: Call, node: NodeId, outcome: Outcome): void {
  if (outcome.kind !== 'rejected' || outcome.error.details?.['isOfAccount'] !== true) return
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
