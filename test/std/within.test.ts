import { expect, it } from 'vitest'
import { LightSignal } from '../../src/std/signal.ts'
import { within } from '../../src/std/within.ts'
import { countingClock } from '../counting-clock.ts'

it('waits for a promise until the timeout or cancellation, and leaves no timer', async () => {
  const timers = new Set<object>()
  const clock = countingClock(timers)
  const [cancelled, soon, never] = [new LightSignal(), Promise.withResolvers<string>(), Promise.withResolvers<string>()]
  const outcomes = [
    within(soon.promise, { clock, ms: 60_000, cancelled }),
    within(never.promise, { clock, ms: 1, cancelled }),
  ]
  soon.resolve('done')
  expect(await Promise.all(outcomes)).toEqual(['done', 'late'])
  const given = within(never.promise, { clock, ms: 60_000, cancelled })
  expect(timers.size).toBe(1)
  cancelled.abort()
  expect([await given, await within(soon.promise, { clock, ms: 60_000, cancelled }), timers.size]).toEqual([
    'late',
    'late',
    0,
  ])
})

it('does not leave a late rejection unhandled', async () => {
  const [cancelled, failing] = [new LightSignal(), Promise.withResolvers<string>()]
  cancelled.abort()
  expect(await within(failing.promise, { clock: countingClock(new Set()), ms: 60_000, cancelled })).toBe('late')
  const unhandled: unknown[] = []
  const onUnhandled = (error: unknown): void => void unhandled.push(error)
  process.once('unhandledRejection', onUnhandled)
  failing.reject(new Error('too late'))
  await new Promise((resume) => setImmediate(resume))
  process.off('unhandledRejection', onUnhandled)
  expect(unhandled).toEqual([])
})
