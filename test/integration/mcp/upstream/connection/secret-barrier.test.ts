/** The messages that only a modern server sends. The simulator's tests of blocked secrets have the others. */
import { expect, it, onTestFinished } from 'vitest'
import { effectOfCall } from '../../../../../src/mcp/calls/effect.ts'
import { McpConnection } from '../../../../../src/mcp/upstream/connection/mcp-connection.ts'
import { defaultLimits } from '../../../../../src/mcp/upstream/limits.ts'
import { makeMask } from '../../../../../src/mcp/upstream/mask.ts'
import { secretFinders } from '../../../../../src/mcp/upstream/secret-finder.ts'
import { realClock } from '../../../../../src/std/clock.ts'
import { silentLog } from '../../../../../src/std/log/log.ts'
import { Random } from '../../../../../src/std/random.ts'

const secret = 'open-sesame-please'
const content = [{ type: 'text', text: secret }]

function connect() {
  const link = { kind: 'http', url: 'https://mcp.example.org', headers: { 'X-Api-Key': secret } }
  const [sent, cancelled, received] = [[], [], []]
  let events
  const connection = new McpConnection({
    server: 'desk',
    clock: realClock,
    random: new Random(1),
    log: silentLog,
    limits: defaultLimits,
    mask: makeMask(link, {}),
    findSecret: secretFinders({ link, endpoints: [] }, {}, () => true)(undefined),
    audience: { notified: (_, { text }) => received.push(JSON.parse(text)) },
    serverRequests: { lost() {} },
    ended() {},
    openLink(given) {
      events = given
      const abandon = (id) => (cancelled.push(id), 'sent')
      return { hasStreams: true, request: (id) => sent.push(id), abandon, answer() {}, release() {}, async close() {} }
    },
  })
  onTestFinished(() => connection.close())
  function call(method: string) {
    const request = { method, params: '{}', origin: null }
    const listener = { onEvent: (text) => received.push(JSON.parse(text)) }
    const time = { leftMs: 60_000, timeoutMs: 60_000, leftMaxMs: 60_000 }
    const outcome = connection.call(request, time, { ...request, listener }, new AbortController().signal)
    const id = sent.at(-1)
    const send = (message) => events.message(JSON.stringify({ jsonrpc: '2.0', ...message }), id)
    return { id, send, outcome, answer: (result) => (send({ id, result }), outcome) }
  }
  return { call, cancelled, received }
}

it.each([
  ['tools/call', { resultType: 'input_required', inputRequests: { a: { params: { message: secret } } } }, 'possible'],
  ['tasks/get', { taskId: 't', status: 'completed', result: { content } }, 'certain'],
  ['events/poll', { events: [{ data: { secret } }] }, 'certain'],
  ['vendor/method', { [secret]: 1 }, 'certain'],
])('blocks a result of %s, and keeps the effect of the call', async (method, result, effect) => {
  const outcome = await connect().call(method).answer(result)
  expect(JSON.parse(outcome.error)).toMatchObject({ code: -31_006, message: expect.stringContaining('[X-Api-Key]') })
  expect(effectOfCall(outcome)).toBe(effect)
})

it('ends a stream at an event with a secret, and tells the server', async () => {
  const { call, received, cancelled } = connect()
  const stream = call('events/stream')
  for (const data of ['first', secret, 'third']) stream.send({ method: 'notifications/events/event', params: { data } })
  expect(JSON.parse((await stream.outcome).error).message).toContain('an event was blocked')
  expect(JSON.stringify(received)).not.toContain(secret)
  expect([received[0].params.data, cancelled]).toEqual(['first', [stream.id]])
})

it('reports a task as failed if its notification has such a result', () => {
  const { call, received } = connect()
  const params = { taskId: 't', status: 'completed', result: { content } }
  call('tools/call').send({ method: 'notifications/tasks', params })
  expect(received.map((each) => each.params)).toEqual([
    { taskId: 't', status: 'failed', error: expect.objectContaining({ code: -31_006 }) },
  ])
})

it('fails only the call on whose stream a blocked request came', async () => {
  const { call } = connect()
  const [asking, other] = [call('tools/call'), call('tools/call')]
  asking.send({ id: 1, method: 'elicitation/create', params: { message: secret } })
  expect((await asking.answer({ content: [] })).kind).toBe('error')
  expect((await other.answer({ content: [] })).kind).toBe('result')
})
