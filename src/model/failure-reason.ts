/**
 * Why an attempt of a call has failed, as far as that decides what happens next. An error travels between nodes and to
 * clients as a code with untyped `details`. This file is the one place that writes a reason into those details, and
 * reads it back.
 */
import type { OperatingError } from './operating-error.ts'

const encodings = {
  /** The server's process was replaced, and the caller's state is gone. */
  'state-lost': ['stateLost', true],
  /** With `state-lost`: what is gone is the session of a URL, which may or may not have held anything. */
  'session-lost': ['sessionLost', true],
  /** The call has used up its time in a queue. */
  'queue-timeout': ['limit', 'queue-wait'],
  'queue-full': ['limit', 'queue'],
  /** The call asked the node to refuse it instead of queueing it. */
  'no-slot': ['limit', 'slots'],
  /** The node has no capacity for another process. */
  'no-capacity': ['limit', 'processes'],
  /** A personal server did not start with this caller's credentials. The replica still counts as ready. */
  'account-did-not-start': ['isOfAccount', true],
  'replica-starting': ['isStarting', true],
} as const

export type DetailedReason = keyof typeof encodings

/** The `details` of an error with this reason. */
export function detailsFor(reason: DetailedReason): Record<string, string | boolean> {
  const [key, value] = encodings[reason]
  return { [key]: value }
}

export function hasReason({ details }: OperatingError, reason: DetailedReason): boolean {
  const [key, value] = encodings[reason]
  return details?.[key] === value
}

/** Why a node has certainly not run a call. `replica-gone`: the replica has left the node, or is about to. */
export type RefusalReason =
  | Exclude<DetailedReason, 'state-lost' | 'session-lost'>
  | 'credential-required'
  | 'server-failed'
  | 'replica-gone'
  | 'other'

export function refusalReasonOf(error: OperatingError): RefusalReason {
  const { code } = error
  if (hasReason(error, 'queue-timeout')) return 'queue-timeout'
  if (code === 'credential-required' || code === 'server-failed') return code
  if (code === 'not-here' || code === 'draining') return 'replica-gone'
  return detailedRefusals.find((reason) => hasReason(error, reason)) ?? 'other'
}

const detailedRefusals = ['no-slot', 'no-capacity', 'queue-full', 'account-did-not-start', 'replica-starting'] as const
