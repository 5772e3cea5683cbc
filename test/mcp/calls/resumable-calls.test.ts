import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import type { Call, CallEvent, CallOrigin, Flow, Outcome } from '../../../src/mcp/calls/call.ts'
import { lossNotice } from '../../../src/mcp/calls/loss-notice.ts'
import { ResumableCalls } from '../../../src/mcp/calls/resumable-calls.ts'
import type { ResumableCallsLimits } from '../../../src/mcp/calls/resumable-calls.ts'
import { silentLog } from '../../../src/std/log/log.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { CallId, NodeId, ServerName, SessionId } from '../../../src/model/ids.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'
import { RecordedFlow } from './recorded-flow.ts'

const session = 's1' as SessionId
const origin: CallOrigin = { session, requestId: asJsonText('1'), isKept: false, isContinued: false }
const done: Outcome = { kind: 'result', result: asJsonText('{"ok":true}') }
const rejected: Outcome = { kind: 'rejected', error: new OperatingError('overloaded', 'no') }
const keptMs = 300_000

type Work = {
  readonly onEvent: (message: string) => void
  readonly end: (outcome: Outcome) => void
  cancelled: AbortSignal
}

/** A node whose upstreams the test controls by call id. */
function node(limits: Partial<ResumableCallsLimits> = {}) {
  const clock = new ManualClock()
  const works = new Map<string, Work>()
  const unattended = { now: 0 }
  const flow = new RecordedFlow()
  const resumableCalls = new ResumableCalls({
    node: 'n1' as NodeId,
    upstreams: {
      call: (call, listener, cancelled) =>
        new Promise((end) => {
          works.set(call.id, { onEvent: (text) => listener.onEvent(asJsonText(text), flow), end, cancelled })
          cancelled.addEventListener('abort', () => end({ kind: 'cancelled' }))
        }),
    },
    clock,
    log: silentLog,
    unattended: { begin: () => (unattended.now += 1), end: () => (unattended.now -= 1) },
    limits,
  })
  const work = (id = 'c1'): Work => {
    const found = works.get(id)
    if (found === undefined) throw new Error(`call ${id} was never performed`)
    return found
  }
  const start = (overrides: Partial<Call> = {}): Client => {
    const id = (overrides.id ?? 'c1') as CallId
    const call = { id, server: 'files' as ServerName, method: 'tools/call', params: asJsonText('{}'), timeoutMs: null }
    return new Client((client) => resumableCalls.call({ ...call, origin, ...overrides }, client))
  }
  const resume = (after: number, overrides: { id?: string; session?: string } = {}): Client => {
    const ref = { id: (overrides.id ?? 'c1') as CallId, session: (overrides.session ?? session) as SessionId, after }
    return new Client((client) => resumableCalls.resume(ref, client))
  }
  return { resumableCalls, clock, works, work, start, resume, unattended, flow }
}

/** A caller that records its events and its outcome, which is null while it waits. */
class Client {
  readonly received: CallEvent[] = []
  readonly #cancelled = new AbortController()
  readonly #left = new AbortController()
  readonly cancelled = this.#cancelled.signal
  readonly left = this.#left.signal
  readonly ended: Promise<Outcome>
  outcome: Outcome | null = null

  constructor(begin: (client: Client) => Promise<Outcome>) {
    this.ended = begin(this).then((outcome) => (this.outcome = outcome))
  }

  flow: Flow | null = null

  onEvent(event: CallEvent, flow: Flow): void {
    if (this.outcome !== null) throw new Error('nothing is delivered after the outcome')
    this.received.push(event)
    this.flow = flow
  }

  leave(): void {
    this.#left.abort()
  }

  cancel(): void {
    this.#cancelled.abort()
  }

  get texts(): string[] {
    return this.received.map(({ seq, message }) => `${seq} ${message}`)
  }
}

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

