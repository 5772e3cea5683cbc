import { EventEmitter } from 'node:events'
import { expect, it } from 'vitest'
import { SlowRefusals } from '../../../src/api/http/slow-refusals.ts'

function setUp() {
  const timers = new Set()
  const time = { nowMs: 0 }
  const after = (ms, fire) => {
    const timer = { at: time.nowMs + ms, fire }
    timers.add(timer)
    return { cancel: () => timers.delete(timer) }
  }
  const refusals = new SlowRefusals({ monotonic: () => time.nowMs, after })
  const send = (caller, count, queuedMs = 0) =>
    Array.from({ length: count }, () => {
      const res = new EventEmitter()
      refusals.send(caller, res, () => (res.isRefused = true), queuedMs)
      return res
    })
  const advance = (ms) => {
    time.nowMs += ms
    for (const { at, fire } of timers) if (at <= time.nowMs) fire()
  }
  return { send, advance, timers }
}

const refusedOf = (responses) => responses.filter(({ isRefused }) => isRefused).length

it('sends 100 refusals at once, then 500 a second, and all within ten seconds', () => {
  const { send, advance } = setUp()
  const flood = send('greedy', 8000)
  const counts = [0, 1000, 1000, 8000].map((ms) => (advance(ms), refusedOf(flood)))
  expect(counts).toEqual([100, 600, 1100, 8000])
})

it('counts the time in the queue towards the ten seconds', () => {
  const { send, advance } = setUp()
  const flood = send('greedy', 8000, 6000)
  advance(4000)
  expect(refusedOf(flood)).toBe(8000)
})

it('delays neither another caller, nor a caller whose flood has ended', () => {
  const { send, advance } = setUp()
  send('greedy', 8000)
  expect(refusedOf(send('modest', 50))).toBe(50)
  advance(10_010)
  expect(refusedOf(send('greedy', 50))).toBe(50)
})

it('holds at most 10,000 refusals, and none for a client that has left', () => {
  const { send, timers } = setUp()
  const flood = send('greedy', 12_000)
  expect([refusedOf(flood), timers.size]).toEqual([2000, 10_000])
  for (const res of flood) res.emit('close')
  expect(timers.size).toBe(0)
  expect(refusedOf(send('greedy', 1))).toBe(0)
})
