import { afterEach, describe, expect, it } from 'vitest'
import { asJsonText, toJsonText } from '../../../../../src/std/json/json-text.ts'
import type { ConfiguredServer } from '../../../../../src/model/server/configured-server.ts'
import type { ServerRequestId, ServerName, SessionId } from '../../../../../src/model/ids.ts'
import { waitFor } from '../../../../wait.ts'
import { startAskingServer, type AskingServer, type OpenCall } from '../asking-http-server.ts'
import {
  addSession,
  parseMessage,
  httpServer,
  startUpstreams,
  testNode,
  type CallOptions,
  type Received,
  type UnderTest,
} from '../upstreams-under-test.ts'

let running: UnderTest[] = []
let servers: AskingServer[] = []

afterEach(async () => {
  await Promise.all(running.map((one) => one.stop()))
  await Promise.all(servers.map((server) => server.close()))
  running = []
  servers = []
})

const name = 'http' as ServerName
const askable = { capabilities: { elicitation: {} } }

async function start(
  hasSessions: boolean,
  options: Partial<ConfiguredServer> = {},
  serverOptions: { refusedLevel?: string; unsubscribed?: Promise<void> } = {},
) {
  const server = await startAskingServer({ hasSessions, ...serverOptions })
  servers.push(server)
  const test = await startUpstreams([{ ...httpServer(name, server.url), ...options }])
  running.push(test)
  await test.ready(name)
  return {
    server,
    test,
    a: addSession(test, 'a', askable),
    b: addSession(test, 'b', askable),
    c: addSession(test, 'c'),
  }
}

/** Starts a call and waits until it reaches the server. */
async function open({ server, test }: { server: AskingServer; test: UnderTest }, tool: string, options: CallOptions) {
  const received: Received[] = []
  const outcome = test.call(name, tool, {}, { ...options, received })
  const call: OpenCall = await waitFor('the call', () => server.calls.get(tool))
  return { received, outcome, call }
}

const requestsMatching = ({ received }: AskingServer, of: RegExp): string[] =>
  received.map(({ what }) => what).filter((what) => of.test(what))
const notificationsFor = (test: UnderTest, session: SessionId): Received[] =>
  test.notified.filter((notification) => notification.session === session).map(({ message }) => parseMessage(message))
const setLevel = (level: string) => ({ method: 'logging/setLevel', params: toJsonText({ level }) })
const subscribe = (uri: string) => ({ method: 'resources/subscribe', params: toJsonText({ uri }) })
const unsubscribe = (uri: string) => ({ method: 'resources/unsubscribe', params: toJsonText({ uri }) })
const log = (level: string) => ({ method: 'notifications/message', params: { level, data: level } })
const updated = (uri: string) => ({ method: 'notifications/resources/updated', params: { uri } })
/** Sends an unattributable message, and returns how many have been dropped so far. */
function dropped({ server, test }: { server: AskingServer; test: UnderTest }): number {
  server.announce(log('error'))
  return test.log.lines.filter(({ event }) => event === 'upstream-notification-dropped').length
}
const levelsOf = (received: Received[]) => received.map(({ params }) => params?.['level'])

