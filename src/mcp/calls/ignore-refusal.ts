import { OperatingError } from '../../model/operating-error.ts'

/** For whoever goes on without what was refused: only a failure that is no refusal, and so a bug, rejects. */
export async function ignoreRefusal(attempt: Promise<unknown>): Promise<void> {
  try {
    await attempt
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error
  }
}
