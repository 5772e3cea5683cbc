import { OperatingError } from '../model/operating-error.ts'
import type { ConfigurationChange } from '../cluster/raft/configuration.ts'
import type { RefusalReason } from '../cluster/raft/messages.ts'

/**
 * Converts a consensus refusal to an operating error. Every code except `outcome-unknown` means that nothing was
 * appended to a log. `change` is the kind of membership change, if the proposal was one.
 */
export function refusal(
  { title, change }: { readonly title: string; readonly change: ConfigurationChange['kind'] | null },
  why: RefusalReason,
): OperatingError {
  switch (why) {
    case 'no-leader':
      return new OperatingError('no-leader', `${title}: no leader is known; an election may be under way`, retrySoon)
    case 'not-leader':
      return new OperatingError('no-leader', `${title}: the leader has just changed`, retrySoon)
    case 'transferring':
      return new OperatingError('no-leader', `${title}: leadership is being handed over`, retryShortly)
    case 'overloaded':
      return new OperatingError('overloaded', `${title}: too many log entries are pending; retry shortly`, retrySoon)
    case 'disk-full':
      return new OperatingError(
        'disk-full',
        `${title}: free disk space is below consensus.reserveBytes on the leader or on a majority of voters; free some space`,
        retryLater,
      )
    case 'too-large':
      return new OperatingError('too-large', `${title}: the request exceeds the maximum log entry size`)
    case 'change-under-way':
      return new OperatingError(
        'change-under-way',
        `${title}: another membership change is in progress, the leader was just elected, or too few voters are healthy; retry shortly`,
        retrySoon,
      )
    case 'change-refused':
      return new OperatingError(
        'change-refused',
        `${title}: ${change === null ? 'the leader rejected the change' : rejectionReasons[change]}`,
      )
    case 'overwritten':
      return new OperatingError('outcome-unknown', `${title}: the leader changed before the write was committed`)
  }
}

/** Why a leader rejects each kind of membership change. */
const rejectionReasons: Readonly<Record<ConfigurationChange['kind'], string>> = {
  'add-learner': 'the node is already a voter or learner',
  record: 'the node has a record already, or has not caught up with the log',
  promote: 'the node is not a learner, or has not caught up with the log',
  demote: 'the node is not a voter, or is the only one',
  remove: 'the node is not a member, or is the only voter',
}
const retrySoon = { retry: 'after', retryAfterMs: 1000 } as const
const retryLater = { retry: 'after', retryAfterMs: 5000 } as const
const retryShortly = { retry: 'after', retryAfterMs: 100 } as const
