/** Which caller gets the notifications of a shared process. */
import { expect, it } from 'vitest'
import { McpConnection } from '../../../../../src/mcp/upstream/connection/mcp-connection.ts'
import { defaultLimits } from '../../../../../src/mcp/upstream/limits.ts'
import { SharedSessions } from '../../../../../src/mcp/upstream/server/shared-sessions.ts'
import { Traffic } from '../../../../../src/replica/traffic.ts'
import { Random } from '../../../../../src/std/random.ts'
import { ManualClock } from '../../../../cluster/consensus/manual-clock.ts'

function start() {
  const clock = new ManualClock()
  const options = { server: 's', clock, limits: defaultLimits, random: new Random(1), log: { debug() {} }, mask: {} }
  const sessions = new SharedSessions(options)
  let pipe, lastId
  const openLink = (events) => {
    pipe = events
    return { hasStreams: false, request: (id) => (lastId = id), abandon: () => 'sent' }
  }
  const connection = new McpConnection({ ...options, audience: sessions, openLink })
  const traffic = new Traffic({}, { clock, maySleep: () => false })
  const time = { leftMs: 1000, timeoutMs: 1000, leftMaxMs: 2000 }
  traffic.connections = {
    call: (call, listener, cancelled) => connection.call(call, time, { ...call, listener }, cancelled),
  }
  const send = (method, who) => {
    const heard = []
    const call = { server: 's', method, params: '{}', origin: null, client: {}, context: { principal: { id: who } } }
    const outcome = traffic.call(
      call,
      { onEvent: (text) => heard.push(text), hasCaller: true },
      new AbortController().signal,
    )
    return { heard, outcome, tag: { _meta: { 'io.modelcontextprotocol/subscriptionId': lastId } } }
  }
  const notify = (name, params = {}) =>
    pipe.message(JSON.stringify({ jsonrpc: '2.0', method: `notifications/${name}`, params }), null)
  return { clock, sessions, connection, traffic, send, notify }
}

it('keeps an event stream open while heartbeats come, and gives nobody else its events', async () => {
  const { clock, connection, send, notify } = start()
  const stream = send('events/stream', 'ann')
  notify('events/active', { ...stream.tag, heartbeatMs: 60_000 })
  for (let beat = 0; beat < 100; beat += 1) {
    clock.advance(170_000)
    notify('events/heartbeat', stream.tag)
  }
  expect(stream.heard).toHaveLength(101)
  expect(connection.callsInFlight()).toEqual([])
  clock.advance(180_000)
  expect((await stream.outcome).kind).toBe('unknown')
  const call = send('tools/call', 'ann')
  for (const params of [stream.tag, call.tag, {}]) notify('events/event', params)
  expect(call.heard).toEqual([])
})

it("limits a caller's streams, and leaves headroom for calls and for others", async () => {
  const { connection, traffic, send } = start()
  const streams = Array.from({ length: 1024 }, () => send('events/stream', 'ann'))
  expect((await streams.at(-1).outcome).error.details.limit).toBe('eventStreams')
  const others = Array.from({ length: 102 }, (_, n) => send('events/stream', `user${n}`))
  expect(traffic.isBusy).toBe(false)
  send('tools/call', 'ann')
  expect(connection.callsInFlight()).toHaveLength(1)
  traffic.endStreams()
  expect((await others.at(-1).outcome).kind).toBe('result')
  expect(connection.hasEventStreams).toBe(false)
})

it('delivers streamed content where its call is certain, and otherwise names the setting', () => {
  const { sessions, send, notify } = start()
  notify('tool/streamContent')
  const ann = send('tools/call', 'ann')
  notify('tool/streamContent')
  expect(sessions.problem).toBeNull()
  const bob = send('tools/call', 'bob')
  notify('tool/streamContent')
  expect([ann.heard.length, bob.heard.length]).toEqual([1, 0])
  expect(sessions.problem).toContain('set isolation to session')
})
