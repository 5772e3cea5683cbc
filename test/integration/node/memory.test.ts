/** V8's flags are no stable interface, so these tests check their effect. */
import { constants, PerformanceObserver } from 'node:perf_hooks'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { growHeapsUnderLoad } from '../../../src/node/memory.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'

const kept = Array.from({ length: 6000 })
let written = 0

/** Replaces the oldest of `slots` arrays of 8 KiB. With all slots, the arrays live until they reach the old generation. */
async function churn(megabytes: number, slots = kept.length) {
  for (let done = 0; done < megabytes; done += 1) {
    for (let count = 0; count < 128; count += 1) kept[(written += 1) % slots] = kept.slice(0, 1024).fill(0)
    await nextTurn()
  }
}

it('takes back the headroom of a burst without waiting for the heap to fill it', async () => {
  let collections = 0
  const observer = new PerformanceObserver((list) => {
    collections += list.getEntries().filter(({ detail }) => detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR).length
  })
  observer.observe({ type: 'gc' })
  onTestFinished(() => observer.disconnect())
  const megabytesUntilCollection = async () => {
    const before = collections
    for (let megabytes = 1; ; megabytes += 1) {
      await churn(1)
      if (collections > before) return megabytes
    }
  }
  const clock = new ManualClock()
  let cpuMs = 0
  const stops = { isRunning: false, add: (_, stop) => onTestFinished(stop) }
  growHeapsUnderLoad({ stops, clock, load: { cpuMs: () => cpuMs } })

  cpuMs += 1000
  clock.advance(1000)
  await megabytesUntilCollection()
  await megabytesUntilCollection()
  const underLoad = await megabytesUntilCollection()
  clock.advance(15_000)
  const afterLoad = await megabytesUntilCollection()
  expect(afterLoad).toBeLessThan(underLoad * 0.7)
})
