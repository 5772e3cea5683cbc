import { expect, it } from 'vitest'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { lossNotice } from '../../../src/mcp/calls/loss-notice.ts'
import { modernRequest } from '../../e2e/modern-client.ts'
import { offer, replica } from '../routing/replicas.ts'
import { startGateway } from './gateway-under-test.ts'

const events = 'io.modelcontextprotocol/events'
const server = (name, extension = events) =>
  replica({
    server: name,
    node: 'n1',
    offer: offer({ initialize: JSON.stringify({ capabilities: { extensions: { [extension]: {} } } }) }),
  })
const result = (value) => ({ kind: 'result', result: JSON.stringify(value) })
const error = (code) => ({ kind: 'error', error: JSON.stringify({ code, message: 'no' }) })
const event = (cursor) => JSON.stringify({ method: 'notifications/events/event', params: { name: 'x', cursor } })

/** Servers that list one of their event types on each page. One without types fails. */
const serving =
  (types) =>
  ({ call, end }) => {
    const { name, cursor = '0' } = JSON.parse(call.params)
    const own = types[call.server]
    if (own === undefined) return end(error(-32_603))
    if (call.method !== 'events/list') return end(own.includes(name) ? result({ from: call.server }) : error(-32_023))
    const next = Number(cursor) + 1
    return end(result({ events: [{ name: own[cursor] }], nextCursor: own[next] && String(next) }))
  }

it('merges every page of every server, and names those that fail', async () => {
  const replicas = ['a', 'b', 'c'].map((name) => server(name))
  const { url } = await startGateway({ replicas, perform: serving({ a: ['x', 'y'], c: ['x'] }) })
  expect((await modernRequest(url, 'events/list')).result).toMatchObject({
    events: [{ name: 'a__x' }, { name: 'a__y' }, { name: 'c__x' }],
    _meta: { 'quorate/unlistedServers': ['b'] },
  })
})

it.each([
  [{ a: ['a__x'] }, 'a__x', 'a'],
  [{ a: ['x'], b: ['y'] }, 'y', 'b'],
  [{ a: ['x'], a_: ['x'] }, 'a___x', 'a_'],
])('among %j, finds %s at %s', async (types, name, from) => {
  const { url } = await startGateway({
    replicas: Object.keys(types).map((each) => server(each)),
    perform: serving(types),
  })
  expect((await modernRequest(url, 'events/poll', { name })).result.from).toBe(from)
})

it('lets a subscriber retry while its server is down', async () => {
  const down = { ...server('a'), status: 'failed', offer: null }
  const { url, show } = await startGateway({ replicas: [down] })
  expect((await modernRequest(url, 'events/stream', { name: 'x' })).error.data.code).toBe('server-unavailable')
  show([down, server('b')])
  expect((await modernRequest(url, 'events/poll', { name: 'a__x' })).error.data.code).toBe('server-unavailable')
})

it("does not hide another server's extension", async () => {
  const replicas = [server('a'), server('b'), server('c', 'org.example/c')]
  const { url } = await startGateway({ replicas, perform: ({ call, end }) => end(result({ from: call.server })) })
  const { extensions } = (await modernRequest(url, 'server/discover')).result.capabilities
  expect(extensions).toEqual({ [events]: {}, 'org.example/c': {} })
  expect((await modernRequest(url, 'example/list')).result.from).toBe('c')
})

it('reports an oversized event, and ends a stream before the cursor that follows a gap', async () => {
  const perform = ({ caller }) => {
    for (const [seq, message] of [
      [1, event('1')],
      [2, lossNotice],
      [4, event('4')],
    ])
      caller.onEvent({ seq, message }, {})
  }
  const { url, calls, gateway } = await startGateway({ replicas: [server('a')], perform })
  const answer = await modernRequest(url, 'events/stream', { name: 'a__x' })
  expect(answer.notifications).toMatchObject([{ params: { cursor: '1' } }, { method: 'notifications/events/error' }])
  expect(answer.result.resultType).toBe('complete')
  expect(calls[0].caller.cancelled.aborted).toBe(true)
  expect(gateway.counters()).toMatchObject({ streams: 0, activeCalls: 0 })
})

it.each([
  ['server', [true, true, false]],
  ['role', [false, false, false]],
])("serves the other servers only if the rate limit that is used up is a server's (%s)", async (scope, served) => {
  const limited = { kind: 'rejected', error: new OperatingError('rate-limited', 'used up', { details: { scope } }) }
  const { url } = await startGateway({
    replicas: [server('a'), server('b')],
    perform: (each) => (each.call.server === 'a' ? each.end(limited) : serving({ b: ['y'] })(each)),
  })
  const answers = [await modernRequest(url, 'events/list')]
  for (const name of ['y', 'x']) answers.push(await modernRequest(url, 'events/poll', { name }))
  expect(answers.map((answer) => answer.result !== undefined)).toEqual(served)
  expect(answers[2].error.message).toContain('used up')
})
