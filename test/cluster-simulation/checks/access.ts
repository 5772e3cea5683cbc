/** No request passes a role, a revocation, a removal, a denial or an approver. */
import type { History } from '../history.ts'
import { isExempt } from './exemptions.ts'
import { policiesUntil } from './policies.ts'

export function forbiddenRequests(history: History): string[] {
  return history.forbidden
    .filter(({ word, status }) => history.storedAt.has(word) || (status > 0 && status < 400))
    .filter((request) => request.since === undefined || !isExempt(history, 'oldRules', request))
    .map(({ what }) => `${what} has passed`)
}

/** One of the policies that its server had between a write's call and its effect must allow the write. */
export function writesPastPolicies(history: History): string[] {
  const { calls, storedAt, approvedAt } = history
  return calls.flatMap(({ client, isRisky, word, began, via }) => {
    const at = storedAt.get(word)
    if (!isRisky || at === undefined) return []
    const periods = policiesUntil(history, client.server, at)
    const allowing = periods.findLast(
      ({ policy }) => policy === 'none' || (policy === 'approval' && approvedAt.get(word) <= at),
    )
    if (allowing !== undefined) {
      const reload = allowing.replacedBy
      if (reload === undefined || reload.from >= began) return []
      if (isExempt(history, 'oldRules', { via, began, since: reload.to, reload })) return []
    }
    const isDenied = periods.at(-1).policy === 'deny'
    return `${String(word)} was written ${isDenied ? 'although a policy denies it' : 'without an approval'}`
  })
}

/** Of those who race for an invitation, one gets a key and the others hear that it is used. */
export function reusedInvitations({ invitations }: History): string[] {
  return invitations
    .filter(({ winners, isUsed }) => winners !== Number(isUsed))
    .map(({ name, winners }) => `${winners} people got a key for the link of ${name}`)
}
