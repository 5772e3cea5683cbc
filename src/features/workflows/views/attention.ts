/** Which runs need a person. */
import { canRetry, type Run } from '../state/records.ts'

const failureShownMs = 24 * 3_600_000

export function needsAttention(reason: 'approval' | 'failure', run: Run | undefined, now: number): boolean {
  if (run === undefined) return false
  if (reason === 'approval') return run.progress.needsApproval === true && run.progress.status === 'waiting'
  return canRetry(run) && now - run.updatedAt < failureShownMs
}
