import { describe, expect, it } from 'vitest'
import { Random } from '../../../src/std/random.ts'
import { Dialer } from '../../../src/net/transport/dialer.ts'
import type { NodeId } from '../../../src/model/ids.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'

const peer = 'n2' as NodeId

/** A dialer that failed many times, was parked on the peer's connection, and was woken again. */
function wokenAfter(parkedMs: number): { clock: ManualClock; dialer: Dialer; attempts: () => number } {
  const clock = new ManualClock()
  let attempts = 0
  const dialer = new Dialer('127.0.0.1:1', 'ctl', {
    clock,
    random: new Random(1),
    backoff: { minMs: 50, maxMs: 3000 },
    refusedRetryMs: 30_000,
    attempt: () => void (attempts += 1),
  })
  for (let failures = 0; failures < 10; failures += 1) dialer.ended(null)
  dialer.park(peer)
  clock.advance(parkedMs)
  dialer.wake(peer)
  return { clock, dialer, attempts: () => attempts }
}

describe('a dialer', () => {
  it('redials immediately after a close, and remembers the peer until that attempt ends', () => {
    const { clock, dialer, attempts } = wokenAfter(10)
    expect(dialer.lost).toBe(peer)
    clock.advance(0)
    expect(attempts()).toBe(1)
    dialer.ended(null)
    expect(dialer.lost).toBeNull()
  })

  it('resets its backoff after being parked on a long-lived connection', () => {
    const { clock, dialer, attempts } = wokenAfter(10_000)
    clock.advance(0)
    dialer.ended(null)
    expect(attempts()).toBe(1)
    clock.advance(50)
    expect(attempts()).toBe(2)
  })

  it('resets its backoff after its own long-lived connection', () => {
    const { clock, dialer, attempts } = wokenAfter(0)
    dialer.closed(peer, 10_000)
    clock.advance(50)
    expect(attempts()).toBe(1)
  })

  it('keeps its backoff after a short-lived connection', () => {
    const { clock, dialer, attempts } = wokenAfter(9_999)
    clock.advance(0)
    dialer.ended(null)
    clock.advance(50)
    expect(attempts()).toBe(1)
    clock.advance(3000)
    expect(attempts()).toBe(2)
  })

  it('backs off when a connection breaks again within a second', () => {
    const { clock, dialer, attempts } = wokenAfter(0)
    clock.advance(0)
    dialer.closed(peer, 5)
    expect(dialer.lost).toBe(peer)
    clock.advance(20)
    expect(attempts()).toBe(1)
    clock.advance(3000)
    expect(attempts()).toBe(2)
    dialer.closed(peer, 3000)
    clock.advance(0)
    expect(attempts()).toBe(3)
  })
})
