import { expect, it } from 'vitest'
import { pause } from '../../src/std/pause.ts'
import { ManualClock } from '../cluster/consensus/manual-clock.ts'

it('a pause ends on time, on abort, or immediately if already aborted', async () => {
  const clock = new ManualClock()
  const stop = new AbortController()
  const long = pause(1000, { signal: stop.signal, clock })
  const short = pause(100, { clock })
  clock.advance(100)
  await short
  expect(clock.timers).toBe(1)
  stop.abort()
  await long
  await pause(1000, { signal: stop.signal, clock })
  expect(clock.timers).toBe(0)
})
