import { afterEach, describe, expect, it } from 'vitest'
import type { Outcome } from '../../../src/mcp/calls/call.ts'
import { LocalControl } from '../../../src/mcp/calls/control-messages.ts'
import { ResumableCalls } from '../../../src/mcp/calls/resumable-calls.ts'
import { silentLog } from '../../../src/std/log/log.ts'
import type { CallsLaneOptions } from '../../../src/mcp/forwarding/calls-lane.ts'
import { realClock } from '../../../src/std/clock.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { NodeId } from '../../../src/model/ids.ts'
import { callWindowChars } from '../../../src/net/wire/limits.ts'
import { RecordedFlow } from '../calls/recorded-flow.ts'
import { waitFor } from '../../wait.ts'
import { forward, linked, makeCall, origin, pair, result, resume, session, startNode, stopNodes } from './lane-rig.ts'
import type { RecordingCaller, RigNode } from './lane-rig.ts'

// Calls that outlive their entry node. Node b executes and retains them for clients on nodes a and c.
afterEach(stopNodes)

type Work = {
  onEvent(text: string): void
  end(outcome: Outcome): void
  readonly cancelled: AbortSignal
  readonly flow: RecordedFlow
}

/** The resumable calls of the executing node, over upstreams that the test controls. */
function executingNode() {
  const works: Work[] = []
  const hooks = { unattended: (): void => undefined }
  const resumableCalls = new ResumableCalls({
    node: 'b' as NodeId,
    upstreams: {
      call: (_, listener, cancelled) =>
        new Promise((end) => {
          const flow = new RecordedFlow()
          works.push({ onEvent: (text) => listener.onEvent(asJsonText(text), flow), end, cancelled, flow })
          cancelled.addEventListener('abort', () => end({ kind: 'cancelled' }))
        }),
    },
    clock: realClock,
    log: silentLog,
    unattended: { begin: () => hooks.unattended(), end: () => undefined },
  })
  return { resumableCalls, works, hooks, work: (at = 0): Work => works[at] ?? expect.fail('nothing is performed') }
}

async function three(limits: Partial<CallsLaneOptions> = {}) {
  const at = executingNode()
  const b = await startNode('b', { serve: at.resumableCalls, limits })
  const a = await startNode('a', { join: [b.address], limits })
  const c = await startNode('c', { join: [a.address, b.address], limits })
  await linked(a, b, c)
  return { a, b, c, ...at }
}

const seqs = (from: number, to: number): number[] => Array.from({ length: to - from + 1 }, (_, at) => from + at)
const withOrigin = (isKept = false): ReturnType<typeof makeCall> => makeCall({}, { origin: { ...origin, isKept } })
const waitForEvents = (caller: RecordingCaller, count: number): Promise<unknown> =>
  waitFor(`${count} events`, () => caller.seqs.length >= count)

describe('a call whose entry node dies', () => {
  it('can be resumed on another node from any event, and delivers the rest once, in order, with the outcome', async () => {
    const { a, b, c, works, work } = await three({ linkWaitMs: () => 100 })
    const last = 12
    const forwarded = seqs(0, last).map(() => forward(a, b, withOrigin(true)))
    await waitFor('the calls', () => works.length === last + 1)
    for (const each of works) for (const n of seqs(1, 6)) each.onEvent(`${n}`)
    await Promise.all(forwarded.map((each) => waitForEvents(each, 6)))
    await a.links.close()
    for (const each of forwarded) expect(await each.promise).toMatchObject({ kind: 'unknown' })
    // Some are resumed during the events, some after them, and some after the outcome.
    const resumed = forwarded.map(({ call }, after) => {
      if (after % 3 === 1) for (const n of seqs(7, last)) work(after).onEvent(`${n}`)
      if (after % 3 === 2) {
        for (const n of seqs(7, last)) work(after).onEvent(`${n}`)
        work(after).end(result(`"${after}"`))
      }
      return resume(c, b, call.id, after)
    })
    for (const [after, each] of works.entries()) {
      if (after % 3 === 0) for (const n of seqs(7, last)) each.onEvent(`${n}`)
      if (after % 3 !== 2) each.end(result(`"${after}"`))
    }
    for (const [after, each] of resumed.entries()) {
      expect(await each.promise).toEqual(result(`"${after}"`))
      expect(each.seqs).toEqual(seqs(after + 1, last))
      expect(each.received).toEqual(each.seqs.map(String))
    }
    expect(works.some(({ cancelled }) => cancelled.aborted)).toBe(false)
  })

  it('is taken over from an entry node that is still alive, which gets the outcome left', async () => {
    const { a, b, c, works, work } = await three()
    const forwarded = forward(a, b, withOrigin())
    await waitFor('the call', () => works.length === 1)
    work().onEvent('1')
    await waitForEvents(forwarded, 1)
    const back = resume(c, b, forwarded.call.id, 1)
    expect(await forwarded.promise).toEqual({ kind: 'left' })
    work().onEvent('2')
    work().end(result('"done"'))
    expect(await back.promise).toEqual(result('"done"'))
    expect([forwarded.received, back.received]).toEqual([['1'], ['2']])
  })

  it('is unknown to another session, and if it was never retained', async () => {
    const { a, b, c, works, work } = await three()
    const forwarded = forward(a, b, withOrigin())
    await waitFor('the call', () => works.length === 1)
    const ref = { id: forwarded.call.id, session: '22222222-2222-4222-8222-222222222222' as typeof session, after: 0 }
    expect(await c.lane.calls.resume(b.node, ref, forwarded)).toMatchObject({ kind: 'unknown' })
    work().end(result('1'))
    expect(await forwarded.promise).toEqual(result('1'))
    expect(await resume(c, b, forwarded.call.id).promise).toMatchObject({ kind: 'unknown' })
  })
})

