import { expect, it } from 'vitest'
import { fallBack } from '../../../src/mcp/calls/fallback.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'

const failure = (kind, code) => ({ kind, error: new OperatingError(code, code) })
const ok = { kind: 'result', result: '{}' }
const down = failure('not-sent', 'server-unavailable')
const lost = failure('unknown', 'outcome-unknown')
const denied = failure('rejected', 'denied')
/** The server answered, and a policy blocked the answer. */
const withheld = { ...denied, attempted: ok }

async function send(outcomes, { tool = 'write', ...more } = {}) {
  const sent = []
  const policy = { fallback: ['b', 'c'], tools: new Map([['read', { readOnly: true }]]) }
  const receive = fallBack({
    policyOf: () => policy,
    offers: ({ server }) => server in outcomes,
    receive: (...call) => receive(...call),
    clock: { monotonic: () => 400 },
  })(async (call, _, delivery) => {
    const outcome = outcomes[call.server]
    sent.push(call)
    if (outcome !== denied) delivery.attempts.push({ node: 'n', outcome: outcome.attempted ?? outcome })
    return outcome
  })
  const delivery = { tool, startedAt: 0, node: null, attempts: [] }
  const call = { server: 'a', method: 'tools/call', params: '{}', timeoutMs: null, ...more }
  const outcome = await receive(call, { cancelled: { aborted: false } }, delivery)
  return { outcome, sent, servers: sent.map(({ server }) => server).join(''), answeredBy: delivery.answeredBy }
}

it.each([
  ['an answer', 'write', { a: ok, b: ok }, 'a', ok, undefined],
  ['a server that is down', 'write', { a: down, b: down, c: ok }, 'abc', ok, 'c'],
  ['a call that may have run', 'write', { a: lost, b: ok }, 'a', lost, undefined],
  ['a fallback that may have run it', 'write', { a: down, b: lost, c: ok }, 'ab', lost, undefined],
  ['a repeatable call that may have run', 'read', { a: lost, b: ok }, 'ab', ok, 'b'],
  ['refusals after a call that may have run', 'read', { a: lost, b: down, c: down }, 'abc', lost, undefined],
  ['a fallback that the caller may not use', 'write', { a: down, b: denied, c: ok }, 'abc', ok, 'c'],
  ['a withheld answer', 'write', { a: down, b: withheld, c: ok }, 'ab', withheld, 'b'],
  ['a fallback without the tool', 'write', { a: down, c: denied }, 'ac', down, undefined],
])('handles %s', async (_, tool, outcomes, servers, outcome, answeredBy) => {
  expect(await send(outcomes, { tool })).toMatchObject({ servers, outcome, answeredBy })
})

it.each([{ approval: 'x' }, { continuation: {} }, { isBound: true }, { params: '{"task":{}}' }, { timeoutMs: 400 }])(
  'keeps a call with %j at its server',
  async (more) => expect((await send({ a: down, b: ok }, more)).servers).toBe('a'),
)

it("passes on the rest of the timeout, but not the first server's headers", async () => {
  const { sent } = await send({ a: down, b: ok }, { timeoutMs: 1000, forwardedHeaders: { 'x-token': 't' } })
  expect(sent[1]).toMatchObject({ timeoutMs: 600, fallbackFor: 'a' })
  expect(sent[1]).not.toHaveProperty('forwardedHeaders')
})
