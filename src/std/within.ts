import type { Clock } from './clock.ts'

/** Resolves to the promise's value, or to `late` on timeout or cancellation. A later rejection is ignored. */
export async function within<Value>(
  promise: Promise<Value>,
  {
    clock,
    ms,
    cancelled,
  }: { readonly clock: Pick<Clock, 'after'>; readonly ms: number; readonly cancelled: AbortSignal },
): Promise<Value | 'late'> {
  const late = Promise.withResolvers<'late'>()
  const giveUp = (): void => late.resolve('late')
  const timer = clock.after(Math.max(0, ms), giveUp)
  cancelled.addEventListener('abort', giveUp, { once: true })
  if (cancelled.aborted) giveUp()
  try {
    return await Promise.race([late.promise, promise])
  } finally {
    timer.cancel()
    cancelled.removeEventListener('abort', giveUp)
  }
}
