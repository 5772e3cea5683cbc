/** Lets a write outlast the election after a leader has failed. Every write outlasts a handover; see proposals.ts. */
import { OperatingError } from '../model/operating-error.ts'
import type { Clock } from '../std/clock.ts'
import { pause } from '../std/pause.ts'

const electionMs = 3000
const retryMs = 50

/**
 * Repeats a proposal that no leader took. With `isIdempotent`, it also repeats one that the old leader may have taken.
 */
export async function acrossElection<Result>(
  propose: () => Promise<Result>,
  { clock, isIdempotent = false }: { readonly clock: Clock; readonly isIdempotent?: boolean },
): Promise<Result> {
  const untilMs = clock.monotonic() + electionMs
  for (;;) {
    try {
      return await propose()
    } catch (error) {
      const code = error instanceof OperatingError ? error.code : null
      const mayPass = code === 'no-leader' || (isIdempotent && code === 'outcome-unknown')
      if (!mayPass || clock.monotonic() >= untilMs) throw error
    }
    await pause(retryMs, { clock })
  }
}
