import { OperatingError } from '../../model/operating-error.ts'

/** For best-effort steps. Swallows an OperatingError, and rethrows any other error, since that is a bug. */
export async function ignoreRefusal(attempt: Promise<unknown>): Promise<void> {
  try {
    await attempt
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error
  }
}