describe('a call with a slow caller', () => {
  const half = 'x'.repeat(callWindowChars / 2)

  it('is paused on its node when the window is full, and continues once it is acknowledged', async () => {
    const { a, b, works, work } = await three()
    const forwarded = forward(a, b, withOrigin())
    await waitFor('the call', () => works.length === 1)
    for (const n of seqs(1, 20)) {
      work().onEvent(half)
      await waitForEvents(forwarded, n)
    }
    await waitFor('it not to be held, as all was taken', () => !work().flow.isHeld)
    forwarded.flow?.hold()
    for (const _ of seqs(1, 4)) work().onEvent(half)
    expect(work().flow.isHeld).toBe(true)
    await waitForEvents(forwarded, 24)
    expect(work().flow.isHeld).toBe(true)
    forwarded.flow?.release()
    await waitFor('it to be released', () => !work().flow.isHeld)
    work().end(result('"done"'))
    expect(await forwarded.promise).toEqual(result('"done"'))
  })

  it('continues after a link failure when the caller reads again, or when it leaves', async () => {
    const { a, b, works, work } = await three()
    const forwarded = forward(a, b, withOrigin())
    await waitFor('the call', () => works.length === 1)
    const fill = async (mark: string): Promise<void> => {
      work().onEvent(mark)
      await waitFor('the event', () => forwarded.received.at(-1) === mark)
      forwarded.flow?.hold()
      for (const _ of seqs(1, 4)) work().onEvent(half)
      expect(work().flow.isHeld).toBe(true)
    }
    await fill('1')
    a.transport.disconnect(b.node)
    await waitFor('the end of the link', () => !a.links.reachable(b.node))
    await linked(a, b)
    forwarded.flow?.release()
    await waitFor('it to be released', () => !work().flow.isHeld)
    await fill('2')
    forwarded.leave()
    await waitFor('it to be released', () => !work().flow.isHeld)
  })
})

