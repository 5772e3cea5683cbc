import { setImmediate as nextTurn } from 'node:timers/promises'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { lossNotice } from '../../../src/mcp/calls/loss-notice.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { Call, CallEvent, Caller, Outcome } from '../../../src/mcp/calls/call.ts'
import type { CallId } from '../../../src/model/ids.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { encodeCallMessage } from '../../../src/mcp/forwarding/call-codec.ts'
import { frameTypes } from '../../../src/net/wire/frame-types.ts'
import { pack } from '../../../src/net/wire/pack.ts'
import { CallSender } from '../../../src/mcp/forwarding/call-sender.ts'
import { waitFor } from '../../wait.ts'
import { forward, linked, makeCall, pair, progress, result, startNode, stopNodes } from './lane-rig.ts'
import { verdictOf } from '../../../src/mcp/calls/verdict.ts'

afterEach(stopNodes)

/** toEqual compares errors by their message only. */
function errorFields(outcome: Outcome): unknown {
  if (!('error' in outcome) || outcome.kind === 'error') return null
  const { code, message, retry, retryAfterMs, details } = outcome.error
  return { code, message, retry, retryAfterMs, details }
}

const idleCaller: Caller = { onEvent: () => undefined, cancelled: new AbortController().signal, left: null }
const serving = (call: () => Promise<Outcome>): { call: () => Promise<Outcome> } => ({ call })

describe('a forwarded call', () => {
  it('arrives unchanged, and its hundred events return in order before the result', async () => {
    const [a, b] = await pair()
    const call: Call = {
      ...makeCall(),
      params: asJsonText('{ "n": 12345678901234567890, "text": "é\\u0000" }'),
      timeoutMs: 1500,
    }
    const forwarded = forward(a, b, call)
    const [served] = await waitFor('the call', () => b.serving.length === 1 && b.serving)
    expect(served?.call).toEqual(call)
    for (let n = 0; n < 100; n += 1) served?.onEvent(progress(n + 1))
    served?.end(result('{ "content": [] }'))
    expect(await forwarded.promise).toEqual(result('{ "content": [] }'))
    expect(forwarded.received).toEqual(Array.from({ length: 100 }, (_, n) => `{"progress":${n + 1}}`))
  })

  it.each<[string, Outcome]>([
    ['an error of the server', { kind: 'error', error: asJsonText('{"code":-32602,"message":"no"}') }],
    [
      'that the server is not here',
      { kind: 'rejected', error: new OperatingError('not-here', 'files does not run on b', { retry: 'elsewhere' }) },
    ],
    [
      'that it was not sent',
      {
        kind: 'not-sent',
        error: new OperatingError('server-unavailable', 'files is down', { retry: 'after', retryAfterMs: 50 }),
      },
    ],
    [
      'an unknown outcome',
      { kind: 'unknown', error: new OperatingError('outcome-unknown', 'files died', { details: { signal: 9 } }) },
    ],
  ])('ends with %s', async (_, outcome) => {
    const [a, b] = await pair(
      {},
      serving(() => Promise.resolve(outcome)),
    )
    const received = await forward(a, b).promise
    expect(received).toEqual(outcome)
    expect(errorFields(received)).toEqual(errorFields(outcome))
  })

  it('delivers nothing after its result', async () => {
    const [a, b] = await pair()
    const first = forward(a, b)
    const [served] = await waitFor('the call', () => b.serving.length === 1 && b.serving)
    served?.end(result('1'))
    await first.promise
    served?.onEvent(progress(1))
    served?.end(result('2'))
    const second = forward(a, b)
    await waitFor('the second call', () => b.serving.length === 2)
    b.serving[1]?.end(result('3'))
    expect(await second.promise).toEqual(result('3'))
    expect(first.received).toEqual([])
    expect(a.lane.counters.framesIgnored).toBe(0)
  })

  it('goes only to its target among three nodes', async () => {
    const b = await startNode('b', { serve: serving(() => Promise.resolve(result('"b"'))) })
    const c = await startNode('c', { serve: serving(() => Promise.resolve(result('"c"'))), join: [b.address] })
    const a = await startNode('a', { join: [b.address, c.address] })
    await linked(a, b, c)
    expect(
      await Promise.all([forward(a, b), forward(a, c), forward(c, b)].map((forwarded) => forwarded.promise)),
    ).toEqual(['"b"', '"c"', '"b"'].map(result))
  })

  it('hides the cause of an internal error from the caller and logs it', async () => {
    const [a, b] = await pair(
      {},
      serving(() => Promise.reject(new Error('the inner cause'))),
    )
    const outcome = await forward(a, b).promise
    expect(outcome).toMatchObject({ kind: 'unknown', error: { code: 'internal', retry: 'outcome-unknown' } })
    expect(JSON.stringify(outcome)).not.toContain('inner cause')
    expect(b.logged.find((each) => each.event === 'call-serve-failed')?.fields['error']).toMatchObject({
      message: 'the inner cause',
    })
  })
})