describe('a resumable call', () => {
  it('delivers its events in order, numbered from 1, before the outcome, and none after it', async () => {
    const { start, work, resume } = node()
    const client = start()
    work().onEvent('"a"')
    work().onEvent('"b"')
    work().end(done)
    expect(await client.ended).toEqual(done)
    work().onEvent('"late"')
    const again = resume(0)
    expect(await again.ended).toEqual(done)
    const received = ['1 "a"', '2 "b"']
    expect([client.texts, again.texts]).toEqual([received, received])
  })

  it('leaves no state or timer behind if it ends quickly without events', async () => {
    const { resumableCalls, clock, start, work, resume } = node()
    const client = start()
    work().end(done)
    await client.ended
    expect(resumableCalls.counters).toMatchObject({ inFlight: 0, ended: 0, bytes: 0, unattended: 0 })
    expect(clock.timers).toBe(0)
    expect(await resume(0).ended).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
  })

  it.each<[string, Partial<CallOrigin>, (given: ReturnType<typeof node>) => void]>([
    ['marked as resumable', { isKept: true }, () => undefined],
    ['with an event', {}, ({ work }) => work().onEvent('"a"')],
    ['that took a second', {}, ({ clock }) => clock.advance(1000)],
  ])('%s is retained with its outcome for five minutes', async (_, given, during) => {
    const at = node()
    const client = at.start({ origin: { ...origin, ...given } })
    during(at)
    at.work().end(done)
    await client.ended
    at.clock.advance(keptMs - 1)
    expect(await at.resume(0).ended).toEqual(done)
    at.clock.advance(keptMs - 1)
    expect(await at.resume(0).ended).toEqual(done)
    at.clock.advance(keptMs + 1000)
    expect(await at.resume(0).ended).toMatchObject({ kind: 'unknown' })
    expect(at.resumableCalls.counters).toMatchObject({ ended: 0, bytes: 0 })
    expect(at.clock.timers).toBe(0)
  })

  it('is not retained if it did no work and its caller is attached', async () => {
    const { start, work, resume } = node()
    const client = start({ origin: { ...origin, isKept: true } })
    work().end(rejected)
    expect(await client.ended).toBe(rejected)
    expect((await resume(0).ended).kind).toBe('unknown')
  })

  it('continues without its caller, and replays missed events on resume before new ones', async () => {
    const { start, work, resume, unattended, resumableCalls } = node()
    const first = start()
    work().onEvent('"a"')
    work().onEvent('"b"')
    first.leave()
    expect(await first.ended).toEqual({ kind: 'left' })
    expect([work().cancelled.aborted, unattended.now]).toEqual([false, 1])
    work().onEvent('"c"')
    const second = resume(1)
    expect(unattended.now).toBe(0)
    work().onEvent('"d"')
    work().end(done)
    expect(await second.ended).toEqual(done)
    expect(second.texts).toEqual(['2 "b"', '3 "c"', '4 "d"'])
    expect(first.texts).toEqual(['1 "a"', '2 "b"'])
    expect(resumableCalls.counters).toMatchObject({ resumed: 1, givenUp: 0, eventsLost: 0 })
  })

  it('replays missed events and the outcome on every resume after it has ended', async () => {
    const { start, work, resume } = node()
    const first = start()
    first.leave()
    work().onEvent('"a"')
    work().end(done)
    await settled()
    for (const after of [0, 0, 1]) {
      const next = resume(after)
      expect(await next.ended).toEqual(done)
      expect(next.texts).toEqual(after === 0 ? ['1 "a"'] : [])
    }
  })

  it('detaches the previous caller, with the outcome left, when another resumes it', async () => {
    const { start, work, resume } = node()
    const first = start()
    work().onEvent('"a"')
    const second = resume(1)
    expect(await first.ended).toEqual({ kind: 'left' })
    work().onEvent('"b"')
    expect([first.texts, second.texts]).toEqual([['1 "a"'], ['2 "b"']])
    first.cancel()
    expect(work().cancelled.aborted).toBe(false)
    second.cancel()
    expect(await second.ended).toEqual({ kind: 'cancelled' })
    expect(work().cancelled.aborted).toBe(true)
  })

  it('can be paused only by its current caller', async () => {
    const { start, work, resume, flow } = node()
    const first = start()
    work().onEvent('"a"')
    first.flow?.hold()
    expect(flow.isHeld).toBe(true)
    first.leave()
    expect(flow.isHeld).toBe(false)
    const second = resume(0)
    second.flow?.hold()
    first.flow?.release()
    expect(flow.isHeld).toBe(true)
    second.flow?.release()
    first.flow?.hold()
    expect(flow.isHeld).toBe(false)
  })

  it('drops its reference to the upstream flow when it ends', async () => {
    const { start, work, resumableCalls, flow } = node()
    const client = start()
    work().onEvent('"a"')
    work().end(done)
    await client.ended
    const received: boolean[] = []
    const onEvent = (_: CallEvent, own: Flow): void => {
      own.hold()
      received.push(flow.isHeld)
    }
    await resumableCalls.resume(
      { id: 'c1' as CallId, session, after: 0 },
      { onEvent, cancelled: client.cancelled, left: null },
    )
    expect(received).toEqual([false])
  })

  it('cannot be resumed by another session', async () => {
    const { start, resume, work } = node()
    const client = start()
    work().onEvent('"a"')
    expect((await resume(0, { session: 's2' }).ended).kind).toBe('unknown')
    expect(client.outcome).toBe(null)
  })

  it('runs to completion however long its caller is away, and is then retained as usual', async () => {
    const { start, work, clock, resume, resumableCalls } = node()
    start().leave()
    clock.advance(24 * 60 * 60_000)
    expect([work().cancelled.aborted, clock.timers]).toEqual([false, 0])
    work().end(done)
    await settled()
    clock.advance(keptMs - 1)
    expect(await resume(0).ended).toEqual(done)
    clock.advance(keptMs + 1000)
    expect(resumableCalls.counters).toMatchObject({ givenUp: 0, inFlight: 0, unattended: 0, ended: 0, bytes: 0 })
  })

  it('is cancelled when its session leaves too many later calls', async () => {
    const { start, work, resumableCalls, unattended } = node({ sessionUnattendedMax: 2 })
    const of = (session: string): Partial<Call> => ({ origin: { ...origin, session: session as SessionId } })
    start({ id: 'c0' as CallId, ...of('s2') }).leave()
    const all = ['c1', 'c2', 'c3'] as CallId[]
    for (const id of all) start({ id }).leave()
    expect(['c0', ...all].map((id) => work(id).cancelled.aborted)).toEqual([false, true, false, false])
    expect(resumableCalls.counters).toMatchObject({ givenUp: 1, inFlight: 3, unattended: 3 })
    expect(unattended.now).toBe(3)
  })

  it('without an origin gets numbered events but is not retained', async () => {
    const { start, work, resumableCalls, resume } = node()
    const client = start({ origin: null })
    expect(resumableCalls.counters.inFlight).toBe(0)
    work().onEvent('"a"')
    work().onEvent('"b"')
    client.leave()
    work().end(done)
    expect(await client.ended).toEqual(done)
    expect(client.texts).toEqual(['1 "a"', '2 "b"'])
    expect((await resume(0).ended).kind).toBe('unknown')
  })

  it('rejects its caller on an internal error', async () => {
    const clock = new ManualClock()
    const upstreams = { call: () => Promise.reject(new Error('a bug')) }
    const resumableCalls = new ResumableCalls({ node: 'n1' as NodeId, upstreams, clock, log: silentLog })
    const call = { id: 'c1' as CallId, server: 'files' as ServerName, method: 'x', params: asJsonText('{}') }
    const caller = { onEvent: () => undefined, cancelled: new AbortController().signal, left: null }
    await expect(resumableCalls.call({ ...call, timeoutMs: null, origin }, caller)).rejects.toThrowError('a bug')
    expect(resumableCalls.counters.inFlight).toBe(0)
  })
})