describe('a call whose link breaks while both nodes are alive', () => {
  it('resumes when the link reconnects, with no missed or repeated events', async () => {
    const { a, b, works, work, hooks } = await three()
    const forwarded = forward(a, b, withOrigin())
    await waitFor('the call', () => works.length === 1)
    for (const n of seqs(1, 30)) work().onEvent(`${n}`)
    await waitForEvents(forwarded, 1)
    b.transport.disconnect(a.node)
    for (const n of seqs(31, 60)) work().onEvent(`${n}`)
    await waitForEvents(forwarded, 60)
    const isUnattended = new Promise<void>((resolve) => (hooks.unattended = resolve))
    a.transport.disconnect(b.node)
    await isUnattended
    work().end(result('"done"'))
    expect(await forwarded.promise).toEqual(result('"done"'))
    expect(forwarded.seqs).toEqual(seqs(1, 60))
  })

  it('can be left or cancelled during the outage, and a resume waits for the link', async () => {
    const { a, b, c, works, work } = await three()
    const forwarded = [forward(a, b, withOrigin(true)), forward(a, b, withOrigin(true))] as const
    await waitFor('the calls', () => works.length === 2)
    for (const each of works) each.onEvent('1')
    b.valve.isShut = true
    a.transport.disconnect(b.node)
    await waitFor('the end of the link', () => !a.links.reachable(b.node))
    forwarded[0].leave()
    forwarded[1].cancel()
    expect(await Promise.all(forwarded.map(({ promise }) => promise))).toEqual([
      { kind: 'left' },
      { kind: 'cancelled' },
    ])
    c.transport.disconnect(b.node)
    await waitFor('the end of the link', () => !c.links.reachable(b.node))
    const back = resume(c, b, forwarded[0].call.id, 0)
    const gone = resume(c, b, forwarded[1].call.id, 0)
    gone.leave()
    expect(await gone.promise).toEqual({ kind: 'left' })
    b.valve.isShut = false
    work(0).end(result('"done"'))
    expect(await back.promise).toEqual(result('"done"'))
    expect(back.received).toEqual(['1'])
  })

  it('is cancelled on its node after the reconnect, wherever the cancellation arrived', async () => {
    const { a, b, works, work, resumableCalls } = await three({ linkWaitMs: () => 5 })
    const other = makeCall({}, { origin: { ...origin, requestId: asJsonText('2') } })
    const [here, elsewhere] = [forward(a, b, withOrigin()), forward(a, b, other)]
    await waitFor('the calls', () => works.length === 2)
    a.transport.disconnect(b.node)
    await waitFor('the end of the link', () => !a.links.reachable(b.node))
    here.cancel()
    a.lane.calls.cancelRequest(session, asJsonText('2'), asJsonText('{"requestId":2}'))
    expect([await here.promise, await elsewhere.promise]).toEqual([{ kind: 'cancelled' }, { kind: 'cancelled' }])
    await waitFor('the cancellations', () => works.every(({ cancelled }) => cancelled.aborted))
    expect([work(0).cancelled.reason, work(1).cancelled.reason]).toEqual([null, '{"requestId":2}'])
    expect([here.outcome, resumableCalls.counters.inFlight]).toEqual([{ kind: 'cancelled' }, 0])
    // One resume per cancellation. A cancelled call is not resumed for its remaining events.
    expect(resumableCalls.counters.resumed).toBe(2)
  })

  it('stops waiting for the link when the entry node stops', async () => {
    const { a, b, works } = await three({ linkWaitMs: () => 60_000 })
    const forwarded = forward(a, b, withOrigin())
    await waitFor('the call', () => works.length === 1)
    await b.links.close()
    await waitFor('the end of the link', () => !a.links.reachable(b.node))
    await a.links.close()
    expect(await forwarded.promise).toMatchObject({ kind: 'unknown' })
  })
})

describe('a call whose executing node dies', () => {
  it('soon has an unknown outcome for both waiting and resuming callers', async () => {
    const { a, b, c, works, work } = await three({ linkWaitMs: () => 100 })
    const forwarded = forward(a, b, withOrigin())
    await waitFor('the call', () => works.length === 1)
    work().onEvent('1')
    await waitForEvents(forwarded, 1)
    await b.links.close()
    expect(await forwarded.promise).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
    await waitFor('the end of the link', () => !c.links.reachable(b.node))
    expect(await resume(c, b, forwarded.call.id, 1).promise).toMatchObject({
      kind: 'unknown',
      error: { code: 'outcome-unknown', retry: 'outcome-unknown' },
    })
  })
})

describe('a caller that leaves', () => {
  it('can resume on the same node, even before all earlier frames have arrived', async () => {
    const { a, b, works, work, resumableCalls } = await three()
    const first = forward(a, b, withOrigin())
    await waitFor('the call', () => works.length === 1)
    work().onEvent('1')
    await waitForEvents(first, 1)
    first.leave()
    expect(await first.promise).toEqual({ kind: 'left' })
    await waitFor('the leave', () => resumableCalls.counters.unattended === 1)
    for (const n of seqs(2, 50)) work().onEvent(`${n}`)
    const second = resume(a, b, first.call.id, 1)
    const third = resume(a, b, first.call.id, 1)
    for (const n of seqs(51, 99)) work().onEvent(`${n}`)
    expect(await second.promise).toEqual({ kind: 'left' })
    work().end(result('"done"'))
    expect(await third.promise).toEqual(result('"done"'))
    expect(third.seqs).toEqual(seqs(2, 99))
    expect(first.seqs).toEqual([1])
  })

  it('can cancel the call after resuming it', async () => {
    const { a, b, c, works, work } = await three()
    const forwarded = forward(a, b, withOrigin())
    await waitFor('the call', () => works.length === 1)
    forwarded.leave()
    const back = resume(c, b, forwarded.call.id)
    back.cancel()
    expect(await back.promise).toEqual({ kind: 'cancelled' })
    await waitFor('the cancellation', () => work().cancelled.aborted)
  })
})

