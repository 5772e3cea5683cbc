/** Applies the `roles` and `allowSelf` of an approval step, however the decision arrives. */
import {
  approversText,
  differInSubjectClaim,
  isApproverFor,
  uncertainRequesterReason,
} from '../../../model/identity/approvers.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import type { RunSpec } from '../state/records.ts'
import type { WaitingApproval } from '../views/waiting-approvals.ts'

/**
 * Why the step refuses this principal's approval, or null. Without `roles`, the rights of `run approve` decide, and the
 * caller checks those. Without authentication, anybody may approve.
 */
export function whyNotApprover(
  { roles = [], allowSelf = true }: WaitingApproval,
  { context: { principal: requester } }: RunSpec,
  principal: Principal | null,
): string | null {
  if (principal === null) return null
  if (!isApproverFor(roles, principal, true)) return `it needs ${approversText(roles)}`
  if (allowSelf || requester === null) return null
  if (requester.id === principal.id) return 'the run acts as that principal, and the step needs a second person'
  const areUsers = [requester, principal].every(({ id }) => id.startsWith('jwt:'))
  return areUsers && differInSubjectClaim(requester.issuer ?? '', principal.issuer ?? '')
    ? uncertainRequesterReason
    : null
}
