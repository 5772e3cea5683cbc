/** No write passes a role, a revocation, a denial or an approver. */
import type { Stage } from '../stage.ts'

export function forbiddenWrites({ forbidden, storedAt }: Stage): string[] {
  return [...forbidden].flatMap(([word, who]) => (storedAt.has(word) ? `${who} has written` : []))
}

/** A call has the `policy` that the files gave its server when it began. */
export function writesPastPolicies({ calls, storedAt, approvedAt, troubles }: Stage): string[] {
  // Each node applies the policies that it knows, and one that is out of touch learns of a change late.
  const wasKnown = (from: number, to: number): boolean =>
    !troubles.between(from - 2000, to, ['policy']) &&
    (troubles.wasCalm(from, to) || !troubles.between(0, to, ['policy']))
  return calls.flatMap(({ isRisky, word, policy, began }) => {
    const at = storedAt.get(word)
    if (!isRisky || at === undefined || policy === 'none' || !wasKnown(began, at)) return []
    if (policy === 'deny') return `${String(word)} was written, although a policy denies it`
    return approvedAt.get(word) <= at ? [] : `${String(word)} was written without an approval`
  })
}