describe('a cancellation', () => {
  it('reaches only the right call on the right node', async () => {
    const b = await startNode('b')
    const c = await startNode('c')
    const a = await startNode('a', { join: [b.address, c.address] })
    await waitFor('both links', () => a.links.reachable(b.node) && a.links.reachable(c.node))
    const forwarded = [forward(a, b), forward(a, b), forward(a, c)] as const
    await waitFor('the calls', () => b.serving.length === 2 && c.serving.length === 1)
    forwarded[0].cancel()
    expect(await forwarded[0].promise).toEqual({ kind: 'cancelled' })
    await waitFor('the cancellation', () => b.serving[0]?.caller.cancelled.aborted)
    b.serving[0]?.end({ kind: 'cancelled' })
    b.serving[1]?.end(result('1'))
    c.serving[0]?.end(result('2'))
    expect([await forwarded[1].promise, await forwarded[2].promise]).toEqual([result('1'), result('2')])
    expect([b.serving[1]?.caller.cancelled.aborted, c.serving[0]?.caller.cancelled.aborted]).toEqual([false, false])
  })

  it('before the call sends nothing', async () => {
    const [a, b] = await pair()
    const framesIn = b.transport.counters.framesIn
    const outcome = await a.lane.calls.call(b.node, makeCall(), { ...idleCaller, cancelled: AbortSignal.abort() })
    expect(outcome).toEqual({ kind: 'cancelled' })
    const next = forward(a, b)
    await waitFor('the next call', () => b.serving.length === 1)
    expect(b.transport.counters.framesIn).toBe(framesIn + 1)
    b.serving[0]?.end(result('1'))
    await next.promise
  })

  it('after the result does nothing', async () => {
    const [a, b] = await pair(
      {},
      serving(() => Promise.resolve(result('1'))),
    )
    const forwarded = forward(a, b)
    await forwarded.promise
    const framesIn = b.transport.counters.framesIn
    forwarded.cancel()
    await forward(a, b).promise
    expect(b.transport.counters.framesIn).toBe(framesIn + 1)
  })
})

describe('calls that the executing node abandons', () => {
  it('are cancelled there and reported as unknown, and the link stays open', async () => {
    const [a, b] = await pair()
    const forwarded = forward(a, b)
    await waitFor('the call', () => b.serving.length === 1)
    const why = new OperatingError('outcome-unknown', 'node b was drained')
    b.lane.abandonServed(why)
    expect(await forwarded.promise).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
    expect(b.serving[0]?.caller.cancelled.aborted).toBe(true)
    b.serving[0]?.end(result('"late"'))
    const next = forward(a, b)
    await waitFor('another call', () => b.serving.length === 2)
    b.serving[1]?.end(result('"done"'))
    expect(await next.promise).toEqual(result('"done"'))
    expect(a.lane.counters.framesIgnored).toBe(0)
  })
})

describe('a broken link', () => {
  it('ends its calls as unknown immediately and cancels them on the executing node', async () => {
    const [a, b] = await pair()
    const forwarded = forward(a, b)
    await waitFor('the call', () => b.serving.length === 1)
    await a.links.close()
    expect(await forwarded.promise).toMatchObject({
      kind: 'unknown',
      error: { code: 'outcome-unknown', retry: 'outcome-unknown' },
    })
    await waitFor('the cancellation', () => b.serving[0]?.caller.cancelled.aborted)
    b.serving[0]?.onEvent(progress(1))
    b.serving[0]?.end(result('1'))
    await nextTurn()
    expect(forwarded.received).toEqual([])
    expect(b.linkEvents.closed).toEqual(['a'])
  })

  it('is noticed by the calling node when the executing node stops', async () => {
    const [a, b] = await pair()
    const forwarded = forward(a, b)
    await waitFor('the call', () => b.serving.length === 1)
    await b.links.close()
    expect(await forwarded.promise).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
    await waitFor('the report', () => a.linkEvents.closed.length === 1)
    const late = await forward(a, b).promise
    expect(late).toMatchObject({ kind: 'not-sent', error: { code: 'server-unavailable', retry: 'elsewhere' } })
  })

  it("does not deliver an old call's outcome over the next link", async () => {
    const [a, b] = await pair()
    const forwarded = forward(a, b)
    await waitFor('the call', () => b.serving.length === 1)
    await a.links.close()
    await forwarded.promise
    const again = await startNode('a', { join: [b.address], hello: { generation: 2 } })
    await linked(again, b)
    const framesIn = again.transport.counters.framesIn
    b.serving[0]?.end(result('1'))
    const next = forward(again, b)
    await waitFor('the next call', () => b.serving.length === 2)
    b.serving[1]?.end(result('2'))
    expect(await next.promise).toEqual(result('2'))
    expect(again.transport.counters.framesIn).toBe(framesIn + 1)
  })
})

