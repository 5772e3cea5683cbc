import { afterEach, describe, expect, it } from 'vitest'
import { nodeOfServerRequest } from '../../../../../src/mcp/calls/server-request-ids.ts'
import { asJsonText, toJsonText } from '../../../../../src/std/json/json-text.ts'
import type { UpstreamLimits } from '../../../../../src/mcp/upstream/limits.ts'
import type { ConfiguredServer } from '../../../../../src/model/server/configured-server.ts'
import type { ServerRequestId, ServerName, SessionId } from '../../../../../src/model/ids.ts'
import { waitFor } from '../../../../wait.ts'
import {
  addSession,
  parseMessage,
  messageOf,
  resultOf,
  startUpstreams,
  stdioServer,
  testNode,
  type Received,
  type UnderTest,
} from '../upstreams-under-test.ts'

let running: UnderTest[] = []

afterEach(async () => {
  await Promise.all(running.map((one) => one.stop()))
  running = []
})

const name = 'sessions' as ServerName
const askable = { capabilities: { elicitation: {} } }
const serverRequest = { method: 'elicitation/create', params: { message: 'Who?', _meta: { progressToken: 7, x: 1 } } }

async function start(
  server: Partial<ConfiguredServer> = {},
  limits: Partial<UpstreamLimits> = {},
): Promise<{ test: UnderTest; a: SessionId; b: SessionId }> {
  const test = await startUpstreams([{ ...stdioServer(name), ...server }], { exitGraceMs: 200, ...limits })
  running.push(test)
  await test.ready(name)
  return { test, a: addSession(test, 'a', askable), b: addSession(test, 'b', askable) }
}

/** Starts a call in which the server sends a request, and waits for that request. */
async function requested(test: UnderTest, session: SessionId, input: object = serverRequest) {
  const received: Received[] = []
  const call = test.call(name, 'ask', input, { session, received })
  const first = await waitFor('the server request', () => received[0])
  return { call, received, first, id: first.id as ServerRequestId }
}

const answered = async (call: ReturnType<UnderTest['call']>) => resultOf(await call).structuredContent
const notificationsFor = (test: UnderTest, session: SessionId): Received[] =>
  test.notified.filter((notification) => notification.session === session).map(({ message }) => parseMessage(message))