describe('a server-initiated request on a shared connection', () => {
  it('for a URL elicitation routes its completion to the same session, on any stream', async () => {
    const { server, test, a } = await start(false)
    const { received, call } = await open({ server, test }, 'one', { session: a })
    await waitFor('the GET stream', () => dropped({ server, test }) > 0)
    const params = { mode: 'url', elicitationId: 'e-1', url: 'https://example.com', message: 'Go there' }
    call.send({ id: 1, method: 'elicitation/create', params })
    await waitFor('the server request', () => received.length === 1)
    call.end()
    for (const elicitationId of ['e-2', 'e-1'])
      server.announce({ method: 'notifications/elicitation/complete', params: { elicitationId } })
    await waitFor('the queued message', () => test.notified.length > 0)
    expect(test.notified.map(({ session, message }) => [session, parseMessage(message).params])).toEqual([
      [a, { elicitationId: 'e-1' }],
    ])
  })

  it("for a URL elicitation in an error routes its completion to the call's session", async () => {
    const { server, test, a, b } = await start(false)
    const elicitation = { mode: 'url', url: 'https://example.com', message: 'Go there' }
    for (const [tool, session] of [['one', a] as const, ['two', b] as const]) {
      const { outcome, call } = await open({ server, test }, tool, { session })
      const elicitations = [7, { ...elicitation, elicitationId: tool }, { ...elicitation, elicitationId: 1 }]
      call.fail({ code: -32_042, message: 'First go there', data: { elicitations } })
      expect(await outcome).toMatchObject({ kind: 'error' })
    }
    await waitFor('the GET stream', () => dropped({ server, test }) > 0)
    for (const elicitationId of ['two', 'three', 'one'])
      server.announce({ method: 'notifications/elicitation/complete', params: { elicitationId } })
    await waitFor('the queued message', () => test.notified.length > 1)
    expect(test.notified.map(({ session, message }) => [session, parseMessage(message).params])).toEqual([
      [b, { elicitationId: 'two' }],
      [a, { elicitationId: 'one' }],
    ])
  })

  it('stays pending for as long as its call, even if the server is unreachable in between', async () => {
    const { server, test, a } = await start(false)
    const { received, outcome, call } = await open({ server, test }, 'one', { session: a })
    call.send({ id: 'first', method: 'elicitation/create', params: {} })
    await waitFor('the server request', () => received.length === 1)
    const back = server.away()
    await waitFor('a call that is not sent', async () => (await test.call(name, 'x')).kind === 'not-sent')
    back()
    await test.ready(name)
    call.send({ id: 'second', method: 'elicitation/create', params: {} })
    await waitFor('the next server request', () => received.length === 2)
    expect(received.map(({ method }) => method)).toEqual(['elicitation/create', 'elicitation/create'])
    test.upstreams.sendControl(a, {
      kind: 'answer',
      serverRequestId: received[0]?.id as ServerRequestId,
      result: asJsonText('{"x":1}'),
    })
    await waitFor('the answer', () => server.received.some(({ message }) => message.id === 'first'))
    call.end()
    expect((await outcome).kind).toBe('result')
    await waitFor('the end of the other', () => test.connections.serverRequests.count === 0)
    expect(test.notified.map(({ message }) => parseMessage(message).method)).toEqual(['notifications/cancelled'])
  })

  it("is not cancelled by an ambiguous cancellation outside a call's stream", async () => {
    const { server, test, a, b } = await start(false)
    const one = await open({ server, test }, 'one', { session: a })
    const two = await open({ server, test }, 'two', { session: b })
    const cancel = { method: 'notifications/cancelled', params: { requestId: 0 } }
    for (const { call } of [one, two]) call.send({ id: 0, method: 'elicitation/create', params: {} })
    await waitFor('the server requests', () => one.received.length + two.received.length === 2)
    await waitFor('the GET stream', () => dropped({ server, test }) > 0)
    const before = dropped({ server, test })
    server.announce(cancel)
    await waitFor('what follows', () => dropped({ server, test }) > before + 1)
    expect(test.connections.serverRequests.count).toBe(2)
    two.call.send(cancel)
    await waitFor('the cancel', () => two.received.length === 2)
    server.announce(cancel)
    await waitFor('the other cancel', () => one.received.length === 2)
    for (const { call } of [two, one]) call.end()
  })

  it('goes to the client of the call whose stream carried it', async () => {
    const { server, test, a, b } = await start(false)
    const one = await open({ server, test }, 'one', { session: a })
    const two = await open({ server, test }, 'two', { session: b })
    for (const { call } of [two, one]) call.send({ id: 0, method: 'elicitation/create', params: {} })
    await waitFor('the server requests', () => one.received.length + two.received.length === 2)
    test.upstreams.sendControl(b, {
      kind: 'answer',
      serverRequestId: two.received[0]?.id as ServerRequestId,
      result: asJsonText('{"from":"b"}'),
    })
    const answer = await waitFor('the answer', () => server.received.find(({ what }) => what === 'answer'))
    expect(answer.message).toEqual({ jsonrpc: '2.0', id: 0, result: { from: 'b' } })
    for (const { call } of [two, one]) call.end()
    expect([(await one.outcome).kind, (await two.outcome).kind]).toEqual(['result', 'result'])
  })

  it('about a client task goes to that client, on any stream', async () => {
    const { server, test, a, b } = await start(false)
    const one = await open({ server, test }, 'one', { session: a })
    const two = await open({ server, test }, 'two', { session: b })
    await waitFor('the GET stream', () => dropped({ server, test }) > 0)
    const begin = async ({ call, received }: typeof one, session: SessionId, taskId: string): Promise<void> => {
      const before = received.length
      call.send({ id: taskId, method: 'sampling/createMessage', params: { task: {} } })
      const serverRequest = (await waitFor('the server request', () => received[before])).id as ServerRequestId
      test.upstreams.sendControl(session, {
        kind: 'answer',
        serverRequestId: serverRequest,
        result: toJsonText({ task: { taskId } }),
      })
    }
    await begin(one, a, 'of a')
    await begin(one, a, 'of both')
    await begin(two, b, 'of both')
    const get = (taskId: string) => ({ id: `get ${taskId}`, method: 'tasks/get', params: { taskId } })
    two.call.send(get('of a'))
    await waitFor("the request in another session's call", () => notificationsFor(test, a).length === 1)
    server.announce(get('of a'))
    await waitFor('the request outside a call', () => notificationsFor(test, a).length === 2)
    two.call.send(get('of both'))
    await waitFor('the request in its own call', () => two.received.length === 2)
    expect([...notificationsFor(test, a), two.received[1]].map((received) => received?.params)).toEqual([
      { taskId: 'of a' },
      { taskId: 'of a' },
      { taskId: 'of both' },
    ])
    for (const taskId of ['of both', 'of nobody']) server.announce(get(taskId))
    const refused = await waitFor('the refusals', () => {
      const answers = server.received.filter(({ what, message }) => what === 'answer' && 'error' in message)
      return answers.length === 2 ? answers : undefined
    })
    expect(refused.map(({ message }) => message.id)).toEqual(['get of both', 'get of nobody'])
    expect([one.received.length, notificationsFor(test, a).length, notificationsFor(test, b).length]).toEqual([2, 2, 0])
    for (const { call } of [two, one]) call.end()
  })

  it.each([
    ['that came on no stream of a call', 'announce'],
    ['whose client accepts no server requests', 'unable'],
    ["of an operator's call", 'nobody'],
  ])('%s is refused', async (_what, way) => {
    const { server, test, a, c } = await start(false)
    const options = { announce: { session: a }, unable: { session: c } }[way] ?? {}
    const { received, call } = await open({ server, test }, 'one', options)
    const serverRequest = { id: 'q', method: 'elicitation/create', params: {} }
    await waitFor('the answer', () => {
      if (way === 'announce') server.announce(serverRequest)
      else call.send(serverRequest)
      return server.received.find(({ what }) => what === 'answer')
    })
    expect(server.received.find(({ what }) => what === 'answer')?.message).toMatchObject({
      id: 'q',
      error: { code: -32_601 },
    })
    expect([received, test.notified]).toEqual([[], []])
  })
})