describe('limits', () => {
  it('calls in flight are limited on both the calling and the executing node', async () => {
    const b = await startNode('b', { limits: { callsPerPeerMax: 2 } })
    const a = await startNode('a', { join: [b.address], limits: { callsPerPeerMax: 3 } })
    await linked(a, b)
    const forwarded = [forward(a, b), forward(a, b)]
    await waitFor('the calls', () => b.serving.length === 2)
    expect(await forward(a, b).promise).toMatchObject({
      kind: 'rejected',
      error: { code: 'overloaded', retry: 'elsewhere' },
    })
    const reverse = [forward(b, a), forward(b, a)]
    expect(await forward(b, a).promise).toMatchObject({ kind: 'not-sent', error: { code: 'overloaded' } })
    await waitFor('the reverse calls', () => a.serving.length === 2)
    for (const served of [...a.serving, ...b.serving]) served.end(result('1'))
    await Promise.all([...forwarded, ...reverse].map((each) => each.promise))
    const more = forward(a, b)
    await waitFor('one more call', () => b.serving.length === 3)
    b.serving[2]?.end(result('2'))
    expect(await more.promise).toEqual(result('2'))
  })

  it('the bytes of calls in flight are limited on both the calling and the executing node', async () => {
    const b = await startNode('b', { limits: { callBytesPerPeerMax: 2000 } })
    const a = await startNode('a', { join: [b.address], limits: { callBytesPerPeerMax: 3000 } })
    await linked(a, b)
    const large = (): Call => makeCall({ text: 'x'.repeat(900) })
    const forwarded = [forward(a, b, large()), forward(a, b, large())]
    await waitFor('the calls', () => b.serving.length === 2)
    const third = await forward(a, b, large()).promise
    expect(third).toMatchObject({ kind: 'rejected', error: { code: 'overloaded', retry: 'elsewhere' } })
    expect(third.kind === 'rejected' && third.error.message).toContain('2000 bytes of calls')
    const reverse = [forward(b, a, large()), forward(b, a, large())]
    const unsent = await forward(b, a, large()).promise
    expect(unsent).toMatchObject({ kind: 'not-sent', error: { code: 'overloaded', retry: 'elsewhere' } })
    await waitFor('the reverse calls', () => a.serving.length === 2)
    for (const served of [...a.serving, ...b.serving]) served.end(result('1'))
    await Promise.all([...forwarded, ...reverse].map((each) => each.promise))
    // A lone call may exceed the total limit.
    const alone = forward(a, b, makeCall({ text: 'x'.repeat(2500) }))
    await waitFor('the large call', () => b.serving.length === 3)
    b.serving[2]?.end(result('2'))
    expect(await alone.promise).toEqual(result('2'))
    const again = [forward(a, b, large()), forward(a, b, large())]
    await waitFor('both again', () => b.serving.length === 5)
    for (const served of b.serving.slice(3)) served.end(result('3'))
    for (const { promise } of again) expect(await promise).toEqual(result('3'))
  })

  /** The real limit is 1 GiB. */
  function pairWithSmallLimit(serve?) {
    const limit = vi.spyOn(CallSender.prototype, 'frameBytesMax', 'get').mockReturnValue(4084)
    onTestFinished(() => limit.mockRestore())
    return pair({}, serve)
  }

  it('a call that is too large even for parts is not sent, and the error names the limit', async () => {
    const [a, b] = await pairWithSmallLimit()
    const outcome = await forward(a, b, makeCall({ text: 'x'.repeat(5000) })).promise
    expect(outcome).toMatchObject({ kind: 'not-sent', error: { code: 'too-large' } })
    expect(outcome.kind === 'not-sent' && outcome.error.message).toContain('4084')
    expect(b.serving).toEqual([])
  })

  it('a result that is too large even for parts becomes unknown, and the error names the limit', async () => {
    const [a, b] = await pairWithSmallLimit(serving(() => Promise.resolve(result(`"${'x'.repeat(5000)}"`))))
    const outcome = await forward(a, b).promise
    expect(outcome).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
    expect(outcome.kind === 'unknown' && outcome.error.message).toContain('4084')
    expect(verdictOf(makeCall(), outcome, 1, 1000)).toBe('neutral')
    expect(a.links.reachable(b.node)).toBe(true)
  })

  it('an event that is too large even for parts is counted and replaced with a notification of the loss', async () => {
    const [a, b] = await pairWithSmallLimit()
    const forwarded = forward(a, b)
    const served = await waitFor('the call', () => b.serving[0])
    served.onEvent({ seq: 1, message: asJsonText(`"${'x'.repeat(5000)}"`) })
    served.end(result('1'))
    expect(await forwarded.promise).toEqual(result('1'))
    expect(forwarded.received).toEqual([lossNotice])
    expect(b.lane.counters.eventsDropped).toBe(1)
  })

  it('with a full send buffer, results queue in order and events of non-resumable calls are dropped and counted', async () => {
    const [a, b] = await pair({
      limits: { frameBytesMax: 1024 * 1024, sendBufferBytesMax: 64 * 1024 },
      outboxBytesMax: 40 * 1024 * 1024,
    })
    const forwarded = [forward(a, b), forward(a, b)]
    await waitFor('the calls', () => b.serving.length === 2)
    const big: CallEvent = { seq: 1, message: asJsonText(`"${'x'.repeat(500_000)}"`) }
    for (let n = 0; n < 200; n += 1) b.serving[0]?.onEvent(big)
    b.serving[0]?.onEvent(progress(1))
    b.serving[0]?.end(result('1'))
    b.serving[1]?.end(result(`"${'y'.repeat(500_000)}"`))
    expect(await forwarded[0]?.promise).toEqual(result('1'))
    expect((await forwarded[1]?.promise)?.kind).toBe('result')
    expect(b.lane.counters.eventsDropped).toBeGreaterThan(0)
    expect(forwarded[0]?.received.length).toBe(201 - b.lane.counters.eventsDropped)
    expect(forwarded[0]?.received.at(-1)).toBe('{"progress":1}')
  })
})

