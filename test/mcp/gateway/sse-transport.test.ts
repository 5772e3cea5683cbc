import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { SSEClientTransport } from '@modelcontextprotocol/sdk/client/sse.js'
import { describe, expect, it, onTestFinished } from 'vitest'
import type { HandoffHandler } from '../../../src/mcp/calls/call.ts'
import { NotificationRouter } from '../../../src/mcp/calls/notification-router.ts'
import { NotificationQueues } from '../../../src/mcp/calls/notification-queues.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import { realClock } from '../../../src/std/clock.ts'
import type { NodeId, ServerRequestId, SessionId } from '../../../src/model/ids.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { waitFor } from '../../wait.ts'
import {
  echo,
  filesReplica,
  initializeText,
  OpenStream,
  request,
  sqlReplica,
  startGateway,
  toolCall,
  type GatewayUnderTestOptions,
  type UnderTest,
} from './gateway-under-test.ts'
import { HandoffsInMemory, SessionsInMemory } from './ports-in-memory.ts'

type TestNode = UnderTest & { notificationQueues: NotificationQueues; handoffHandlers: Map<NodeId, HandoffHandler> }

/** The gateways of one cluster. They share sessions, and notifications travel between any two. */
async function startCluster(names: readonly string[], options: GatewayUnderTestOptions = {}): Promise<TestNode[]> {
  const sessions = new SessionsInMemory()
  const notificationQueues = new Map(
    names.map((name) => [name as NodeId, new NotificationQueues({ epoch: 1, clock: realClock })]),
  )
  sessions.onEnded((ids) => {
    for (const queues of notificationQueues.values()) queues.sessionsEnded(ids)
  })
  onTestFinished(() => {
    for (const queues of notificationQueues.values()) queues.stop()
  })
  const handoffHandlers = new Map<NodeId, HandoffHandler>()
  const nodes: TestNode[] = []
  for (const [self, own] of notificationQueues) {
    const closers = new Map<string, () => void>()
    const notifications: NotificationRouter = new NotificationRouter({
      self,
      notificationQueues: own,
      links: {
        nodes: () => [...notificationQueues.keys()].filter((node) => node !== self),
        open(node, reading, opening) {
          const reader = {
            at: (position: { epoch: number; seq: number }) => notifications.opened(node, reading, position),
            onNotification(notification: Parameters<NotificationRouter['onNotification']>[2]['notification']) {
              notifications.onNotification(node, reading, { epoch: 1, notification })
              return true
            },
            displaced: () => notifications.displaced(reading),
          }
          const close = notificationQueues.get(node)?.open(opening, reader)
          if (close !== undefined) closers.set(`${node} ${reading}`, close)
        },
        close: (node, reading) => closers.get(`${node} ${reading}`)?.(),
      },
    })
    const handoffs = new HandoffsInMemory(self, handoffHandlers)
    const under = await startGateway({ ...options, node: self, sessions, notifications, handoffs })
    nodes.push({ ...under, notificationQueues: own, handoffHandlers })
  }
  return nodes
}

/** An SDK client on HTTP+SSE. `streams` holds its stream, and `posts` receives its messages. */
async function connect(streams: UnderTest, posts: UnderTest = streams): Promise<Client> {
  const client = new Client({ name: 'old', version: '1' }, { capabilities: { roots: {} } })
  const transport = new SSEClientTransport(new URL(`${streams.origin}/sse`), {
    fetch: (url, init) => {
      const { pathname, search } = new URL(url)
      return fetch(`${init?.method === 'POST' ? posts.origin : streams.origin}${pathname}${search}`, init)
    },
  })
  await client.connect(transport)
  onTestFinished(() => client.close())
  return client
}

/** Opens a stream without an SDK, and returns it with its message endpoint. */
async function openStream({ origin }: UnderTest): Promise<{ stream: OpenStream; path: string; id: SessionId }> {
  const stream = new OpenStream(await fetch(`${origin}/sse`, { headers: { Accept: 'text/event-stream' } }))
  onTestFinished(() => stream.cancel())
  const text = await stream.until((sofar) => sofar.includes('\n\n'))
  const path = /^event: endpoint\ndata: (\/messages\?sessionId=\S+)\n\n/.exec(text)?.[1] ?? ''
  stream.text = ''
  return { stream, path, id: (/sessionId=([^&]+)/.exec(path)?.[1] ?? '') as SessionId }
}

