/**
 * What can count against a replica that accepts calls. The router ranks replicas by these, and explains its choice
 * with the same values. A replica's drawbacks are a set of bits, so that ranking allocates nothing. The lightest
 * drawback, distance, depends on which other replicas remain, so `nearest.ts` applies it after these.
 */
export const drawback = {
  failed: { bit: 1, weight: 8, label: 'already tried' },
  unhealthy: { bit: 2, weight: 4, label: 'unhealthy' },
  leaving: { bit: 4, weight: 2, label: 'being drained or replaced' },
  unfit: { bit: 64, weight: 1.75, label: 'avoided by runs' },
  silent: { bit: 8, weight: 1.5, label: 'not responding' },
  full: { bit: 16, weight: 1, label: 'full' },
  outdated: { bit: 32, weight: 0.5, label: 'on an older version' },
} as const

const heaviestFirst = Object.values(drawback)

/** Only the replicas of the lowest rank are candidates. */
export function rankOfDrawbacks(drawbacks: number): number {
  if (drawbacks === 0) return 0
  return heaviestFirst.reduce((rank, { bit, weight }) => (drawbacks & bit ? rank + weight : rank), 0)
}

/** The heaviest of these drawbacks that the chosen replica does not share; undefined if the two rank alike. */
export function decisiveDrawback(drawbacks: number, ofChosen: number): string | undefined {
  if (rankOfDrawbacks(drawbacks) <= rankOfDrawbacks(ofChosen)) return undefined
  return heaviestFirst.find(({ bit }) => drawbacks & ~ofChosen & bit)?.label
}