describe('a server-initiated request', () => {
  it('arrives in the call with an id that names this node, and is otherwise unchanged', async () => {
    const { test, a } = await start()
    const { call, first, id } = await requested(test, a)
    expect(nodeOfServerRequest(id)).toBe(testNode)
    expect(first.text).toBe(
      `{"jsonrpc":"2.0","id":"${id}","method":"elicitation/create","params":{"message":"Who?","_meta":{"progressToken":"${id}","x":1}}}`,
    )
    expect(test.connections.serverRequests.count).toBe(1)
    test.upstreams.sendControl(a, {
      kind: 'answer',
      serverRequestId: id,
      result: asJsonText('{"action":"accept","content":{"n":12345678901234567890}}'),
    })
    expect(await answered(call)).toMatchObject({ answer: { id: 'ask-1', result: { action: 'accept' } } })
    expect(test.connections.serverRequests.count).toBe(0)
  })

  it("gets the client's error unchanged", async () => {
    const { test, a } = await start()
    const { call, id } = await requested(test, a)
    const error = { code: -1, message: 'User rejected', data: { x: [1] } }
    test.upstreams.sendControl(a, { kind: 'refusal', serverRequestId: id, error: toJsonText(error) })
    expect(await answered(call)).toMatchObject({ answer: { id: 'ask-1', error } })
  })

  it('can be answered only once, and only by the session that received it', async () => {
    const { test, a, b } = await start()
    const { call, id } = await requested(test, a)
    test.upstreams.sendControl(b, { kind: 'answer', serverRequestId: id, result: asJsonText('{"from":"b"}') })
    test.upstreams.sendControl(a, {
      kind: 'answer',
      serverRequestId: `${id}x` as ServerRequestId,
      result: asJsonText('{"from":"guess"}'),
    })
    test.upstreams.sendControl(a, { kind: 'answer', serverRequestId: id, result: asJsonText('{"from":"a"}') })
    test.upstreams.sendControl(a, { kind: 'answer', serverRequestId: id, result: asJsonText('{"from":"a again"}') })
    expect(await answered(call)).toMatchObject({ answer: { result: { from: 'a' } } })
  })

  it("gets its own client's response even if another session's request has the same server id", async () => {
    const { test, a, b } = await start()
    const [one, two] = [await requested(test, a), await requested(test, b)]
    expect(one.id).not.toBe(two.id)
    test.upstreams.sendControl(b, { kind: 'answer', serverRequestId: two.id, result: asJsonText('{"from":"b"}') })
    test.upstreams.sendControl(a, { kind: 'answer', serverRequestId: one.id, result: asJsonText('{"from":"a"}') })
    expect(await answered(one.call)).toMatchObject({ answer: { id: 'ask-1', result: { from: 'a' } } })
    expect(await answered(two.call)).toMatchObject({ answer: { id: 'ask-1', result: { from: 'b' } } })
  })

  it("gets the client's progress with the server's original token", async () => {
    const { test, a } = await start()
    const { call, id } = await requested(test, a)
    const params = toJsonText({ progressToken: id, progress: 1, message: 'typing' })
    test.upstreams.sendControl(a, { kind: 'progress', serverRequestId: id, params })
    test.upstreams.sendControl(a, { kind: 'answer', serverRequestId: id, result: asJsonText('{}') })
    expect(await answered(call)).toMatchObject({ progress: [{ progressToken: 7, progress: 1, message: 'typing' }] })
  })

  it('that the server cancels is cancelled at the client, and a late response is dropped', async () => {
    const { test, a } = await start()
    const received: Received[] = []
    const call = test.call(name, 'withdraw', {}, { session: a, received })
    await waitFor('the cancel', () => received.length === 2)
    const [first, second] = received
    expect(second).toMatchObject({
      method: 'notifications/cancelled',
      params: { requestId: first?.id, reason: 'changed my mind' },
    })
    test.upstreams.sendControl(a, {
      kind: 'answer',
      serverRequestId: first?.id as ServerRequestId,
      result: asJsonText('{}'),
    })
    expect(await answered(call)).toEqual({ answer: 'none' })
  })

  it('sent after its call is queued for the session and can still be answered', async () => {
    const { test, a } = await start()
    await test.call(name, 'later', { delayMs: 20 }, { session: a })
    const notification = await waitFor('the queued message', () =>
      notificationsFor(test, a).find(({ method }) => method === 'roots/list'),
    )
    test.upstreams.sendControl(a, {
      kind: 'answer',
      serverRequestId: notification.id as ServerRequestId,
      result: asJsonText('{"roots":[]}'),
    })
    await waitFor('the answer', async () => {
      const { said } = resultOf(await test.call(name, 'who', {}, { session: a })).structuredContent as {
        said: string[]
      }
      return said.includes('answered {"roots":[]}')
    })
  })

  it("extends its call's deadline while it is pending", async () => {
    const { test, a } = await start({ timeoutMs: 150, timeoutMaxMs: 60_000 })
    // The first call opens the connection.
    await test.call(name, 'who', {}, { session: a, timeoutMs: 10_000 })
    const requestedAt = performance.now()
    const { call, id } = await requested(test, a)
    await waitFor('more than the time', () => performance.now() > requestedAt + 600)
    test.upstreams.sendControl(a, { kind: 'answer', serverRequestId: id, result: asJsonText('{"late":1}') })
    expect(await answered(call)).toMatchObject({ answer: { result: { late: 1 } } })
  })

  it('extends the deadline of an older call too, since either may have caused it', async () => {
    const { test, a } = await start({ timeoutMs: 150, timeoutMaxMs: 60_000 })
    await test.call(name, 'who', {}, { session: a, timeoutMs: 10_000 })
    const requestedAt = performance.now()
    const call = test.call(name, 'ask', serverRequest, { session: a })
    const received: Received[] = []
    void test.call(name, 'pause', { ms: 60_000, beats: 1 }, { session: a, received })
    const { id } = await waitFor('the server request', () => received[0])
    await waitFor('more than the time', () => performance.now() > requestedAt + 600)
    test.upstreams.sendControl(a, {
      kind: 'answer',
      serverRequestId: id as ServerRequestId,
      result: asJsonText('{"late":1}'),
    })
    expect(await answered(call)).toMatchObject({ answer: { result: { late: 1 } } })
  })

  it("stops extending its call's deadline once it is answered", async () => {
    const { test, a } = await start({ timeoutMs: 150, timeoutMaxMs: 60_000 })
    await test.call(name, 'who', {}, { session: a, timeoutMs: 10_000 })
    const { call, id } = await requested(test, a, { ...serverRequest, hangs: true })
    test.upstreams.sendControl(a, { kind: 'answer', serverRequestId: id, result: asJsonText('{}') })
    expect(messageOf(await call)).toMatch(/^server sessions did not answer tools\/call ask within \d+ ms$/)
  })

  it("that is cancelled after its call has ended is cancelled through the session's queue", async () => {
    const { test, a } = await start()
    const received: Received[] = []
    expect((await test.call(name, 'leave', { delayMs: 50 }, { session: a, received })).kind).toBe('result')
    await waitFor('the cancel', () => notificationsFor(test, a).length === 1)
    expect(notificationsFor(test, a)[0]).toMatchObject({
      method: 'notifications/cancelled',
      params: { requestId: received[0]?.id },
    })
    expect(received).toHaveLength(1)
  })

  it('goes to a call with an attached caller even if another call is newer', async () => {
    const { test, a } = await start()
    const waiting: Received[] = []
    const left: Received[] = []
    void test.call(name, 'pause', { ms: 60_000, beats: 1 }, { session: a, received: waiting })
    void test.call(name, 'ask', serverRequest, { session: a, received: left, isLeft: true })
    expect(await waitFor('the server request', () => waiting[0])).toMatchObject({ method: serverRequest.method })
    expect(left).toEqual([])
  })

  it('is cancelled at the client when its server dies', async () => {
    const { test, a } = await start()
    const { call, received, id } = await requested(test, a)
    await test.call(name, 'die', {}, { session: a })
    expect((await call).kind).toBe('unknown')
    expect(received[1]).toMatchObject({ method: 'notifications/cancelled', params: { requestId: id } })
    expect(test.connections.serverRequests.count).toBe(0)
  })

  it('is cancelled when too many newer ones are pending', async () => {
    const { test, a } = await start({}, { serverRequestsMax: 2 })
    const calls = [await requested(test, a), await requested(test, a), await requested(test, a)]
    const [first] = calls
    expect(await answered(first?.call ?? Promise.reject(new Error('no call')))).toMatchObject({
      answer: { result: { action: 'cancel' } },
    })
    expect(test.connections.serverRequests.count).toBe(2)
  })

  it('on a shared process is rejected unless it is a question, because it cannot be attributed', async () => {
    const { test, a } = await start({ isolation: 'shared' })
    const received: Received[] = []
    const outcome = await test.call(name, 'ask', { method: 'tasks/list', params: {} }, { session: a, received })
    expect(resultOf(outcome).structuredContent).toMatchObject({ answer: { error: { code: -32_601 } } })
    expect([received, test.notified]).toEqual([[], []])
  })
})

