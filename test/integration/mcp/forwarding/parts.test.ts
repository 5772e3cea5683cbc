import { afterEach, expect, it } from 'vitest'
import { resultOutcome } from '../../../../src/mcp/protocol/results.ts'
import { verdictOf } from '../../../../src/mcp/calls/verdict.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { LargeJson } from '../../../../src/std/json/large-json.ts'
import { Transit } from '../../../../src/net/flow/transit.ts'
import { waitFor } from '../../../wait.ts'
import { forward, makeCall, pair, progress, result, stopNodes } from '../../../mcp/forwarding/lane-rig.ts'

afterEach(stopNodes)

const MiB = 1024 * 1024
const text = (bytes, letter = 'x') => `"€${letter.repeat(bytes)}"`
const large = (value) => resultOutcome(LargeJson.of(['{"data":', value, '}'].map((piece) => Buffer.from(piece))))
const callOf = (id) => makeCall({}, { context: { principal: { id, roles: [] } } })

async function started(options, calls) {
  const [a, b] = await pair(options)
  const forwarded = calls.map((call) => forward(a, b, call))
  await waitFor('the calls', () => b.serving.length === calls.length)
  return { a, b, forwarded }
}

it('delivers 100 results of 2 MB that end together', async () => {
  const { b, forwarded } = await started(
    {},
    Array.from({ length: 100 }, () => makeCall()),
  )
  const outcome = large(text(2_000_000))
  for (const served of b.serving) served.end(outcome)
  for (const { promise } of forwarded) expect((await promise).large?.size).toBe(outcome.large.size)
  expect(forwarded[99].outcome.result === outcome.result).toBe(true)
})

it('carries arguments, events and results of over 16 MiB, in the order of their call', async () => {
  const big = text(17 * MiB)
  const call = makeCall({}, { params: big })
  const { b, forwarded } = await started({}, [call])
  const [served] = b.serving
  expect(served.call.params === big).toBe(true)
  served.onEvent({ seq: 1, message: big })
  served.onEvent(progress(2))
  served.end(result(big))
  expect((await forwarded[0].promise).result === big).toBe(true)
  expect(forwarded[0].seqs).toEqual([1, 2])
  expect(forwarded[0].received[0] === big).toBe(true)
})

it("lets small calls, and another caller's large result, pass a backlog", async () => {
  const greedy = Array.from({ length: 10 }, () => callOf('greedy'))
  const { b, forwarded } = await started({}, [...greedy, callOf('greedy'), callOf('greedy'), callOf('modest')])
  const order = []
  forwarded.forEach(({ promise }, at) => void promise.then(() => order.push(at)))
  for (const served of b.serving.slice(0, 10)) served.end(large(text(8 * MiB)))
  b.serving[10].end(result('1'))
  b.serving[11].end(large(text(100_000)))
  b.serving[12].end(large(text(MiB)))
  await Promise.all(forwarded.map(({ promise }) => promise))
  expect(order.slice(0, 4)).toEqual([10, 11, 12, 0])
})

it("drops only the largest quota owner's results at the limit, and blames no server", async () => {
  const transit = new Transit({ clock: realClock, bytesMax: 20 * MiB })
  const calls = [...Array.from({ length: 10 }, () => callOf('greedy')), callOf('modest'), callOf('modest')]
  const { b, forwarded } = await started({ transit }, calls)
  for (const served of b.serving) served.end(large(text(4 * MiB)))
  const outcomes = await Promise.all(forwarded.map(({ promise }) => promise))
  expect(outcomes.slice(10).map(({ kind }) => kind)).toEqual(['result', 'result'])
  const dropped = outcomes.filter(({ kind }) => kind === 'unknown')
  expect(dropped).toHaveLength(7)
  for (const outcome of dropped) expect(verdictOf(calls[0], outcome, 1, 1000)).toBe('neutral')
  expect(transit.budget.used).toBe(0)
})

it('releases what waits when the link closes, and a drain waits until then', async () => {
  const transit = new Transit({ clock: realClock })
  let active = 0
  const traffic = { begin: () => (active += 1), end: () => (active -= 1) }
  const { a, b, forwarded } = await started({ transit, traffic }, [makeCall(), makeCall()])
  b.valve.isShut = true
  for (const served of b.serving) served.end(large(text(4 * MiB)))
  await waitFor('the backlog', () => active === 2 && transit.budget.used > 4 * MiB)
  b.transport.disconnect(a.node)
  for (const { promise } of forwarded) expect((await promise).kind).toBe('unknown')
  expect([active, transit.budget.used]).toEqual([0, 0])
})

it("holds back some of a link's calls from the caller that has the most", async () => {
  const { a, b } = await started(
    { callsPerPeerMax: 20 },
    Array.from({ length: 18 }, () => callOf('greedy')),
  )
  expect(await forward(a, b, callOf('greedy')).promise).toMatchObject({
    kind: 'not-sent',
    error: { code: 'overloaded' },
  })
  forward(a, b, callOf('modest'))
  await waitFor('the modest call', () => b.serving.length === 19)
})
