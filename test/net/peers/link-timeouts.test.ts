import { afterEach, describe, expect, it } from 'vitest'
import { LinkWaits } from '../../../src/mcp/forwarding/link-waits.ts'
import { LinkTimeouts } from '../../../src/net/peers/link-timeouts.ts'
import type { NodeId } from '../../../src/model/ids.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'
import { Relay } from '../transport/strangers.ts'
import { waitFor } from '../../wait.ts'
import {
  forward,
  linked,
  makeCall,
  origin,
  result,
  resume,
  startNode,
  stopNodes,
} from '../../mcp/forwarding/lane-rig.ts'

afterEach(stopNodes)

const id = (text: string): NodeId => text as NodeId
const ids = (text: string): NodeId[] => text.split(' ').filter(Boolean).map(id)
const members = (voters: string, learners = '', votersOutgoing = '') => ({
  voters: ids(voters),
  votersOutgoing: ids(votersOutgoing),
  learners: ids(learners),
})
const long = { livenessMs: 3000, linkWaitMs: 2000 }
const alive = { livenessMs: 3000, linkWaitMs: 10_000 }
const short = { livenessMs: 1000, linkWaitMs: 500 }
/** Time from the loss until a reconnect is no longer expected. */
const reconnectGraceMs = 1500
const clock = { nowMs: 0, monotonic: () => clock.nowMs }
const timeoutsOf = (self: string): LinkTimeouts => new LinkTimeouts({ self: id(self), clock })
const of = (timeouts: LinkTimeouts, node: string) => ({
  livenessMs: timeouts.livenessMs(id(node)),
  linkWaitMs: timeouts.linkWaitMs(id(node)),
})

describe('a peer', () => {
  it('is not waited for by unsent calls if its host refuses connections and consensus has lost it too', () => {
    const timeouts = timeoutsOf('a')
    timeouts.update(members('a b c'), ids('b c'))
    timeouts.setRefused(id('b'), true)
    expect(timeouts.pinWaitMs(id('b'))).toBe(alive.linkWaitMs)
    timeouts.update(members('a b c'), [])
    expect(ids('b c').map((node) => timeouts.pinWaitMs(node))).toEqual([0, long.linkWaitMs])
    expect(of(timeouts, 'b').linkWaitMs).toBe(long.linkWaitMs)
    timeouts.setRefused(id('b'), false)
    expect(timeouts.pinWaitMs(id('b'))).toBe(long.linkWaitMs)
  })

  it('gets short timeouts only while consensus has lost its lanes to it', () => {
    const timeouts = timeoutsOf('a')
    timeouts.update(members('a b c'), ids('b c'))
    expect([of(timeouts, 'b'), of(timeouts, 'c')]).toEqual([alive, alive])
    timeouts.update(members('a b c'), ids('c'))
    expect([of(timeouts, 'b'), of(timeouts, 'c')]).toEqual([{ ...short, linkWaitMs: 2000 }, alive])
    clock.nowMs += reconnectGraceMs - 1
    // The status is repeated every second.
    timeouts.update(members('a b c'), ids('c'))
    expect(of(timeouts, 'b').linkWaitMs).toBe(2000)
    clock.nowMs += 1
    expect([of(timeouts, 'b'), of(timeouts, 'c')]).toEqual([short, alive])
    timeouts.update(members('a b c'), ids('b c'))
    expect(of(timeouts, 'b')).toEqual(alive)
  })

  it('gets long timeouts before its first lane, and when it is not a member', () => {
    const timeouts = timeoutsOf('a')
    timeouts.update(null, ids('b'))
    timeouts.update(members('a b c'), [])
    expect([of(timeouts, 'b'), of(timeouts, 'x')]).toEqual([long, long])
    timeouts.update(members('a b c'), ids('b'))
    timeouts.update(members('a c'), [])
    expect(of(timeouts, 'b')).toEqual(long)
    timeouts.update(members('a b c'), [])
    expect(of(timeouts, 'b')).toEqual(long)
  })

  it('is tracked if it or this node votes, including as an outgoing voter', () => {
    const learner = timeoutsOf('l')
    for (const reached of ['a m o', '']) learner.update(members('a', 'l m', 'o'), ids(reached))
    const voter = timeoutsOf('a')
    for (const reached of ['l', '']) voter.update(members('a', 'l'), ids(reached))
    clock.nowMs += reconnectGraceMs
    expect(['a', 'm', 'o'].map((node) => of(learner, node))).toEqual([short, long, short])
    expect(of(voter, 'l')).toEqual(short)
  })
})

