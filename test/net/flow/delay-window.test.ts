import { expect, it } from 'vitest'
import { DelayWindow, windowPartBytes, type SentPart } from '../../../src/net/flow/delay-window.ts'

/** A link that sends one part in `partMs`. Both of its figures can be changed. */
function linkOf(roundTripMs: number, partMs: number) {
  const link = { roundTripMs, partMs, nowMs: 0 }
  const window = new DelayWindow({ monotonic: () => link.nowMs })
  /** Returns the time of the whole transfer, and the longest time of a part in its second half. */
  function transfer(parts: number) {
    const inFlight: { part: SentPart; dueMs: number }[] = []
    const [startedAt, times] = [link.nowMs, [] as number[]]
    for (let [left, freeAt] = [parts, 0]; left > 0 || inFlight.length > 0;) {
      for (; left > 0 && window.isOpen; left -= 1) {
        freeAt = Math.max(freeAt, link.nowMs) + link.partMs
        inFlight.push({ part: window.sent(windowPartBytes), dueMs: freeAt + link.roundTripMs })
      }
      const { part, dueMs } = inFlight.shift()
      link.nowMs = dueMs
      times.push(dueMs - part.atMs)
      window.acknowledged(part)
    }
    return { tookMs: link.nowMs - startedAt, slowestMs: Math.max(...times.slice(parts / 2)) }
  }
  return { link, window, transfer }
}

it.each([
  [1, 2],
  [40, 210],
  [200, 20],
  [200, 2000],
])('keeps a link of %i ms, with %i ms for a part, full and its queue short', (roundTripMs, partMs) => {
  const { tookMs, slowestMs } = linkOf(roundTripMs, partMs).transfer(4000)
  const aloneMs = roundTripMs + partMs
  expect(tookMs).toBeLessThan(1.02 * 4000 * partMs)
  expect(slowestMs).toBeLessThanOrEqual(aloneMs + Math.max(aloneMs, 50) + partMs / 2)
})

it('grows to 32 parts and no further, and starts again after a minute without use', () => {
  const { link, window, transfer } = linkOf(200, 1)
  transfer(400)
  link.nowMs += 59_999
  expect(window.parts).toBe(32)
  link.nowMs += 1
  expect(window.parts).toBe(2)
  transfer(1)
  expect(window.parts).toBe(2)
})

it('does not grow while little is sent', () => {
  const { window, transfer } = linkOf(200, 1)
  for (let count = 0; count < 100; count += 1) transfer(1)
  expect(window.parts).toBe(2)
})

it('narrows when the link becomes slow', () => {
  const { link, window, transfer } = linkOf(200, 1)
  transfer(400)
  link.partMs = 200
  transfer(40)
  expect(window.parts).toBe(2)
})

it('widens again within a minute after the route has become longer', () => {
  const { link, window, transfer } = linkOf(1, 1)
  transfer(40)
  link.roundTripMs = 200
  while (link.nowMs < 60_000) transfer(40)
  transfer(80)
  expect(window.parts).toBe(32)
})