describe('a call without an origin', () => {
  it('is cancelled when its link closes, because it cannot be resumed', async () => {
    const { a, b, works, work } = await three()
    forward(a, b)
    await waitFor('the call', () => works.length === 1)
    await a.links.close()
    await waitFor('the cancellation', () => work().cancelled.aborted)
  })
})

describe('a cancellation', () => {
  it('on the executing node ends the call and informs its caller', async () => {
    const { a, b, works, work, resumableCalls } = await three()
    const forwarded = forward(a, b, withOrigin())
    const other = forward(a, b, makeCall({}, { origin: { ...origin, requestId: asJsonText('2') } }))
    await waitFor('the calls', () => works.length === 2)
    const control = new LocalControl({
      calls: [b.lane.calls, resumableCalls],
      upstreams: { sendControl: () => undefined },
    })
    control.sendControl(session, { kind: 'cancel', requestId: asJsonText('1'), params: asJsonText('{"requestId":1}') })
    expect(await forwarded.promise).toEqual({ kind: 'cancelled' })
    expect([work(0).cancelled.aborted, work(1).cancelled.aborted, other.outcome]).toEqual([true, false, null])
  })

  it('on the entry node ends the call there and upstream', async () => {
    const { a, b, works, work } = await three()
    const forwarded = forward(a, b, withOrigin())
    const other = forward(a, b, makeCall({}, { origin: { ...origin, requestId: asJsonText('"1"') } }))
    await waitFor('the calls', () => works.length === 2)
    a.lane.calls.cancelRequest(session, asJsonText('1'), asJsonText('{"requestId":1}'))
    expect(await forwarded.promise).toEqual({ kind: 'cancelled' })
    await waitFor('the cancellation', () => work(0).cancelled.aborted)
    expect([work(1).cancelled.aborted, other.outcome]).toEqual([false, null])
  })
})

describe('a node that consumes events too slowly', () => {
  const narrow = { outboxBytesMax: 40_000 }
  const big = (n: number): string => `"${String(n).padEnd(1000, 'x')}"`

  async function slow(): Promise<{ a: RigNode; b: RigNode } & ReturnType<typeof executingNode>> {
    const at = executingNode()
    const [a, b] = await pair(narrow, at.resumableCalls)
    return { a, b, ...at }
  }

  it('is told that it is behind, resumes by itself and misses nothing', async () => {
    const { a, b, works, work, resumableCalls } = await slow()
    const forwarded = forward(a, b, withOrigin())
    await waitFor('the call', () => works.length === 1)
    b.valve.isShut = true
    for (const n of seqs(1, 100)) work().onEvent(big(n))
    expect(b.lane.counters.peersBehind).toBe(1)
    expect(resumableCalls.counters.unattended).toBe(1)
    b.valve.isShut = false
    await waitForEvents(forwarded, 100)
    work().onEvent('101')
    work().end(result('"done"'))
    expect(await forwarded.promise).toEqual(result('"done"'))
    expect(forwarded.seqs).toEqual(seqs(1, 101))
    expect(b.lane.counters.eventsDropped).toBe(0)
  })

  it('can cancel or leave the call while it is behind', async () => {
    const { a, b, works, work, resumableCalls } = await slow()
    const [cancelling, leaving] = [forward(a, b, withOrigin()), forward(a, b, withOrigin())]
    await waitFor('the calls', () => works.length === 2)
    b.valve.isShut = true
    for (const n of seqs(1, 100)) for (const each of works) each.onEvent(big(n))
    expect(b.lane.counters.peersBehind).toBe(2)
    cancelling.cancel()
    leaving.leave()
    await waitFor('the cancellation', () => work(0).cancelled.aborted)
    expect(await leaving.promise).toEqual({ kind: 'left' })
    b.valve.isShut = false
    work(1).end(result('"done"'))
    const back = resume(a, b, leaving.call.id, 99)
    expect(await back.promise).toEqual(result('"done"'))
    expect(back.seqs).toEqual([100])
    expect([work(1).cancelled.aborted, resumableCalls.counters.unattended]).toEqual([false, 0])
  })
})