it("a server-initiated request on the GET stream extends the deadlines of its connection's calls", async () => {
  const { server, test, a } = await start(true, { timeoutMs: 150, timeoutMaxMs: 60_000 })
  const first = await open({ server, test }, 'first', { session: a, timeoutMs: 10_000 })
  first.call.end()
  await first.outcome
  const requestedAt = performance.now()
  const { call, outcome } = await open({ server, test }, 'asks', { session: a })
  server.announce({ id: 'q', method: 'elicitation/create', params: {} })
  await waitFor('the server request', () => notificationsFor(test, a).length > 0)
  await waitFor('more than the time', () => performance.now() > requestedAt + 600)
  call.end()
  expect((await outcome).kind).toBe('result')
})

describe('log messages on a shared connection', () => {
  it("are dropped outside a call's stream, even while a call is in flight", async () => {
    const { server, test, a } = await start(false)
    const { received, call } = await open({ server, test }, 'one', { session: a })
    await waitFor('the GET stream', () => dropped({ server, test }) > 0)
    call.end()
    expect([received, test.notified]).toEqual([[], []])
  })

  it("keep the level confirmed to one session when another session's level is refused later", async () => {
    const { server, test, a, b } = await start(false, {}, { refusedLevel: 'debug' })
    const refused = test.call(name, '', {}, { session: a, ...setLevel('debug') })
    const taken = test.call(name, '', {}, { session: b, ...setLevel('notice') })
    expect([(await refused).kind, (await taken).kind]).toEqual(['error', 'result'])
    await waitFor('the level of the other', () =>
      requestsMatching(server, /setLevel/).includes('logging/setLevel info'),
    )
  })

  it('are requested at the most verbose level and filtered per session', async () => {
    const { server, test, a, b, c } = await start(false)
    expect((await test.call(name, '', {}, { session: a, ...setLevel('error') })).kind).toBe('result')
    expect((await test.call(name, '', {}, { session: b, ...setLevel('debug') })).kind).toBe('result')
    expect((await test.call(name, '', {}, { session: a, ...setLevel('warning') })).kind).toBe('result')
    expect(requestsMatching(server, /setLevel/)).toEqual(['logging/setLevel info', 'logging/setLevel debug'])
    const opened = await Promise.all([a, b, c].map((session) => open({ server, test }, session, { session })))
    for (const { call } of opened)
      for (const level of ['debug', 'info', 'notice', 'warning', 'odd']) call.send(log(level))
    await waitFor('the last', () => opened.every(({ received }) => levelsOf(received).includes('odd')))
    expect(opened.map(({ received }) => levelsOf(received))).toEqual([
      ['warning', 'odd'],
      ['debug', 'info', 'notice', 'warning', 'odd'],
      ['info', 'notice', 'warning', 'odd'],
    ])
    test.sessions.delete(b)
    test.upstreams.sessionsEnded([b])
    await waitFor('the level of those that are left', () => requestsMatching(server, /setLevel/).length === 3)
    expect(requestsMatching(server, /setLevel/)[2]).toBe('logging/setLevel info')
  })

  it('are all delivered while no session has set a level', async () => {
    const { server, test, c } = await start(false)
    const { received, call } = await open({ server, test }, 'one', { session: c })
    call.send(log('debug'))
    await waitFor('the message', () => received.length === 1)
    server.announce(log('error'))
    call.send(log('info'))
    await waitFor('the next', () => received.length === 2)
    expect([levelsOf(received), test.notified]).toEqual([['debug', 'info'], []])
  })

  it('follow the level in the session record, even if it was set through another node', async () => {
    const { server, test } = await start(false)
    const d = addSession(test, 'd', { level: 'debug' })
    const { received, call } = await open({ server, test }, 'one', { session: d })
    await waitFor('the level', () => requestsMatching(server, /setLevel/).length === 1)
    call.send(log('debug'))
    await waitFor('the message', () => received.length === 1)
    expect(requestsMatching(server, /setLevel/)).toEqual(['logging/setLevel debug'])
  })

  it('drop the level of a session that ended while changing it', async () => {
    const { server, test, a, b } = await start(false)
    await test.call(name, '', {}, { session: a, ...setLevel('debug') })
    const cancelling = new AbortController()
    const last = test.call(name, '', {}, { session: a, signal: cancelling.signal, ...setLevel('error') })
    test.sessions.delete(a)
    test.upstreams.sessionsEnded([a])
    cancelling.abort()
    expect((await last).kind).toBe('cancelled')
    await test.call(name, '', {}, { session: b, ...setLevel('error') })
    expect((await test.call(name, '', {}, { session: b, ...setLevel('info') })).kind).toBe('result')
    expect(requestsMatching(server, /setLevel/).at(-1)).toBe('logging/setLevel info')
  })

  it('keep their level when the server refuses another', async () => {
    const { server, test, a } = await start(false, {}, { refusedLevel: 'debug' })
    await test.call(name, '', {}, { session: a, ...setLevel('error') })
    const refused = await test.call(name, '', {}, { session: a, ...setLevel('debug') })
    expect(refused).toEqual({ kind: 'error', error: '{"code":-32602,"message":"not that level"}' })
    const { received, call } = await open({ server, test }, 'one', { session: a })
    for (const level of ['warning', 'error']) call.send(log(level))
    await waitFor('the message', () => received.length > 0)
    expect(levelsOf(received)).toEqual(['error'])
  })
})

