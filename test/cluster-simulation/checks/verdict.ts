/** Sorts the failures of seeds by kind, and decides whether they block a release. */
import { safetyChecks } from './safety.ts'

export function questionOf(check: string): string {
  if (check in safetyChecks || check === 'crash') return 'safety'
  if (check === 'status' || check === 'false-alert') return 'status'
  return check === 'planned' || check === 'shares' ? 'disturbance' : 'liveness'
}

/** In this many seeds, every option and every event takes part. */
const seedsForAll = 150

/** A seed ends at its first failure. A simulator that cannot start a cluster therefore finds no failure of safety. */
export function whyReleaseIsBlocked(
  played: number,
  failed: readonly { seed: number; claim: string }[],
  unmet: readonly string[] = [],
): string | null {
  const grave = failed.find(({ claim }) => ['safety', 'status'].includes(questionOf(claim)))
  if (grave !== undefined) return `seed ${grave.seed} has failed a check of ${questionOf(grave.claim)}`
  if (played >= seedsForAll && unmet.length > 0) return `no seed has used ${unmet.join(', ')}`
  const ended = new Set(failed.map(({ seed }) => seed)).size
  return ended > played / 2 ? `${ended} of ${played} seeds ended early, so too little was checked` : null
}