describe('unexpected frames', () => {
  it('frames for unknown calls are ignored and counted', async () => {
    const [a, b] = await pair()
    const id = 'x.1.1' as CallId
    for (const message of [
      { kind: 'call-event', id, event: progress(1) },
      { kind: 'call-end', id, outcome: result('1') },
      { kind: 'call-cancel', id, params: null },
      { kind: 'call-leave', id },
    ] as const) {
      const { type, payload } = encodeCallMessage(message)
      b.transport.send(a.node, 'calls', type, payload)
    }
    await waitFor('the count', () => a.lane.counters.framesIgnored === 4)
    expect(a.links.reachable(b.node)).toBe(true)
  })

  it('malformed frames are counted and logged once a second, and the link stays open', async () => {
    const [a, b] = await pair()
    b.transport.send(a.node, 'calls', 64, Uint8Array.of(1, 2, 3))
    b.transport.send(a.node, 'calls', 200, Uint8Array.of(0x90))
    await waitFor('the count', () => a.lane.counters.framesMalformed === 2)
    expect(a.logged.filter((each) => each.event === 'call-frame-malformed').length).toBe(1)
    expect(a.links.reachable(b.node)).toBe(true)
  })

  it('a malformed outcome ends its call as unknown immediately', async () => {
    const [a, b] = await pair()
    const forwarded = forward(a, b)
    await waitFor('the call', () => b.serving.length === 1)
    b.transport.send(a.node, 'calls', frameTypes['call-end'], pack([forwarded.call.id, 'of a later version', 7]))
    const outcome = await forwarded.promise
    expect(outcome).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
    expect(outcome.kind === 'unknown' && outcome.error.message).toContain('cannot decode the response from node b')
    expect(a.lane.counters.framesMalformed).toBe(1)
    b.serving[0]?.end(result('1'))
    await waitFor('the late answer', () => a.lane.counters.framesIgnored === 1)
  })

  it('a malformed start is refused immediately, unless that call is in flight', async () => {
    const [a, b] = await pair()
    const forwarded = forward(a, b)
    await waitFor('the call', () => b.serving.length === 1)
    b.transport.send(a.node, 'calls', frameTypes['call-start'], pack(['b.1.1', 'files', 7]))
    a.transport.send(b.node, 'calls', frameTypes['call-start'], pack([forwarded.call.id, 'files', 7]))
    await waitFor('the counts', () => a.lane.counters.framesMalformed + b.lane.counters.framesMalformed === 2)
    // Nobody waits for the injected call, so its refusal is ignored.
    await waitFor('the refusal', () => b.lane.counters.framesIgnored === 1)
    b.serving[0]?.end(result('1'))
    expect(await forwarded.promise).toEqual(result('1'))
  })

  it('a repeated start does not run the call twice', async () => {
    const [a, b] = await pair()
    const forwarded = forward(a, b)
    await waitFor('the call', () => b.serving.length === 1)
    expect(await forward(a, b, forwarded.call).promise).toMatchObject({ kind: 'not-sent', error: { code: 'internal' } })
    const { type, payload } = encodeCallMessage({ kind: 'call-start', call: forwarded.call })
    a.transport.send(b.node, 'calls', type, payload)
    await waitFor('the count', () => b.lane.counters.framesIgnored === 1)
    b.serving[0]?.end(result('1'))
    expect(await forwarded.promise).toEqual(result('1'))
    expect(b.serving.length).toBe(1)
  })
})

