import { OperatingError } from '../../../model/operating-error.ts'
import type { Clock } from '../../../std/clock.ts'
import { TimeSlice } from '../../../std/time-slice.ts'
import type { Activity } from './activity.ts'
import { Entities, type Work } from './core/entities.ts'
import type { GatheredServer } from './operations.ts'

/** Indexes the entities of one gather and searches them, while the node keeps serving other requests. */
export function searchEntities<Result>(
  { activity, clock }: { readonly activity: Activity; readonly clock: Clock },
  servers: readonly GatheredServer[],
  { signal }: { readonly signal: AbortSignal },
  search: (index: Entities) => Work<Result>,
): Promise<Result> {
  return activity.limitIndexing(async () => {
    const index = await runSliced(Entities.index(servers), clock, signal)
    return runSliced(search(index), clock, signal)
  })
}

/** Runs a computation to its end, and yields to the event loop every few milliseconds. */
export async function runSliced<Result>(
  work: Work<Result>,
  clock: Clock,
  signal: Pick<AbortSignal, 'aborted'>,
): Promise<Result> {
  const slice = new TimeSlice(clock)
  while (!signal.aborted) {
    const step = work.next()
    if (step.done === true) return step.value
    await slice.yieldIfDue()
  }
  throw new OperatingError('cancelled', 'the request was cancelled')
}
