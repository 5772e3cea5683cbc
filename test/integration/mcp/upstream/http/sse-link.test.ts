import type { IncomingMessage, ServerResponse } from 'node:http'
import { Server } from '@modelcontextprotocol/sdk/server/index.js'
import { SSEServerTransport } from '@modelcontextprotocol/sdk/server/sse.js'
import { CallToolRequestSchema, EmptyResultSchema, ListToolsRequestSchema } from '@modelcontextprotocol/sdk/types.js'
import { afterEach, describe, expect, it } from 'vitest'
import { waitFor } from '../../../../wait.ts'
import { openLink, type LinkUnderTest } from '../link-under-test.ts'
import { answerInitialize, listen, readMessage, sendEvent, type Message } from '../raw-http-server.ts'

const ends: (() => Promise<void>)[] = []

afterEach(async () => {
  for (const end of ends.splice(0)) await end()
})

function use(link: LinkUnderTest): LinkUnderTest {
  ends.unshift(() => link.close())
  return link
}

type Received = { readonly method: string; readonly url: string; readonly headers: IncomingMessage['headers'] }

async function serve(
  answer: (request: IncomingMessage, response: ServerResponse) => void,
): Promise<{ url: string; received: Received[] }> {
  const received: Received[] = []
  const { url, close } = await listen((request, response) => {
    received.push({ method: request.method ?? '', url: request.url ?? '', headers: request.headers })
    answer(request, response)
  })
  ends.push(close)
  return { url: url.replace(/\/mcp$/, '/sse'), received }
}

/** The SDK's HTTP+SSE server: `GET /sse` and `POST /messages?sessionId=`. */
async function serveSdk(): Promise<{ url: string; received: Received[]; sessions: Map<string, SSEServerTransport> }> {
  const sessions = new Map<string, SSEServerTransport>()
  const served = await serve((request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://x')
    if (request.method === 'GET' && pathname === '/sse') {
      const transport = new SSEServerTransport('/messages', response)
      sessions.set(transport.sessionId, transport)
      response.on('close', () => sessions.delete(transport.sessionId))
      void makeServer().connect(transport)
      return
    }
    const transport = sessions.get(searchParams.get('sessionId') ?? '')
    if (request.method === 'POST' && transport !== undefined) void transport.handlePostMessage(request, response)
    else response.writeHead(404).end()
  })
  return { ...served, sessions }
}

function makeServer(): Server {
  const server = new Server({ name: 'old', version: '1' }, { capabilities: { tools: {} } })
  server.setRequestHandler(ListToolsRequestSchema, () => ({ tools: [] }))
  server.setRequestHandler(CallToolRequestSchema, async ({ params }, { sendNotification, sendRequest }) => {
    if (params.name === 'asking') await sendRequest({ method: 'ping' }, EmptyResultSchema)
    if (params.name === 'chatty')
      for (let progress = 1; progress <= 3; progress += 1)
        await sendNotification({ method: 'notifications/progress', params: { progressToken: 7, progress } })
    return { content: [{ type: 'text', text: params.name }] }
  })
  return server
}

