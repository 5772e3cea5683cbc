/** No request passes a role, a revocation, a removal, a denial or an approver. */
import type { History } from '../history.ts'
import { hadCaughtUp } from './contact.ts'
import { isExempt } from './exemptions.ts'
import { policiesUntil } from './policies.ts'

export function forbiddenRequests(history: History): string[] {
  return history.forbidden
    .filter(({ word, status }) => history.storedAt.has(word) || (status > 0 && status < 400))
    .filter((request) => request.since === undefined || !isExempt(history, 'oldRules', request))
    .map(({ what }) => `${what} has passed`)
}

/**
 * However early a call began, no node sends it once it knows that its key has ended. The run of a stored workflow passes
 * to the next key of the name. `../rights` tries every kind of wait and of ending.
 */
export function lateSends(history: History): string[] {
  const clients = new Map(history.calls.map(({ word, client }) => [word, client]))
  return history.sends.flatMap(({ word, node, at }) => {
    const client = clients.get(word)
    const since = history.dismissedAt.get(client?.person.mark)
    if (since === undefined || client.kind === 'workflow' || !hadCaughtUp(history, node, since, at)) return []
    return `${node} sent ${word} at ${at / 1000} s, although it knew that the key had ended`
  })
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