describe('the deadline of a call', () => {
  it('is extended by progress', async () => {
    const { test, a } = await start({ timeoutMs: 200 })
    await test.call(name, 'who', {}, { session: a, timeoutMs: 10_000 })
    const meta = { progressToken: 't' }
    const outcome = await test.call(name, 'pause', { ms: 60, beats: 8 }, { session: a, meta })
    expect(outcome.kind).toBe('result')
  })

  it('is not extended beyond timeoutMaxMs', async () => {
    const { test, a } = await start({ timeoutMs: 200, timeoutMaxMs: 400 })
    await test.call(name, 'who', {}, { session: a, timeoutMs: 10_000 })
    const meta = { progressToken: 't' }
    // The server would respond after five seconds.
    const outcome = await test.call(name, 'pause', { ms: 50, beats: 100 }, { session: a, meta })
    expect(outcome.kind).toBe('unknown')
    const [, took] =
      /^server sessions did not answer tools\/call pause within (\d+) ms; raise timeoutMaxMs/.exec(
        messageOf(outcome),
      ) ?? []
    expect(Number(took)).toBeGreaterThanOrEqual(400)
  })

  it('is not extended by progress if the caller set the timeout', async () => {
    const { test, a } = await start()
    // The first call opens the connection.
    await test.call(name, 'who', {}, { session: a })
    const meta = { progressToken: 't' }
    const outcome = await test.call(name, 'pause', { ms: 50, beats: 100 }, { session: a, meta, timeoutMs: 250 })
    expect(messageOf(outcome)).toBe('server sessions did not answer tools/call pause within 250 ms')
  })
})