describe('a silent node', () => {
  it('is dropped once lost, its calls stay unknown even if it returns, and other links stay open', async () => {
    const lost = new Set<NodeId>()
    const b = await startNode('b', { transport: { livenessMs: 60_000 } })
    const c = await startNode('c', { transport: { livenessMs: 60_000 } })
    const relays = await Promise.all([Relay.to(b.address), Relay.to(c.address)])
    try {
      // Without the short timeouts, nothing would end during this test.
      const a = await startNode('a', {
        join: relays.map(({ address }) => address),
        transport: {
          livenessMs: 60_000,
          livenessMsOf: (peer) => (lost.has(peer) ? 400 : 60_000),
        },
        limits: { linkWaitMs: (node) => (lost.has(node) ? 100 : 60_000) },
      })
      await linked(a, b)
      await linked(a, c)
      const call = makeCall({}, { origin })
      const [there, living] = [forward(a, b, call), forward(a, c, makeCall({}, { origin }))]
      await waitFor('the calls', () => b.serving.length + c.serving.length === 2)
      for (const { relay } of relays) relay.swallow(true)
      lost.add(b.node)
      expect(await there.promise).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
      expect(await resume(a, b, call.id).promise).toMatchObject({ kind: 'unknown' })
      expect([a.links.reachable(c.node), living.outcome]).toEqual([true, null])

      lost.clear()
      for (const { relay } of relays) relay.swallow(false)
      await linked(a, b)
      b.serving[0]?.end(result('"done"'))
      c.serving[0]?.end(result('"done"'))
      expect(await living.promise).toEqual(result('"done"'))
      expect(there.outcome).toMatchObject({ kind: 'unknown' })
      expect([b.serving.length, c.serving.length]).toEqual([1, 1])
    } finally {
      for (const { relay } of relays) await relay.close()
    }
  })
})

describe('a wait for a link', () => {
  it('shortens when the node is lost meanwhile', async () => {
    const clock = new ManualClock()
    let limitMs = 2000
    const waits = new LinkWaits({ clock, linkWaitMs: () => limitMs })
    const wait = waits.wait(id('b'), null)
    clock.advance(1000)
    limitMs = 500
    clock.advance(250)
    await wait
    expect(clock.timers).toBe(0)
  })

  it.each([
    { how: 'fell silent and its links were closed', lostForMs: 750, returnsMs: null, overMs: reconnectGraceMs - 750 },
    { how: 'is lost while both links are reset', lostForMs: 0, returnsMs: null, overMs: reconnectGraceMs },
    { how: 'comes back to consensus after such a reset', lostForMs: 0, returnsMs: 1100, overMs: 10_000 },
  ])('ends on time when the node $how', async ({ lostForMs, returnsMs, overMs }) => {
    const clock = new ManualClock()
    const timeouts = new LinkTimeouts({ self: id('a'), clock })
    const waits = new LinkWaits({ clock, linkWaitMs: (node) => timeouts.linkWaitMs(node) })
    for (const reached of ['b', '']) timeouts.update(members('a b'), ids(reached))
    clock.advance(lostForMs)
    let isOver = false
    const wait = waits.wait(id('b'), null).then(() => (isOver = true))
    clock.advance(returnsMs ?? 0)
    if (returnsMs !== null) timeouts.update(members('a b'), ids('b'))
    clock.advance(overMs - (returnsMs ?? 0) - 1)
    await Promise.resolve()
    expect(isOver).toBe(false)
    clock.advance(100)
    await wait
    expect(clock.timers).toBe(0)
  })

  it('reads pending input before it ends after a process pause', async () => {
    const clock = new ManualClock()
    const waits = new LinkWaits({ clock, linkWaitMs: () => 500 })
    let isOver = false
    const wait = waits.wait(id('b'), null).then(() => (isOver = true))
    clock.pause(10_000)
    clock.advance(0)
    await Promise.resolve()
    expect([isOver, clock.timers]).toEqual([false, 1])
    waits.opened(id('b'))
    await wait
    expect(clock.timers).toBe(0)
  })
})
