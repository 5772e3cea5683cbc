import { expect, it } from 'vitest'
import { IdleRelease } from '../../../src/std/heap/idle-release.ts'
import { releaseMemory } from '../../../src/std/heap/release-memory.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'

const mib = 1024 * 1024

function watched() {
  const clock = new ManualClock()
  const process = { active: 0, lastEndMs: -Infinity, busyMs: 0, bytes: 100 * mib, releases: 0 }
  const idle = new IdleRelease({
    clock,
    work: process,
    busyMs: () => process.busyMs,
    residentBytes: () => process.bytes,
    release() {
      process.releases += 1
      process.bytes = 85 * mib
    },
  })
  return { clock, process, idle }
}

it('releases once after the start, and again only after the process has grown', () => {
  const { clock, process, idle } = watched()
  clock.advance(600_000)
  expect(process.releases).toBe(1)
  process.bytes += 5 * mib
  clock.advance(600_000)
  expect(process.releases).toBe(1)
  process.bytes += 10 * mib
  clock.advance(600_000)
  expect(process.releases).toBe(2)
  idle.stop()
  process.bytes += 50 * mib
  clock.advance(600_000)
  expect(process.releases).toBe(2)
})

it.each([
  ['a request is in flight', () => ({ active: 1 })],
  ['requests keep ending', (nowMs: number) => ({ lastEndMs: nowMs })],
  ['the process is busy', (nowMs: number) => ({ busyMs: nowMs / 5 })],
])('waits while %s', (_, work) => {
  const { clock, process } = watched()
  for (let second = 0; second < 60; second += 1) {
    Object.assign(process, work(clock.monotonic()))
    clock.advance(1000)
  }
  expect(process.releases).toBe(0)
  process.active = 0
  clock.advance(20_000)
  expect(process.releases).toBe(1)
})

it('collects garbage without opening a port', async () => {
  const garbage = new WeakRef({})
  await new Promise(setImmediate)
  expect(await releaseMemory()).toBe(true)
  expect(garbage.deref()).toBeUndefined()
  expect((await import('node:inspector')).url()).toBeUndefined()
})