function post({ origin }: UnderTest, path: string, body: string): Promise<Response> {
  return fetch(`${origin}${path}`, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body })
}

describe.each([
  ['the same node', ['n1']],
  ['another node', ['n1', 'n2']],
])('an HTTP+SSE client that posts to %s', (_, names) => {
  const start = async (options: GatewayUnderTestOptions = {}) => {
    const nodes = await startCluster(names, options)
    const [streams, posts] = [nodes[0], nodes.at(-1)]
    if (streams === undefined || posts === undefined) throw new Error('no nodes')
    return { streams, posts }
  }

  it('initializes, lists and calls, and gets progress before the result', async () => {
    const { streams, posts } = await start()
    const client = await connect(streams, posts)
    expect(client.getServerVersion()).toEqual({ name: 'quorate', version: '0.0.1' })
    expect((await client.listTools()).tools.map(({ name }) => name)).toContain('sql__query')
    const progress: number[] = []
    const call = client.callTool({ name: 'files__read', arguments: { n: 1 } }, undefined, {
      onprogress: (heard) => void progress.push(heard.progress),
    })
    const performed = await waitFor('the call', () => streams.calls[0])
    const token = /"progressToken":([^,}]+)/.exec(performed.call.params)?.[1]
    const params = asJsonText(`{"progressToken":${token},"progress":1}`)
    performed.notify({ method: 'notifications/progress', params })
    await waitFor('the progress', () => progress.length === 1)
    echo(performed)
    expect((await call).structuredContent).toMatchObject({ name: 'read', arguments: { n: 1 } })
    expect(streams.sessions.all()).toMatchObject([{ path: '/mcp', transport: 'sse', protocolVersion: '2025-11-25' }])
  })

  it('gets its ids back byte for byte, in completion order, without event ids', async () => {
    const { streams, posts } = await start()
    const { stream, path } = await openStream(streams)
    expect((await post(posts, path, initializeText())).status).toBe(202)
    for (const id of ['"7"', '7', '12345678901234567890']) {
      expect((await post(posts, path, toolCall({ id, tool: 'files__wait' }))).status).toBe(202)
    }
    for (const at of [2, 1, 0])
      streams.calls[at]?.end({ kind: 'result', result: asJsonText('{"big":98765432109876543210}') })
    const text = await stream.until((sofar) => sofar.split('"big"').length === 4)
    const lines = text.split('\n').filter((line) => line.startsWith('data: '))
    expect(lines.slice(1)).toEqual(
      ['12345678901234567890', '7', '"7"'].map(
        (id) => `data: {"jsonrpc":"2.0","id":${id},"result":{"big":98765432109876543210}}`,
      ),
    )
    expect(text).not.toMatch(/^id:/m)
  })

  it('receives server requests, and its responses and cancellations are passed on', async () => {
    const { streams, posts } = await start()
    const client = await connect(streams, posts)
    const aborted = new AbortController()
    const call = client.callTool({ name: 'files__wait' }, undefined, { signal: aborted.signal })
    const performed = await waitFor('the call', () => streams.calls[0])
    const serverRequestId = 'q.n1.1.1.x' as ServerRequestId
    performed.onEvent(`{"jsonrpc":"2.0","id":"${serverRequestId}","method":"ping"}`)
    const message = await waitFor('the answer', () => streams.control[0]?.message)
    expect(message).toEqual({ kind: 'answer', serverRequestId, result: '{}' })
    aborted.abort()
    await expect(call).rejects.toThrow('abort')
    await waitFor('the cancel', () => performed.signal.aborted)
  })

  it('receives nothing more for a call that it cancelled', async () => {
    const { streams, posts } = await start({ ignoresCancellation: true })
    const { stream, path } = await openStream(streams)
    await post(posts, path, initializeText())
    await post(posts, path, toolCall({ id: '1', tool: 'files__wait' }))
    const cancel = '{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":1}}'
    await post(posts, path, cancel)
    const performed = streams.calls[0]
    expect(performed?.signal.aborted).toBe(true)
    performed?.onEvent('{"late":"event"}')
    performed?.end({ kind: 'result', result: asJsonText('{"late":"result"}') })
    await waitFor('the end', () => streams.gateway.counters().activeCalls === 0)
    await post(posts, path, request('2', 'ping'))
    expect(await stream.until((text) => text.includes('"id":2'))).not.toContain('late')
  })

  it('receives notifications outside calls, with translated names', async () => {
    const { streams, posts } = await start()
    const { stream, path, id } = await openStream(streams)
    await post(posts, path, initializeText())
    await stream.until((text) => text.includes('"serverInfo"'))
    const message = asJsonText('{"jsonrpc":"2.0","method":"notifications/tasks/status","params":{"taskId":"t"}}')
    posts.notificationQueues.put(id, { server: filesReplica.server, message })
    expect(await stream.until((text) => text.includes('taskId'))).toContain('"taskId":"files:t"')
    streams.show([filesReplica])
    expect(await stream.until((text) => text.includes('tools/list_changed'))).toContain('prompts/list_changed')
  })

  it('is told only of list changes that follow the initialize response', async () => {
    const { streams, posts } = await start()
    const { stream, path } = await openStream(streams)
    streams.show([filesReplica])
    await post(posts, path, initializeText())
    await stream.until((text) => text.includes('protocolVersion'))
    streams.show([sqlReplica])
    await stream.until((text) => text.includes('prompts/list_changed'))
    expect(stream.events.map(({ message }) => (message as { method?: string }).method)).toEqual([
      undefined,
      'notifications/tools/list_changed',
      'notifications/resources/list_changed',
      'notifications/prompts/list_changed',
    ])
  })

  it('counts as active work until its call ends, although no HTTP request is open', async () => {
    let active = 0
    const during: GatewayUnderTestOptions['during'] = async (work) => {
      active += 1
      return work().finally(() => (active -= 1))
    }
    const { streams, posts } = await start({ during })
    const { stream, path } = await openStream(streams)
    await post(posts, path, initializeText())
    await post(posts, path, toolCall({ id: '1', tool: 'files__wait' }))
    expect(active).toBe(1)
    streams.calls[0]?.end({ kind: 'result', result: asJsonText('{"done":true}') })
    await stream.until((text) => text.includes('"done"'))
    await waitFor('the end', () => active === 0)
  })

  it('ends its session and its calls by closing its stream', async () => {
    const { streams, posts } = await start()
    const { stream, path, id } = await openStream(streams)
    await post(posts, path, initializeText())
    await post(posts, path, toolCall({ id: '1', tool: 'files__wait' }))
    await stream.cancel()
    await waitFor('the cancel', () => streams.calls[0]?.signal.aborted)
    expect(streams.sessions.find(id)).toBeUndefined()
    expect((await post(posts, path, request('2', 'ping'))).status).toBe(404)
    await waitFor('nothing left', () => posts.gateway.counters().activeCalls === 0)
    expect(streams.gateway.counters().streams).toBe(0)
  })

  it('is refused while the cluster cannot open sessions, and succeeds afterwards', async () => {
    const { streams, posts } = await start()
    const { stream, path } = await openStream(streams)
    streams.sessions.failure = new OperatingError('no-quorum', 'no majority answers')
    const refused = await post(posts, path, initializeText())
    expect([refused.status, refused.headers.get('retry-after')]).toEqual([503, '1'])
    expect(await refused.json()).toMatchObject({ id: 0, error: { data: { code: 'no-quorum', retry: 'after' } } })
    streams.sessions.failure = null
    expect((await post(posts, path, initializeText())).status).toBe(202)
    await stream.until((text) => text.includes('"serverInfo"'))
  })

  it('has its calls cancelled when its stream ends, even if the session cannot be closed yet', async () => {
    const { streams, posts } = await start()
    const { stream, path, id } = await openStream(streams)
    await post(posts, path, initializeText())
    await post(posts, path, toolCall({ id: '1', tool: 'files__wait' }))
    streams.sessions.failure = new OperatingError('no-quorum', 'no majority answers')
    await stream.cancel()
    await waitFor('the cancel', () => streams.calls[0]?.signal.aborted)
    expect(streams.sessions.find(id)).toBeDefined()
    expect((await post(posts, path, request('2', 'ping'))).status).toBe(404)
    const touched = streams.sessions.touched.length
    await waitFor('the end of the call', () => streams.gateway.counters().activeCalls === 0)
    expect(streams.sessions.touched.length - touched).toBeLessThan(2)
  })

  it('leaves no session behind when its stream ends before its session is committed', async () => {
    const { streams, posts } = await start()
    const { stream, path } = await openStream(streams)
    const { sessions } = streams
    const [begun, commit] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const open = sessions.open.bind(sessions)
    sessions.open = async (opening) => {
      begun.resolve()
      await commit.promise
      return open(opening)
    }
    const answer = post(posts, path, initializeText())
    await begun.promise
    await stream.cancel()
    await waitFor('the end of the stream', () => streams.gateway.counters().streams === 0)
    commit.resolve()
    expect((await answer).status).toBe(404)
    expect([sessions.all(), streams.notificationQueues.counters.queues]).toEqual([[], 0])
  })

  it('gets unknown outcomes for its calls before a stopping node ends its stream', async () => {
    const { streams, posts } = await start()
    const { stream, path } = await openStream(streams)
    await post(posts, path, initializeText())
    await post(posts, path, toolCall({ id: '"one"', tool: 'files__wait' }))
    streams.gateway.abandonSessions()
    const text = await stream.until(() => false)
    expect(text).toMatch(/"id":"one","error":\{"code":-31003/)
    await waitFor('the end of the session', () => streams.sessions.all().length === 0)
    expect((await post(posts, path, request('2', 'ping'))).status).toBe(404)
  })

  it('gets the responses to its calls before the end of its session closes the stream', async () => {
    const { streams, posts } = await start()
    const { stream, path, id } = await openStream(streams)
    await post(posts, path, initializeText())
    await post(posts, path, toolCall({ id: '"one"', tool: 'files__wait' }))
    await streams.sessions.close(id)
    expect(await stream.until(() => false)).toMatch(/"id":"one","error":\{"code":-31003/)
    expect(streams.gateway.counters().streams).toBe(0)
  })
})

describe('the rules of HTTP+SSE', () => {
  const begun = async (limits = {}): Promise<{ under: TestNode; path: string; id: SessionId; stream: OpenStream }> => {
    const [under] = (await startCluster(['n1'], { limits })) as [TestNode]
    const opened = await openStream(under)
    expect((await post(under, opened.path, initializeText())).status).toBe(202)
    return { under, ...opened }
  }

  it('a failed handoff gets 503 if it can be retried and 502 if its outcome is unknown', async () => {
    const [streams, posts] = (await startCluster(['n1', 'n2'])) as [TestNode, TestNode]
    const { path } = await openStream(streams)
    await post(posts, path, initializeText())
    const n1 = 'n1' as NodeId
    const posted = async (): Promise<unknown[]> => {
      const { status, headers } = await post(posts, path, request('1', 'ping'))
      return [status, headers.get('retry-after')]
    }
    posts.handoffHandlers.set(n1, () => Promise.reject(new OperatingError('outcome-unknown', 'the link has gone')))
    expect(await posted()).toEqual([502, null])
    posts.handoffHandlers.delete(n1)
    expect(await posted()).toEqual([503, '1'])
  })

  it('a handoff is subject to the body limits', async () => {
    const limits = { bodiesBytesMax: 1000, bodyBytesMax: 900 }
    const [streams] = (await startCluster(['n1', 'n2'], { limits })) as [TestNode]
    const { path, id } = await openStream(streams)
    await post(streams, path, initializeText())
    const take = streams.handoffHandlers.get('n1' as NodeId)
    const size = async (bytes: number): Promise<number | undefined> =>
      (await take?.(id, Buffer.from(toolCall({ id: '1', tool: 'files__wait' }).padEnd(bytes))))?.status
    expect(await size(901)).toBe(413)
    expect(await size(900)).toBe(202)
    expect(await size(200)).toBe(503)
    streams.calls[0]?.end({ kind: 'result', result: asJsonText('{}') })
    await waitFor('the end', () => streams.gateway.counters().activeCalls === 0)
    expect(await size(200)).toBe(202)
  })

  it('no message is accepted before initialize', async () => {
    const [under] = (await startCluster(['n1'])) as [TestNode]
    const { path } = await openStream(under)
    expect((await post(under, path, request('1', 'ping'))).status).toBe(404)
    expect((await post(under, path, initializeText())).status).toBe(202)
    expect((await post(under, path, request('1', 'ping'))).status).toBe(202)
  })

  it('the idle timeout is two minutes, or the general one if that is shorter', async () => {
    const { under } = await begun()
    expect(under.sessions.all()).toMatchObject([{ idleMs: 120_000 }])
    const other = await begun({ sessionIdleMs: 90_000 })
    expect(other.under.sessions.all()).toMatchObject([{ idleMs: 90_000 }])
  })

  it('an open stream keeps its session alive', async () => {
    const { under, id } = await begun({ sseSessionIdleMs: 1000 })
    await waitFor('uses', () => under.sessions.touched.filter((touched) => touched === id).length > 3)
  })

  it('a second initialize, and one without a version, get an error on the stream', async () => {
    const { under, path, stream } = await begun()
    await post(under, path, initializeText())
    expect(await stream.until((text) => text.includes('"error"'))).toContain('already initialized')
    const other = await openStream(under)
    expect((await post(under, other.path, request('5', 'initialize'))).status).toBe(202)
    expect(await other.stream.until((text) => text.includes('"error"'))).toContain('"id":5,"error":{"code":-32602')
  })

  it.each([
    ['GET', '/messages?sessionId=x', 405],
    ['POST', '/sse', 405],
    ['DELETE', '/sse', 405],
    ['POST', '/messages', 400],
    ['POST', '/messages?sessionId=x', 404],
    ['POST', '/messages?sessionId=00000000-0000-4000-8000-000000000000', 404],
  ])('%s %s is %i', async (method, path, status) => {
    const { under } = await begun()
    const headers = { 'Content-Type': 'application/json' }
    const body = method === 'POST' ? { body: request('1', 'ping') } : {}
    expect((await fetch(`${under.origin}${path}`, { method, headers, ...body })).status).toBe(status)
  })

  it.each([
    ['{', 400],
    ['[]', 400],
    [`[${request('1', 'ping')}]`, 400],
    ['{"jsonrpc":"2.0","method":"notifications/initialized"}', 202],
  ])('a message %s is %i', async (body, status) => {
    const { under, path } = await begun()
    expect((await post(under, path, body)).status).toBe(status)
  })

  it('a session cannot be used through the other transport', async () => {
    const { under, id } = await begun()
    const headers = { 'Content-Type': 'application/json', Accept: 'application/json, text/event-stream' }
    const body = request('1', 'ping')
    const there = await fetch(under.url, { method: 'POST', headers: { ...headers, 'Mcp-Session-Id': id }, body })
    expect(there.status).toBe(404)
    const opened = await fetch(under.url, { method: 'POST', headers, body: initializeText() })
    const path = `/messages?sessionId=${opened.headers.get('mcp-session-id')}`
    expect((await post(under, path, body)).status).toBe(404)
  })

  it('refuses foreign origins, streams beyond the limit, and requests late in a drain', async () => {
    const { under, path } = await begun({ sseStreamsMax: 1 })
    const get = (headers: Record<string, string>) =>
      fetch(`${under.origin}/sse`, { headers: { Accept: 'text/event-stream', ...headers } })
    expect((await get({ Origin: 'https://evil.example' })).status).toBe(403)
    expect((await get({})).status).toBe(503)
    under.setAccepts('known-sessions')
    expect((await post(under, path, request('1', 'ping'))).status).toBe(202)
    under.setAccepts('endings')
    expect((await post(under, path, request('1', 'ping'))).status).toBe(503)
  })

  it('a stream that is never initialized is closed and leaves nothing behind', async () => {
    const [under] = (await startCluster(['n1'], { limits: { sessionIdleMs: 80 } })) as [TestNode]
    const { stream } = await openStream(under)
    await stream.until(() => false)
    expect([under.gateway.counters().streams, under.notificationQueues.counters.queues]).toEqual([0, 0])
  })

  it('a stream closed before initialize leaves nothing behind', async () => {
    const [under] = (await startCluster(['n1'], { limits: { sessionIdleMs: 4000 } })) as [TestNode]
    const { stream } = await openStream(under)
    expect(under.gateway.counters().streams).toBe(1)
    await stream.cancel()
    await waitFor('the end', () => under.gateway.counters().streams === 0)
    expect(under.notificationQueues.counters.queues).toBe(0)
    // The sweep finds only the stream that is still open.
    const other = await openStream(under)
    await other.stream.until(() => false)
    expect(under.logged.filter(({ event }) => event === 'mcp-session-ended').map(({ fields }) => fields)).toEqual([
      { session: other.id.slice(0, 8) },
    ])
  })
})