describe('peer links', () => {
  it("report connects with the peer's addresses, and disconnects", async () => {
    const addresses = { http: '127.0.0.1:1', peer: '127.0.0.1:2', raft: '127.0.0.1:4444' }
    const b = await startNode('b', { hello: { addresses } })
    const a = await startNode('a', { join: [b.address] })
    await linked(a, b)
    expect(a.linkEvents.opened.map((hello) => [hello.node, hello.addresses.raft])).toEqual([['b', '127.0.0.1:4444']])
    await b.links.close()
    await waitFor('the report', () => a.linkEvents.closed.length === 1)
    expect(a.links.reachable(b.node)).toBe(false)
  })

  it('follow the member directory and keep the configured addresses', async () => {
    const [b, c] = [await startNode('b'), await startNode('c')]
    const a = await startNode('a', { join: [b.address] })
    a.links.setDirectory([a.address, b.address, c.address])
    await linked(a, c)
    await linked(a, b)
    a.links.setDirectory([])
    await c.links.close()
    await b.links.close()
    await waitFor('both to be gone', () => a.linkEvents.closed.length === 2)
    expect(a.linkEvents.opened.length).toBe(2)
    expect(a.linkEvents.failed).toEqual([])
  })

  it('log advice for a refusal and fail a duplicate node', async () => {
    const a = await startNode('a')
    const twin = await startNode('a', { join: [a.address], hello: { generation: 5 } })
    await waitFor('the failure', () => twin.linkEvents.failed.length === 1)
    expect(twin.linkEvents.failed[0]?.code).toBe('duplicate-node')
    expect(a.linkEvents.failed).toEqual([])
    const line = twin.logged.find((each) => each.event === 'peer-refused')
    expect(line?.fields).toMatchObject({ code: 'duplicate-node', advice: expect.stringContaining('node.id') })
  })
})

describe('a link to a peer that is not responding', () => {
  it('counts delayed calls in its limits until the peer answers', async () => {
    const [a, b] = await pair({ callsPerPeerMax: 2 })
    a.valve.isMute = true
    // The ping that measures a new link may be under way, and its answer would settle the call's.
    await new Promise((resolve) => a.transport.probe(b.node, 'calls', 60_000, resolve))
    forward(a, b)
    await waitFor(
      'the peer to count as not responding',
      () => a.lane.responsiveness.isUnresponsive(b.node) && b.serving.length === 1,
    )
    const delay = () => a.lane.calls.delay(b.node, makeCall(), { limitMs: Infinity })
    const delayed = delay()
    expect(await delay()).toMatchObject({ code: 'overloaded' })
    b.serving[0]?.onEvent(progress(1))
    expect(await delayed).toBe('answered')
    forward(a, b)
    await waitFor('a call in the freed room', () => b.serving.length === 2)
  })

  it('can be probed without a frame, which an older release would not know', async () => {
    const [a, b] = await pair()
    const { framesOut } = a.transport.counters
    const probed = new Promise((resolve) => a.transport.probe(b.node, 'calls', 60_000, resolve))
    expect(a.transport.counters.framesOut).toBe(framesOut)
    expect(await probed).toBe(true)
  })
})