describe('a cancellation by request id', () => {
  it('cancels only the calls with that session and id', async () => {
    const { resumableCalls, start, work } = node()
    const request = (id: string, given: Partial<CallOrigin>): Client =>
      start({ id: id as CallId, origin: { ...origin, ...given } })
    const target = request('c1', {})
    request('c2', { requestId: asJsonText('"1"') })
    request('c3', { session: 's2' as SessionId })
    resumableCalls.cancelRequest(session, asJsonText('1'), asJsonText('{}'))
    expect(await target.ended).toEqual({ kind: 'cancelled' })
    expect(['c1', 'c2', 'c3'].map((id) => work(id).cancelled.aborted)).toEqual([true, false, false])
  })
})

describe('the end of a session', () => {
  it('cancels its calls, reports an unknown outcome to their callers and drops its retained calls', async () => {
    const { resumableCalls, start, work, resume } = node()
    const running = start()
    const received = start({ id: 'c4' as CallId })
    work('c4').onEvent('"a"')
    const ended = start({ id: 'c2' as CallId })
    work('c2').onEvent('"a"')
    work('c2').end(done)
    await ended.ended
    const other = start({ id: 'c3' as CallId, origin: { ...origin, session: 's2' as SessionId } })
    resumableCalls.sessionsEnded([session])
    for (const client of [running, received])
      expect(await client.ended).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
    expect(['c1', 'c4', 'c3'].map((id) => work(id).cancelled.aborted)).toEqual([true, true, false])
    expect((await resume(0, { id: 'c2' }).ended).kind).toBe('unknown')
    expect(other.outcome).toBe(null)
    expect(resumableCalls.counters).toMatchObject({ inFlight: 1, ended: 0, bytes: 0 })
  })
})

