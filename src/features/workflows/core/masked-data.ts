/**
 * An API's result can have a value masked that is no secret, such as an id from the server's URL. A run that has read
 * such a result must not store the marker anywhere as if it were the data. Cleaning up goes on regardless.
 */
import { ValueError } from '../../../expressions/budget.ts'
import { redacted } from '../../../model/secrets.ts'
import { stringifyExact } from '../../../std/exact-json.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'
import type { Payload, Task } from '../state/records.ts'
import type { Draft, TaskRef } from './draft.ts'

/** An expression may have encoded the marker, or changed its case. */
const markers = new KnownSecrets([redacted, redacted.toUpperCase()])

/** Throws ValueError. `what` is the subject of the message. */
export function refuseMaskedValue(draft: Draft, what: string, value: unknown): void {
  if (draft.maskedBy.size === 0) return
  if (markers.find(stringifyExact(value)).length === 0) return
  const servers = [...draft.maskedBy].join(' or ')
  throw new ValueError(
    `${what} would contain ${redacted} in place of a value from the url or headers of server ${servers}; if that value is no secret, list it in the server's api.public and start a new run`,
  )
}

/** Throws ValueError if the task would pass the marker to a write or a child run. */
export function refuseMaskedRequest(draft: Draft, { action }: TaskRef, input: Payload): void {
  if (draft.maskedBy.size === 0 || draft.progress.phase !== 'steps') return
  if (action.kind !== 'tool') return refuseMaskedValue(draft, "the child run's inputs", draft.read(input))
  const isRead = action.model !== undefined || draft.ports.isReadOnly?.(action.tool) === true
  if (!isRead) refuseMaskedValue(draft, 'the call was not sent, because its arguments', draft.read(input))
}

/** A child's outputs may hold what was masked in any of its results. */
export function maskingOfChild(draft: Draft, child: string): Partial<Task> {
  for (const { maskedBy } of draft.ports.memory.tasksOfChild(child).values())
    if (maskedBy !== undefined) return { maskedBy }
  return {}
}
