import { expect, it } from 'vitest'
import { within } from '../../src/std/within.ts'
import { countingClock } from '../counting-clock.ts'

it('waits for a promise until the timeout or cancellation, and leaves no timer', async () => {
  const timers = new Set<object>()
  const clock = countingClock(timers)
  const [controller, soon, never] = [
    new AbortController(),
    Promise.withResolvers<string>(),
    Promise.withResolvers<string>(),
  ]
  const outcomes = [
    within(soon.promise, { clock, ms: 60_000, cancelled: controller.signal }),
    within(never.promise, { clock, ms: 1, cancelled: controller.signal }),
  ]
  soon.resolve('done')
  expect(await Promise.all(outcomes)).toEqual(['done', 'late'])
  const given = within(never.promise, { clock, ms: 60_000, cancelled: controller.signal })
  expect(timers.size).toBe(1)
  controller.abort()
  expect([
    await given,
    await within(soon.promise, { clock, ms: 60_000, cancelled: controller.signal }),
    timers.size,
  ]).toEqual(['late', 'late', 0])
})

it('does not leave a late rejection unhandled', async () => {
  const [controller, failing] = [new AbortController(), Promise.withResolvers<string>()]
  controller.abort()
  expect(
    await within(failing.promise, { clock: countingClock(new Set()), ms: 60_000, cancelled: controller.signal }),
  ).toBe('late')
  const unhandled: unknown[] = []
  const onUnhandled = (error: unknown): void => void unhandled.push(error)
  process.once('unhandledRejection', onUnhandled)
  failing.reject(new Error('too late'))
  await new Promise((resume) => setImmediate(resume))
  process.off('unhandledRejection', onUnhandled)
  expect(unhandled).toEqual([])
})
