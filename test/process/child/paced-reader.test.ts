import { PassThrough } from 'node:stream'
import { setImmediate } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { readPaced } from '../../../src/process/child/paced-reader.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'

it.each([1, 8])('gives %i flooding processes of a server a twentieth of the time, and loses nothing', async (count) => {
  const clock = new ManualClock()
  const flood = Buffer.alloc(2 ** 22, 'a line\n')
  /** Each slice takes 1 ms. */
  function start(server: string, bytes: Buffer) {
    const stream = new PassThrough().end(bytes)
    const slices = []
    const endPacing = readPaced(stream, server, clock, (slice) => {
      slices.push(slice)
      clock.advance(1)
    })
    return { slices, endPacing, ended: new Promise((resolve) => stream.on('end', resolve)) }
  }
  const noisy = Array.from({ length: count }, () => start('noisy', flood))
  while (clock.monotonic() < 10_000) await setImmediate().then(() => clock.advance(5))
  const usedMs = noisy.flatMap(({ slices }) => slices).length
  expect(usedMs).toBeGreaterThan(500)
  expect(usedMs).toBeLessThan(620)

  await start('quiet', flood.subarray(0, 100_000)).ended
  for (const { slices, endPacing, ended } of noisy) {
    endPacing()
    await ended
    expect(Buffer.concat(slices).equals(flood)).toBe(true)
  }
})