describe('subscriptions on a shared connection', () => {
  it('are renewed only after a pending unsubscribe has been answered', async () => {
    const released = Promise.withResolvers<void>()
    const { server, test, a, b } = await start(false, {}, { unsubscribed: released.promise })
    await test.call(name, '', {}, { session: a, ...subscribe('a://1') })
    const ending = test.call(name, '', {}, { session: a, ...unsubscribe('a://1') })
    const beginning = test.call(name, '', {}, { session: b, ...subscribe('a://1') })
    await test.call(name, '', {}, { session: b, ...subscribe('a://2') })
    await waitFor('the end', () => requestsMatching(server, /unsubscribe a/).length === 1)
    released.resolve()
    expect([(await ending).kind, (await beginning).kind]).toEqual(['result', 'result'])
    expect(requestsMatching(server, /1/)).toEqual([
      'resources/subscribe a://1',
      'resources/unsubscribe a://1',
      'resources/unsubscribe a://1 is done',
      'resources/subscribe a://1',
    ])
  })

  it('are removed if the session ends while subscribing, and refused for an ended session', async () => {
    const { server, test, a } = await start(false)
    const call = test.call(name, '', {}, { session: a, ...subscribe('a://1') })
    test.sessions.delete(a)
    test.upstreams.sessionsEnded([a])
    expect((await call).kind).toBe('result')
    await waitFor('the end', () => requestsMatching(server, /subscribe/).includes('resources/unsubscribe a://1'))
    const late = await test.call(name, '', {}, { session: a, ...subscribe('a://2') })
    expect(late).toMatchObject({ kind: 'rejected', error: { code: 'not-found' } })
    const level = await test.call(name, '', {}, { session: a, ...setLevel('debug') })
    expect(level).toMatchObject({ kind: 'rejected', error: { code: 'not-found' } })
  })

  it('use one upstream subscription per resource and notify every subscribed session', async () => {
    const { server, test, a, b, c } = await start(false)
    for (const session of [a, b, a])
      expect((await test.call(name, '', {}, { session, ...subscribe('x://1') })).kind).toBe('result')
    await test.call(name, '', {}, { session: c, ...subscribe('x://2') })
    expect(requestsMatching(server, /subscribe/)).toEqual(['resources/subscribe x://1', 'resources/subscribe x://2'])
    for (const uri of ['x://1', 'x://1/part', 'x://10', 'x://2#part']) server.announce(updated(uri))
    await waitFor('the queued message', () => notificationsFor(test, c).length === 1)
    const urisOf = (session: SessionId) => notificationsFor(test, session).map(({ params }) => params?.['uri'])
    expect([urisOf(a), urisOf(b), urisOf(c)]).toEqual([
      ['x://1', 'x://1/part'],
      ['x://1', 'x://1/part'],
      ['x://2#part'],
    ])
    expect((await test.call(name, '', {}, { session: a, ...unsubscribe('x://1') })).kind).toBe('result')
    expect(requestsMatching(server, /unsubscribe/)).toEqual([])
    expect((await test.call(name, '', {}, { session: b, ...unsubscribe('x://1') })).kind).toBe('result')
    test.upstreams.sessionsEnded([c])
    await waitFor('the end of both', () => requestsMatching(server, /unsubscribe/).length === 2)
    expect(requestsMatching(server, /unsubscribe/)).toEqual([
      'resources/unsubscribe x://1',
      'resources/unsubscribe x://2',
    ])
  })

  it('to a URI that ends with a separator cover the resources below it', async () => {
    const { server, test, a } = await start(false)
    await test.call(name, '', {}, { session: a, ...subscribe('x://all/') })
    for (const uri of ['x://all', 'x://allways', 'x://all/one/two']) server.announce(updated(uri))
    await waitFor('the queued message', () => notificationsFor(test, a).length > 0)
    expect(notificationsFor(test, a).map(({ params }) => params?.['uri'])).toEqual(['x://all/one/two'])
  })

  it('are restored with the log level after a reconnect', async () => {
    const { server, test, a } = await start(true, { isolation: 'shared' })
    await test.call(name, '', {}, { session: a, ...subscribe('x://1') })
    await test.call(name, '', {}, { session: a, ...setLevel('debug') })
    server.forget()
    await waitFor('the second handshake', () => requestsMatching(server, /initialize$/).length === 2)
    await waitFor('the replay', () => requestsMatching(server, /subscribe|setLevel/).length === 4)
    expect(requestsMatching(server, /subscribe|setLevel/).sort()).toEqual([
      'logging/setLevel debug',
      'logging/setLevel debug',
      'resources/subscribe x://1',
      'resources/subscribe x://1',
    ])
    await waitFor('a change notification', () => {
      server.announce(updated('x://1'))
      return notificationsFor(test, a).length > 0
    })
  })

  it('are created from the record only for sessions pinned to this node', async () => {
    const { server, test } = await start(false)
    const subscriptions = [
      { server: name, uri: 'x://1' },
      { server: 'other' as ServerName, uri: 'x://2' },
    ]
    const d = addSession(test, 'd', { subscriptions, pins: new Map([[name, testNode]]) })
    addSession(test, 'e', { subscriptions: [{ server: name, uri: 'x://3' }] })
    const pins = { d: testNode, e: 'elsewhere', nobody: testNode }
    for (const [id, node] of Object.entries(pins))
      test.upstreams.pinned({ session: id as SessionId, server: name, node: node as typeof testNode })
    await waitFor('the subscription', () => requestsMatching(server, /subscribe/).length > 0)
    server.announce(updated('x://1'))
    await waitFor('the queued message', () => notificationsFor(test, d).length === 1)
    expect(requestsMatching(server, /subscribe/)).toEqual(['resources/subscribe x://1'])
  })

  it('end here when the session is pinned to another node', async () => {
    const { server, test, a } = await start(false)
    await test.call(name, '', {}, { session: a, ...subscribe('x://1') })
    test.upstreams.pinned({ session: a, server: name, node: 'elsewhere' as typeof testNode })
    await waitFor('the end of it here', () => requestsMatching(server, /unsubscribe/).length === 1)
    server.announce(updated('x://1'))
    expect(notificationsFor(test, a)).toEqual([])
  })

  it('follow local changes while the record lags behind', async () => {
    const { server, test, a } = await start(false)
    await test.call(name, '', {}, { session: a, ...subscribe('x://1') })
    await test.call(name, '', {}, { session: a, ...unsubscribe('x://1') })
    await test.call(name, '', {}, { session: a, ...subscribe('x://2') })
    addSession(test, 'a', { ...askable, subscriptions: [{ server: name, uri: 'x://1' }] })
    test.upstreams.pinned({ session: a, server: name, node: testNode })
    for (const uri of ['x://1', 'x://2']) server.announce(updated(uri))
    await waitFor('the queued message', () => notificationsFor(test, a).length > 0)
    expect(notificationsFor(test, a).map(({ params }) => params?.['uri'])).toEqual(['x://2'])
  })

  it('made through another node stay when the session adds more here', async () => {
    const { server, test } = await start(false)
    const d = addSession(test, 'd', { subscriptions: [{ server: name, uri: 'x://1' }] })
    await test.call(name, '', {}, { session: d, ...subscribe('x://2') })
    await waitFor('both', () => requestsMatching(server, /subscribe/).length === 2)
    for (const uri of ['x://1', 'x://2']) server.announce(updated(uri))
    await waitFor('the queued message', () => notificationsFor(test, d).length === 2)
  })

  it('adopted from the record end when the record drops them', async () => {
    const { server, test } = await start(false)
    const subscribed = { subscriptions: [{ server: name, uri: 'x://1' }] }
    const [d, e] = [addSession(test, 'd', subscribed), addSession(test, 'e', subscribed)]
    for (const session of [d, e]) test.upstreams.pinned({ session, server: name, node: testNode })
    addSession(test, 'd')
    server.announce(updated('x://1'))
    await waitFor('the queued message', () => notificationsFor(test, e).length === 1)
    expect(notificationsFor(test, d)).toEqual([])
  })
})