describe('retention limits', () => {
  const endAll = async (at: ReturnType<typeof node>, ids: readonly string[], text: string): Promise<void> => {
    for (const id of ids) {
      const client = at.start({ id: id as CallId })
      at.work(id).onEvent(text)
      at.work(id).end(done)
      await client.ended
    }
  }

  it('the count limit evicts the least recently used call', async () => {
    const at = node({ endedMax: 2 })
    await endAll(at, ['c1', 'c2'], '"a"')
    await at.resume(0, { id: 'c1' }).ended
    await endAll(at, ['c3'], '"a"')
    const kinds = await Promise.all(['c1', 'c2', 'c3'].map(async (id) => (await at.resume(0, { id }).ended).kind))
    expect(kinds).toEqual(['result', 'unknown', 'result'])
  })

  it('the byte limit evicts ended calls first, then the oldest events of the growing call', async () => {
    const at = node({ bytesMax: 10_000, callBytesMax: 100_000 })
    await endAll(at, ['c1', 'c2'], `"${'x'.repeat(3000)}"`)
    at.start({ id: 'c3' as CallId }).leave()
    for (let n = 0; n < 6; n += 1) at.work('c3').onEvent(`"${'y'.repeat(3000)}"`)
    expect(at.resumableCalls.counters.ended).toBe(0)
    expect(at.resumableCalls.counters.bytes).toBeLessThanOrEqual(10_000)
    const back = at.resume(0, { id: 'c3' })
    expect(back.received.map(({ seq }) => seq)).toEqual([3, 4, 5, 6])
    expect(back.received[0]?.message).toBe(lossNotice)
    expect(at.resumableCalls.counters.eventsLost).toBe(3)
    at.work('c3').end(done)
    expect(await back.ended).toEqual(done)
  })

  it('the per-call byte limit does not affect an attached caller', () => {
    const at = node({ callBytesMax: 1000 })
    const client = at.start()
    for (let n = 0; n < 100; n += 1) at.work().onEvent(`"${'x'.repeat(98)}"`)
    expect(client.received.length).toBe(100)
    expect(at.resumableCalls.counters.bytes).toBeLessThanOrEqual(1000)
    const back = at.resume(100 - 5)
    expect(back.received.map(({ seq }) => seq)).toEqual([96, 97, 98, 99, 100])
    expect(at.resumableCalls.counters.eventsLost).toBe(0)
  })

  it('nothing is retained after stop', async () => {
    const at = node()
    await endAll(at, ['c1'], '"a"')
    at.start({ id: 'c2' as CallId }).leave()
    at.resumableCalls.stop()
    expect(at.work('c2').cancelled.aborted).toBe(true)
    expect(at.resumableCalls.counters).toMatchObject({ ended: 0, bytes: 0, unattended: 0 })
    expect(at.clock.timers).toBe(0)
  })
})

describe('any sequence of events, disconnects and resumes', () => {
  type Step = { kind: 'event' } | { kind: 'leave' } | { kind: 'resume'; lost: number } | { kind: 'pass'; ms: number }
  const step: fc.Arbitrary<Step> = fc.oneof(
    { weight: 4, arbitrary: fc.constant({ kind: 'event' as const }) },
    fc.constant({ kind: 'leave' as const }),
    { weight: 2, arbitrary: fc.record({ kind: fc.constant('resume' as const), lost: fc.nat(3) }) },
    fc.record({ kind: fc.constant('pass' as const), ms: fc.nat(10_000) }),
  )

  it('delivers every event exactly once, in order, and then the outcome', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), fc.nat(40), fc.boolean(), async (steps, endAt, isKept) => {
        const { start, resume, work, clock, resumableCalls } = node()
        const first = start({ origin: { ...origin, isKept } })
        let client = first
        // The events that the client has. The last few that the node sent may have been lost in transit.
        let has: number[] = []
        let sent = 0
        const receive = (lost: number): void => {
          const upTo = Math.max(0, client.received.length - lost)
          has = [...has, ...client.received.slice(0, upTo).map(({ seq }) => seq)]
        }
        const apply = (each: Step): void => {
          if (each.kind === 'event') work().onEvent(`${(sent += 1)}`)
          if (each.kind === 'leave') client.leave()
          if (each.kind === 'pass') clock.advance(each.ms)
          if (each.kind !== 'resume') return
          receive(each.lost)
          client = resume(has.at(-1) ?? 0)
        }
        const end = Math.min(endAt, steps.length)
        for (const each of steps.slice(0, end)) apply(each)
        // A client can resume only if it has received an event id.
        if (sent === 0 && !isKept) work().onEvent(`${(sent += 1)}`)
        work().end(done)
        await settled()
        for (const each of steps.slice(end)) if (each.kind === 'leave' || each.kind === 'resume') apply(each)
        receive(0)
        client = resume(has.at(-1) ?? 0)
        expect(await client.ended).toEqual(done)
        receive(0)
        expect(has).toEqual(Array.from({ length: sent }, (_, at) => at + 1))
        expect(resumableCalls.counters).toMatchObject({ inFlight: 0, unattended: 0 })
      }),
      { numRuns: 300 },
    )
  })
})
