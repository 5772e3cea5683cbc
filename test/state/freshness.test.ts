import { expect, it } from 'vitest'
import { Freshness } from '../../src/state/freshness.ts'

it('counts from the start of the last read that succeeded, by the clock that has moved further', async () => {
  const time = { monotonic: 0, wall: 5000 }
  const freshness = new Freshness({ monotonic: () => time.monotonic, now: () => time.wall })
  expect(freshness.ageMs).toBe(Infinity)
  await freshness.confirm(async () => (time.monotonic += 30))
  await expect(freshness.confirm(() => Promise.reject(new Error('no leader')))).rejects.toThrow('no leader')
  expect(freshness.ageMs).toBe(30)
  time.wall = 0
  expect(freshness.ageMs).toBe(30)
  time.wall = 9000
  expect(freshness.ageMs).toBe(4000)
})