describe('a task', () => {
  it.each(['session', 'shared'] as const)(
    "sends its updates to the session's queue after its call, with the call's token (%s)",
    async (isolation) => {
      const { test, a, b } = await start({ isolation })
      const received: Received[] = []
      const params = '{"name":"task","task":{"ttl":1000},"_meta":{"progressToken":"mine"}}'
      const outcome = await test.call(name, '', {}, { session: a, received, params })
      expect(outcome).toEqual({ kind: 'result', result: '{"task":{"taskId":"task-1","status":"working","ttl":null}}' })
      await waitFor('the queued message', () => notificationsFor(test, a).length === 2)
      expect(notificationsFor(test, a).map(({ text }) => text)).toEqual([
        '{"jsonrpc":"2.0","method":"notifications/progress","params":{"progressToken":"mine","progress":7}}',
        '{"jsonrpc":"2.0","method":"notifications/tasks/status","params":{"taskId":"task-1","status":"completed","ttl":null}}',
      ])
      expect([received, notificationsFor(test, b)]).toEqual([[], []])
    },
  )

  it('on a shared process is invisible to other sessions', async () => {
    const { test, a, b } = await start({ isolation: 'shared' })
    await test.call(name, '', {}, { session: a, params: '{"name":"task","task":{},"_meta":{"progressToken":1}}' })
    const requested = (method: string, session: SessionId) =>
      test.call(name, '', {}, { session, method, params: '{"taskId":"task-1"}' })
    for (const method of ['tasks/get', 'tasks/result', 'tasks/cancel'])
      expect(await requested(method, b)).toEqual({ kind: 'error', error: '{"code":-32602,"message":"Task not found"}' })
    expect(await requested('tasks/get', a)).toMatchObject({ kind: 'result' })
    const [own, other] = ['{"taskId":"task-1","ttl":null}', '{"taskId":"task-0","ttl":null}']
    expect(await requested('tasks/list', a)).toEqual({
      kind: 'result',
      result: `{"unusual":1,"tasks":[${other},${own}]}`,
    })
    expect(await requested('tasks/list', b)).toEqual({ kind: 'result', result: `{"unusual":1,"tasks":[${other}]}` })
  })
})

describe('a client task', () => {
  const sampling = { method: 'sampling/createMessage', params: { task: { ttl: 1 }, _meta: { progressToken: 'mine' } } }
  const task = (taskId: string) => asJsonText(`{"task":{"taskId":"${taskId}","status":"working","ttl":null}}`)
  const status = (taskId: string, more = '') =>
    ({
      kind: 'notification',
      server: null,
      method: 'notifications/tasks/status',
      params: asJsonText(`{"taskId":"${taskId}","status":"completed"${more}}`),
    }) as const

  /** Starts two servers that have each requested a task from the session. */
  async function startTwo() {
    const other = 'other' as ServerName
    const test = await startUpstreams([stdioServer(name), stdioServer(other, {}, name)], { exitGraceMs: 200 })
    running.push(test)
    await Promise.all([test.ready(name), test.ready(other)])
    const a = addSession(test, 'a', askable)
    const ids = new Map<ServerName, ServerRequestId>()
    for (const server of [name, other]) {
      const received: Received[] = []
      const call = test.call(server, 'ask', sampling, { session: a, received })
      const id = (await waitFor('the server request', () => received[0])).id as ServerRequestId
      test.upstreams.sendControl(a, { kind: 'answer', serverRequestId: id, result: task(`of ${server}`) })
      expect(await answered(call)).toMatchObject({ answer: { result: { task: { taskId: `of ${server}` } } } })
      ids.set(server, id)
    }
    const receivedBy = async (server: ServerName) =>
      resultOf(await test.call(server, 'who', {}, { session: a })).structuredContent as Record<string, unknown[]>
    return { test, a, other, serverRequestId: ids.get(name) as ServerRequestId, receivedBy }
  }

  it('reports its progress and status only to the server that requested it', async () => {
    const { test, a, other, serverRequestId: token, receivedBy } = await startTwo()
    const b = addSession(test, 'b', askable)
    const progress = (session: SessionId, value: number): void =>
      test.upstreams.sendControl(session, {
        kind: 'progress',
        serverRequestId: token,
        params: toJsonText({ progressToken: token, progress: value }),
      })
    progress(b, 1)
    progress(a, 2)
    for (const session of [b, a]) test.upstreams.sendControl(session, status('of sessions', ',"x":1.0'))
    test.upstreams.sendControl(a, status('of nobody'))
    expect(await receivedBy(name)).toMatchObject({
      progress: [{ progressToken: 'mine', progress: 2 }],
      statuses: [{ taskId: 'of sessions', status: 'completed', x: 1 }],
    })
    expect(await receivedBy(other)).toMatchObject({ progress: [], statuses: [] })
  })

  it("is the only entry that its server sees in the client's task list", async () => {
    const { test, a } = await startTwo()
    const { call, id } = await requested(test, a, { method: 'tasks/list', params: {} })
    const list = '{"tasks":[{"taskId":"of other"},{"taskId":"of sessions","x":1.0}],"y":2.0}'
    test.upstreams.sendControl(a, { kind: 'answer', serverRequestId: id, result: asJsonText(list) })
    expect(await answered(call)).toMatchObject({
      answer: { result: { tasks: [{ taskId: 'of sessions', x: 1 }], y: 2 } },
    })
  })
})