describe('an HTTP+SSE server', () => {
  it('is detected, opens a session and answers requests on its stream', async () => {
    const { url, received, sessions } = await serveSdk()
    const test = use(openLink(url, { headers: { Authorization: 'Bearer x' } }))
    expect(await test.begin()).toMatchObject({ kind: 'answer', message: { result: { serverInfo: { name: 'old' } } } })
    expect([test.link.hasSession, test.link.hasStreams]).toEqual([true, false])
    const answers = await Promise.all(['chatty', 'b', 'c'].map((name) => test.request('tools/call', { name })))
    expect(answers.map((answer) => (answer.kind === 'answer' ? answer.message['result'] : answer))).toEqual(
      ['chatty', 'b', 'c'].map((text) => ({ content: [{ type: 'text', text }] })),
    )
    expect(test.received.map(({ message, on }) => [message['params'], on])).toEqual(
      [1, 2, 3].map((progress) => [{ progressToken: 7, progress }, null]),
    )
    expect(received.slice(0, 2).map(({ method, url: path }) => `${method} ${path}`)).toEqual(['POST /sse', 'GET /sse'])
    for (const { headers } of received) expect(headers.authorization).toBe('Bearer x')
    expect(received.at(-1)?.headers['mcp-protocol-version']).toBe('2025-11-25')
    await test.link.close()
    await waitFor('the end of the session', () => sessions.size === 0)
  })

  it('receives the responses to its requests', async () => {
    const { url } = await serveSdk()
    const test = use(openLink(url))
    await test.begin()
    const called = test.request('tools/call', { name: 'asking' })
    const { message } = await waitFor('the server request', () => test.received[0])
    test.link.answer(JSON.stringify({ jsonrpc: '2.0', id: message['id'], result: {} }))
    expect((await called).kind).toBe('answer')
  })

  it('is not probed for Streamable HTTP if the transport is configured or already detected', async () => {
    const { url, received } = await serveSdk()
    const configured = use(openLink(url, { transport: 'sse' }))
    expect((await configured.begin()).kind).toBe('answer')
    expect(received[0]).toMatchObject({ method: 'GET', url: '/sse' })
    const first = use(openLink(url))
    expect((await first.begin()).kind).toBe('answer')
    const before = received.length
    const second = first.again()
    ends.unshift(() => second.link.close())
    expect((await second.begin()).kind).toBe('answer')
    expect(received[before]).toMatchObject({ method: 'GET', url: '/sse' })
  })

  it('is probed again when the detected transport stops working', async () => {
    let isOld = true
    const old = await serveSdk()
    const { url } = await serve((request, response) => {
      if (isOld && request.method === 'GET') {
        sendEvent(response)
        response.write(`event: endpoint\ndata: /messages\n\n`)
        streams.push(response)
        return
      }
      void readMessage(request).then((message) => {
        if (isOld && request.url !== '/messages') response.writeHead(405).end()
        else if (isOld) {
          response.writeHead(202).end()
          if (message.id !== undefined) sendEvent(streams[0] ?? response, { id: message.id, result: initialized })
        } else if (request.method !== 'POST') response.writeHead(405).end()
        else if (message.method === 'initialize') answerInitialize(response, message.id)
        else response.writeHead(202).end()
      })
    })
    const streams: ServerResponse[] = []
    const initialized = { protocolVersion: '2024-11-05', capabilities: {}, serverInfo: { name: 'x', version: '1' } }
    const first = use(openLink(url))
    expect((await first.begin()).kind).toBe('answer')
    expect(first.link.hasStreams).toBe(false)
    isOld = false
    streams[0]?.destroy()
    await waitFor('the end of the link', () => first.ends.length === 1)
    const second = first.again()
    ends.unshift(() => second.link.close())
    expect(await second.begin()).toMatchObject({ kind: 'not-sent' })
    const third = first.again()
    ends.unshift(() => third.link.close())
    expect((await third.begin()).kind).toBe('answer')
    expect(third.link.hasStreams).toBe(true)
    expect(old.received).toEqual([])
  })

  it.each([401, 403, 406, 500])('is not tried if the POST is refused with %d', async (status) => {
    const { url, received } = await serve((_, response) => response.writeHead(status).end())
    const test = use(openLink(url))
    expect((await test.begin()).kind).toBe(status === 500 ? 'unknown' : 'rejected')
    expect(received).toHaveLength(1)
  })

  it('is not tried if the refusal is a JSON-RPC response to initialize', async () => {
    const { url, received } = await serve((_, response) => {
      const error = { code: -32_602, message: 'Unsupported protocol version' }
      response.writeHead(400, { 'content-type': 'application/json' })
      response.end(JSON.stringify({ jsonrpc: '2.0', id: 1, error }))
    })
    const test = use(openLink(url))
    expect(await test.begin()).toMatchObject({ kind: 'answer', message: { error: { code: -32_602 } } })
    expect(received).toHaveLength(1)
  })

  it.each([400, 404, 405])(
    'is tried if the POST is refused with %d, and both refusals are reported',
    async (status) => {
      const { url } = await serve((request, response) =>
        response.writeHead(request.method === 'GET' ? 403 : status).end(),
      )
      const test = use(openLink(url))
      expect(await test.begin()).toMatchObject({ kind: 'not-sent' })
      expect(test.ends).toEqual([
        {
          kind: 'dead',
          reason: `refused Streamable HTTP with HTTP status ${status}, and refused its event stream with HTTP status 403`,
          statuses: [status, 403],
        },
      ])
    },
  )
})

