import { realClock } from './clock.ts'
import type { Clock } from './clock.ts'

/** Waits for `ms`, or until the signal aborts. */
export function pause(
  ms: number,
  { signal, clock = realClock }: { readonly signal?: AbortSignal; readonly clock?: Pick<Clock, 'after'> },
): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve()
  return new Promise((resolve) => {
    const end = (): void => {
      timer.cancel()
      signal?.removeEventListener('abort', end)
      resolve()
    }
    const timer = clock.after(ms, end)
    signal?.addEventListener('abort', end)
  })
}
