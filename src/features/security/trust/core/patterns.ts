/**
 * Compares patterns in which `*` matches any run of characters. Where an answer is not certain, it errs towards more
 * access.
 */
import { matchesWildcard } from '../../../../std/text/wildcard.ts'

/** Whether one of the patterns matches everything that `pattern` does. */
export function covers(patterns: readonly string[], pattern: string): boolean {
  // Only a `*` can match a `*`.
  return patterns.some((each) => matchesWildcard(each, pattern))
}

/** False only if no name matches both. */
export function mayOverlap(a: string, b: string): boolean {
  if (!a.includes('*')) return matchesWildcard(b, a)
  if (!b.includes('*')) return matchesWildcard(a, b)
  const [headA, tailA] = endsOf(a)
  const [headB, tailB] = endsOf(b)
  return (headA.startsWith(headB) || headB.startsWith(headA)) && (tailA.endsWith(tailB) || tailB.endsWith(tailA))
}

function endsOf(pattern: string): [head: string, tail: string] {
  return [pattern.slice(0, pattern.indexOf('*')), pattern.slice(pattern.lastIndexOf('*') + 1)]
}