describe('an HTTP server with sessions', () => {
  it("gets one session per client, with that client's handshake, and a DELETE when it ends", async () => {
    const { server, test, a, c } = await start(true)
    expect(test.upstreams.statuses().get(name)?.isolation).toBe('session')
    const one = await open({ server, test }, 'one', { session: a })
    const two = await open({ server, test }, 'two', { session: c })
    expect(one.call.session).not.toBe(two.call.session)
    const opened = server.received.find(({ what, session }) => what === 'initialize' && session === one.call.session)
    expect(opened?.message.params).toMatchObject({
      capabilities: { elicitation: {} },
      clientInfo: { name: 'client a' },
    })
    one.call.end()
    await one.outcome
    test.upstreams.sessionsEnded([a])
    const left = await waitFor('the leave', () => server.received.find(({ what }) => what === 'DELETE'))
    expect(left.session).toBe(one.call.session)
  })

  it('has GET stream messages queued for the session, and call stream messages delivered to the call', async () => {
    const { server, test, a } = await start(true)
    const { received, call } = await open({ server, test }, 'one', { session: a })
    await waitFor('the queued message', () => {
      server.announce(log('debug'))
      return notificationsFor(test, a).length > 0
    })
    for (const what of [log('info'), updated('x://1'), { id: 1, method: 'roots/list' }]) call.send(what)
    await waitFor('the rest', () => received.length === 3)
    expect(received.map(({ method }) => method)).toEqual([
      'notifications/message',
      'notifications/resources/updated',
      'roots/list',
    ])
  })

  it('that loses one gets a new one with the log level and subscriptions, and the affected calls are retried', async () => {
    const { server, test } = await start(true)
    const d = addSession(test, 'd', { level: 'error', subscriptions: [{ server: name, uri: 'x://1' }] })
    const first = await open({ server, test }, 'one', { session: d })
    server.forget()
    const calls = ['two', 'three'].map((tool) => open({ server, test }, tool, { session: d }))
    const [two, three] = await Promise.all(calls)
    expect(two?.call.session).toBe(three?.call.session)
    expect(two?.call.session).not.toBe(first.call.session)
    const said = server.received.filter(
      ({ session, what }) => session === two?.call.session && /subscribe|setLevel/.test(what),
    )
    expect(said.map(({ what }) => what).sort()).toEqual(['logging/setLevel error', 'resources/subscribe x://1'])
    for (const opened of [first, two, three]) opened?.call.end()
    for (const opened of [first, two, three]) expect((await opened?.outcome)?.kind).toBe('result')
  })
})

it('per-session connections receive notifications even while nearly as many others are closing', async () => {
  const { server, test } = await start(true, { isolatedMax: 20, timeoutMs: 60_000 })
  const enter = (prefix: string, length: number) =>
    Promise.all(
      Array.from({ length }, async (_, at) => {
        const session = addSession(test, `${prefix}${at}`)
        await open({ server, test }, session, { session })
        return session
      }),
    )
  for (const session of await enter('old', 19))
    test.upstreams.pinned({ session, server: name, node: 'another' as typeof testNode })
  const sessions = await enter('new', 20)
  await waitFor('delivery to all', () => {
    server.announce(updated('x://1'))
    return sessions.every((session) => notificationsFor(test, session).length > 0)
  })
})