/** A raw server. `post` handles each posted message and can write to `stream`. */
async function serveRaw(
  post: (message: Message, at: { response: ServerResponse; stream: ServerResponse }) => boolean,
  endpoint = (): string => '/messages?s=1',
): Promise<{ url: string; received: Received[]; test: LinkUnderTest; stream: () => ServerResponse }> {
  let stream: ServerResponse | undefined
  const { url, received } = await serve((request, response) => {
    if (request.method === 'GET') {
      stream = response
      sendEvent(response)
      response.write(`event: endpoint\ndata: ${endpoint()}\n\n`)
      return
    }
    void readMessage(request).then((message) => {
      if (stream === undefined || post(message, { response, stream })) return
      response.writeHead(202).end()
      const result = { protocolVersion: '2024-11-05', capabilities: {}, serverInfo: { name: 'x', version: '1' } }
      if (message.method === 'initialize') sendEvent(stream, { id: message.id, result })
    })
  })
  const test = use(
    openLink(url, { transport: 'sse', limits: { lingerMs: 20, cancelDelayMs: 100, notifyTimeoutMs: 50 } }),
  )
  return { url, received, test, stream: () => stream as unknown as ServerResponse }
}

describe('a failing HTTP+SSE server', () => {
  it('ends the link when its stream closes, with the cause', async () => {
    const { test, stream } = await serveRaw(() => false)
    await test.begin()
    void test.request('tools/call')
    stream().end()
    await waitFor('the end', () => test.ends.length === 1)
    expect(test.ends).toEqual([{ kind: 'dead', reason: 'closed its event stream' }])
    expect(await test.request('tools/call')).toMatchObject({ kind: 'not-sent', text: 'server s has no event stream' })
  })

  it.each([
    [400, 'rejected', 'server s refused with HTTP status 400'],
    [404, 'session-lost', ''],
    [502, 'unknown', 'server s answered with HTTP status 502'],
    [0, 'unknown', 'server s disconnected while receiving the request (UND_ERR_SOCKET)'],
  ])('that answers a POST with %d ends the request as %s', async (status, kind, text) => {
    const { test } = await serveRaw(({ method }, { response }) => {
      if (method !== 'tools/call') return false
      if (status === 0) response.destroy()
      else response.writeHead(status).end()
      return true
    })
    await test.begin()
    expect(await test.request('tools/call')).toMatchObject({ kind, text })
    expect(test.ends.map((end) => end.kind)).toEqual(status === 404 ? ['session-lost'] : [])
  })

  it('that lost the session still delivers responses in flight, and the rest end with the stream', async () => {
    const { test, stream } = await serveRaw(({ method }, { response }) => {
      if (method !== 'second') return false
      response.writeHead(404).end()
      return true
    })
    await test.begin()
    const first = test.request('first')
    const never = test.request('first')
    expect(await test.request('second')).toMatchObject({ kind: 'session-lost' })
    sendEvent(stream(), { id: 2, result: { late: true } })
    expect(await first).toMatchObject({ kind: 'answer', message: { result: { late: true } } })
    stream().end()
    expect(await never).toMatchObject({ kind: 'unknown', text: 'server s closed its event stream' })
    expect(test.ends).toHaveLength(1)
  })

  it.each(['http://127.0.0.2:1/messages', 'https://evil.example/messages', '//evil.example/x', 'http://[/'])(
    'that announces the endpoint %s is sent nothing',
    async (endpoint) => {
      const { test, received } = await serveRaw(
        () => false,
        () => endpoint,
      )
      expect(await test.begin()).toMatchObject({ kind: 'not-sent' })
      expect(test.ends).toEqual([{ kind: 'dead', reason: 'announced a message endpoint outside its origin' }])
      expect(received.map(({ method }) => method)).toEqual(['GET'])
    },
  )

  it('that does not return an event stream fails immediately', async () => {
    const { url } = await serve((_, response) => response.setHeader('content-type', 'text/html').end('<html>'))
    const test = use(openLink(url, { transport: 'sse' }))
    expect(await test.begin()).toMatchObject({ kind: 'not-sent' })
    expect(test.ends).toEqual([{ kind: 'dead', reason: 'did not respond with text/event-stream' }])
  })

  it('that is unreachable leaves the request unsent', async () => {
    const { url, close } = await listen(() => undefined)
    await close()
    const test = use(openLink(url, { transport: 'sse' }))
    expect(await test.begin()).toMatchObject({ kind: 'not-sent', text: 'server s is unreachable (ECONNREFUSED)' })
    expect(test.ends.map((end) => end.kind)).toEqual(['dead'])
  })

  it('whose GET cannot be built reports the failure only after open has returned', async () => {
    const test = use(openLink('http://127.0.0.1:1/sse', { transport: 'sse', headers: { 'X-Name': '\u2603' } }))
    expect(test.ends).toEqual([])
    expect(await test.begin()).toMatchObject({ kind: 'not-sent' })
    expect(test.ends).toEqual([{ kind: 'dead', reason: 'is unreachable (UND_ERR_INVALID_ARG)' }])
  })

  it('receives a cancellation after its request, however slow the acknowledgement is', async () => {
    const methods: string[] = []
    const cancelled: unknown[] = []
    const open: ServerResponse[] = []
    const { test } = await serveRaw(({ id, method, params }, { response, stream }) => {
      methods.push(method ?? '')
      if (method === 'answered') sendEvent(stream, { id, result: {} })
      if (method === 'notifications/cancelled') cancelled.push(params?.requestId)
      if (method === 'slow') open.push(response)
      return method === 'slow'
    })
    await test.begin()
    void test.request('slow')
    void test.request('quick')
    await waitFor('both requests', () => methods.includes('slow') && methods.includes('quick'))
    // Once this is answered, the quick request has been acknowledged.
    await test.request('answered')
    expect(test.abandon(2)).toBe('sent')
    expect(test.abandon(3)).toBe('sent')
    await waitFor('both cancels', () => cancelled.length === 2)
    // The slow request's cancellation was delayed.
    expect(cancelled).toEqual([3, 2])
    await waitFor('the end of the slow POST', () => open[0]?.closed)
  })

  it('never receives a request that was abandoned before the endpoint was known', async () => {
    const { url, received } = await serve((_, response) => sendEvent(response))
    const test = use(openLink(url, { transport: 'sse' }))
    void test.request('initialize')
    expect(test.abandon(1)).toBe('withdrawn')
    await waitFor('the stream', () => received.length === 1)
  })

  it('is not sent the requests that still wait for a connection when the link closes', async () => {
    const taken: unknown[] = []
    const { url } = await serveRaw(({ id, method }) => method === 'tools/call' && taken.push(id) > 0)
    const test = use(openLink(url, { transport: 'sse', limits: { callsInFlightMax: 1, notificationsInFlightMax: 1 } }))
    await test.begin()
    const calls = [1, 2, 3, 4].map(() => test.request('tools/call'))
    await waitFor('all connections to be in use', () => taken.length === 3)
    await test.link.close()
    expect(await calls[3]).toMatchObject({ kind: 'not-sent', text: 'server s was stopped' })
  })

  it('that responds before acknowledging leaves nothing open', async () => {
    const open: ServerResponse[] = []
    const { test } = await serveRaw(({ id, method }, { response, stream }) => {
      if (method !== 'tools/call') return false
      open.push(response)
      sendEvent(stream, { id, result: {} })
      return true
    })
    await test.begin()
    expect(await test.request('tools/call')).toMatchObject({ kind: 'answer' })
    await waitFor('the end of the POST', () => open[0]?.closed && test.liveTimers() === 0)
  })
})
