import type { ServerResponse } from 'node:http'
import { afterEach, describe, expect, it } from 'vitest'
import type { Flow } from '../../../../../src/mcp/calls/call.ts'
import type { UpstreamLimits } from '../../../../../src/mcp/upstream/limits.ts'
import type { ConfiguredServer } from '../../../../../src/model/server/configured-server.ts'
import type { ServerName } from '../../../../../src/model/ids.ts'
import { waitFor } from '../../../../wait.ts'
import { openLink } from '../link-under-test.ts'
import { answerInitialize, answerResult, listen, readMessage, sendEvent, type Message } from '../raw-http-server.ts'
import { addSession, httpServer, startUpstreams, type Received, type UnderTest } from '../upstreams-under-test.ts'

const ends: (() => Promise<void>)[] = []

afterEach(async () => {
  for (const end of ends.splice(0)) await end()
})

/**
 * A server that answers `initialize`, accepts notifications and has no GET stream. `answer` returns true if it
 * responded.
 */
async function start(options: {
  answer: (message: Message, response: ServerResponse) => boolean
  limits?: Partial<UpstreamLimits>
  capabilities?: object
  isolation?: 'session'
}): Promise<UnderTest> {
  const { url, close } = await listen((request, response) => {
    void readMessage(request).then((message) => {
      if (options.answer(request.method === 'GET' ? { method: 'GET' } : message, response)) return
      if (message.method === 'initialize') answerInitialize(response, message.id, options.capabilities)
      else response.writeHead(request.method === 'GET' ? 405 : 202).end()
    })
  })
  ends.push(close)
  const server: ConfiguredServer = { ...httpServer('http', url), isolation: options.isolation ?? 'auto' }
  const test = await startUpstreams([server], options.limits)
  ends.unshift(() => test.stop())
  await test.ready('http')
  return test
}

describe('the link to a Streamable HTTP server', () => {
  it('uses request ids that differ between links, because some servers match responses by id alone', async () => {
    const calls: { id: Message['id']; name: string | undefined }[] = []
    const responses = new Map<Message['id'], ServerResponse>()
    const test = await start({
      isolation: 'session',
      answer({ id, method, params }, response) {
        if (method !== 'tools/call') return false
        calls.push({ id, name: params?.name })
        responses.set(id, response)
        if (calls.length === 2)
          for (const call of calls) answerResult(responses.get(call.id) ?? response, call.id, { name: call.name })
        return true
      },
    })
    const names = ['one', 'two']
    const outcomes = await Promise.all(
      names.map((name) => test.call('http', name, {}, { session: addSession(test, name) })),
    )
    expect(outcomes).toEqual(names.map((name) => ({ kind: 'result', result: JSON.stringify({ name }) })))
  })

  it('opens the GET stream before the first call, because servers drop requests that have no stream', async () => {
    const listening = new Set<unknown>()
    let sessions = 0
    const test = await start({
      isolation: 'session',
      answer({ id, method }, response) {
        const session = response.req.headers['mcp-session-id']
        if (method === 'initialize') response.setHeader('mcp-session-id', `session-${(sessions += 1)}`)
        if (method === 'GET') {
          listening.add(session)
          sendEvent(response)
        } else if (method === 'tools/call') answerResult(response, id, { isListening: listening.has(session) })
        else return false
        return true
      },
    })
    const outcome = await test.call('http', 'x', {}, { session: addSession(test, 'one') })
    expect(outcome).toEqual({ kind: 'result', result: '{"isListening":true}' })
  })

  it('keeps the session of a server that answers GET with 404', async () => {
    let sessions = 0
    let pings = 0
    const test = await start({
      isolation: 'session',
      answer({ id, method }, response) {
        if (method === 'initialize') response.setHeader('mcp-session-id', `session-${(sessions += 1)}`)
        if (method === 'GET') response.writeHead(404).end()
        else if (method === 'ping') answerResult(response, id, { ping: (pings += 1) })
        else if (method === 'tools/call')
          answerResult(response, id, { session: response.req.headers['mcp-session-id'] })
        else return false
        return true
      },
    })
    const session = addSession(test, 'one')
    const first = await test.call('http', 'x', {}, { session })
    expect(first.kind).toBe('result')
    await waitFor('both sessions to be looked after', () => pings === 2)
    expect(await test.call('http', 'x', {}, { session })).toEqual(first)
    expect(sessions).toBe(2)
  })

  it('accepts a response that starts with a byte order mark', async () => {
    const test = await start({
      answer({ id, method }, response) {
        if (method !== 'tools/call') return false
        response.setHeader('content-type', 'application/json')
        response.end(`\uFEFF{"jsonrpc":"2.0","id":${id},"result":{"x":1.0}}`)
        return true
      },
    })
    expect(await test.call('http', 'x')).toEqual({ kind: 'result', result: '{"x":1.0}' })
  })

  it("closes a cancelled call's stream after each cancellation, even if the server rejects it", async () => {
    const streams = new Map<number, ServerResponse>()
    const reported: number[] = []
    let sessions = 0
    const test = await start({
      limits: { callsInFlightMax: 1, notificationsInFlightMax: 1 },
      answer({ id, method, params }, response) {
        if (method === 'initialize') response.setHeader('mcp-session-id', `session-${(sessions += 1)}`)
        if (method === 'notifications/cancelled' && params?.requestId !== undefined) {
          reported.push(params.requestId)
          response.writeHead(400).end()
          return true
        }
        if (method !== 'tools/call' || typeof id !== 'number') return false
        streams.set(id, response)
        sendEvent(response)
        return true
      },
    })
    for (let round = 1; round <= 4; round += 1) {
      const controller = new AbortController()
      const call = test.call('http', 'x', {}, { signal: controller.signal })
      const [id, stream] = await waitFor('the call', () => [...streams][round - 1])
      controller.abort()
      expect(await call).toEqual({ kind: 'cancelled' })
      await waitFor('the cancel, and the end of the stream', () => reported.includes(id) && stream.closed)
    }
    expect(sessions).toBe(1)
  })

  it('closes the stream of an answered call that its server keeps open', async () => {
    let stream: ServerResponse | null = null
    const test = await start({
      limits: { lingerMs: 20 },
      answer({ id, method }, response) {
        if (method !== 'tools/call') return false
        stream = response
        sendEvent(response, { id, result: {} })
        return true
      },
    })
    expect((await test.call('http', 'x')).kind).toBe('result')
    await waitFor('the end of the stream', () => stream?.closed)
    expect(test.liveTimers()).toBe(0)
  })

  it('keeps responding to server requests without leaking slots', async () => {
    const answered = new Map<string, () => void>()
    let requested = 0
    const test = await start({
      limits: { notificationsInFlightMax: 1 },
      answer({ id, method }, response) {
        if (method === undefined && typeof id === 'string') answered.get(id)?.()
        if (method !== 'tools/call') return false
        const serverRequest = `question-${(requested += 1)}`
        answered.set(serverRequest, () => {
          sendEvent(response, { id, result: {} })
          response.end()
        })
        sendEvent(response, { id: serverRequest, method: 'ping' })
        return true
      },
    })
    for (let round = 1; round <= 4; round += 1) {
      expect((await test.call('http', 'x', {}, { timeoutMs: 3000 })).kind).toBe('result')
      // A response may be acknowledged after its call has ended.
      await waitFor('the acknowledgement', () => test.liveTimers() === 0)
    }
  })

  it('queues responses above the concurrency limit and drops none', async () => {
    const answers: { id: Message['id']; response: ServerResponse }[] = []
    const test = await start({
      limits: { notificationsInFlightMax: 2 },
      answer({ id, method }, response) {
        if (method === undefined && id !== undefined) {
          answers.push({ id, response })
          return true
        }
        if (method !== 'tools/call') return false
        for (const serverRequest of ['a', 'b', 'c', 'd', 'e'])
          sendEvent(response, { id: serverRequest, method: 'ping' })
        sendEvent(response, { id, result: {} })
        response.end()
        return true
      },
    })
    expect((await test.call('http', 'x')).kind).toBe('result')
    await waitFor('the limit of in-flight responses', () => answers.length === 2)
    for (let taken = 0; taken < 5; taken += 1) {
      const { response } = await waitFor('the next answer', () => answers[taken])
      expect(answers.length).toBeLessThanOrEqual(taken + 2)
      response.writeHead(202).end()
    }
    expect(new Set(answers.map(({ id }) => id))).toEqual(new Set(['a', 'b', 'c', 'd', 'e']))
    await waitFor('the acknowledgements', () => test.liveTimers() === 0)
    expect(answers).toHaveLength(5)
    expect(test.log.lines.filter(({ event }) => event === 'upstream-message-dropped')).toEqual([])
  })

  it('retries a response after a disconnect or transient status, but not after a refusal', async () => {
    const tries: Message['id'][] = []
    const test = await start({
      limits: { resumeDelayMs: 5 },
      answer({ id, method }, response) {
        if (method === undefined && id !== undefined) {
          tries.push(id)
          const before = tries.filter((each) => each === id).length
          if (id === 'refused') response.writeHead(400).end()
          else if (before === 1) response.destroy()
          else response.writeHead(before === 2 ? 503 : 202).end()
          return true
        }
        if (method !== 'tools/call') return false
        for (const serverRequest of ['refused', 'taken']) sendEvent(response, { id: serverRequest, method: 'ping' })
        sendEvent(response, { id, result: {} })
        response.end()
        return true
      },
    })
    expect((await test.call('http', 'x')).kind).toBe('result')
    await waitFor('the last try', () => tries.length === 4)
    await waitFor('its acknowledgement', () => test.liveTimers() === 0)
    expect(tries.filter((id) => id === 'taken')).toHaveLength(3)
    expect(test.log.lines.map(({ event }) => event)).toContain('upstream-answer-refused')
    expect(test.upstreams.statuses().get('http' as ServerName)?.status).toBe('ready')
  })

  it.each([
    ['that cannot be delivered', {}, 'did not receive the response to its request'],
    [
      'that waits behind too many others',
      { notificationsInFlightMax: 1, answersWaitingBytesMax: 1 },
      'does not accept responses',
    ],
  ])('reconnects after a response %s', async (_what, limits, reason) => {
    let sessions = 0
    const test = await start({
      limits: { resumeDelayMs: 5, notifyTimeoutMs: 50, ...limits },
      answer({ id, method }, response) {
        if (method === 'initialize') sessions += 1
        if (method === undefined && id !== undefined) {
          if (reason.startsWith('could')) response.destroy()
          return true
        }
        if (method !== 'tools/call') return false
        for (const serverRequest of ['a', 'b', 'c']) sendEvent(response, { id: serverRequest, method: 'ping' })
        return true
      },
    })
    const call = test.call('http', 'x', {}, { timeoutMs: 1000 })
    await waitFor('another handshake', () => sessions === 2)
    expect(test.statuses.map((status) => status.reason).join()).toContain(`server http ${reason}`)
    expect((await call).kind).toBe('unknown')
  })

  it('sends DELETE even after the link has ended, since the server may still have the session', async () => {
    const received: string[] = []
    const { url, close } = await listen((request, response) => {
      void readMessage(request).then(({ id, method }) => {
        received.push(method ?? request.method ?? '')
        if (method === 'initialize') answerInitialize(response.setHeader('mcp-session-id', 'its'), id)
        else if (id === 'asked') response.destroy()
        else response.writeHead(202).end()
      })
    })
    ends.push(close)
    const test = openLink(url, { transport: 'streamable-http', limits: { answerTriesMax: 1 } })
    await test.begin()
    test.link.answer('{"jsonrpc":"2.0","id":"asked","result":{}}')
    await waitFor('its end', () => test.ends.length > 0)
    await test.close()
    expect([test.ends[0]?.kind, received.at(-1)]).toEqual(['unreachable', 'DELETE'])
  })

  it.each(['keep-alive', 'close', 'close, te'])(
    'survives a connection reset while a call is paused (Connection: %s)',
    async (connection) => {
      let stream: ServerResponse | null = null
      const test = await start({
        answer({ method }, response) {
          if (method !== 'tools/call') return false
          stream = response.setHeader('connection', connection)
          sendEvent(response, { method: 'notifications/odd' })
          return true
        },
      })
      const flows = (flow: Flow): void => {
        flow.hold()
        stream?.socket?.resetAndDestroy()
      }
      expect((await test.call('http', 'x', {}, { flows })).kind).toBe('unknown')
    },
  )

  it('backs off when the GET stream keeps ending immediately', async () => {
    const gets: number[] = []
    await start({
      limits: { listenDelayMinMs: 2 },
      answer({ method }, response) {
        if (method !== 'GET') return false
        gets.push(performance.now())
        sendEvent(response)
        response.end()
        return true
      },
    })
    await waitFor('some', () => gets.length >= 13)
    const [first, last] = [gets[0] ?? 0, gets[12] ?? 0]
    // The delays are random, and the last six may total 600 ms. Without backoff, all would total 24 ms.
    expect(last - first).toBeGreaterThan(150)
  })

  it('does not wait for lists after losing its session during the handshake', async () => {
    let sessions = 0
    const { url, close } = await listen((request, response) => {
      void readMessage(request).then(({ id, method }) => {
        if (method === 'initialize') {
          response.setHeader('mcp-session-id', `session-${(sessions += 1)}`)
          answerInitialize(response, id, { tools: {} })
        } else if (request.method === 'GET' || method === 'ping') response.writeHead(404).end()
        else if (method === 'notifications/initialized') response.writeHead(202).end()
      })
    })
    ends.push(close)
    const test = await startUpstreams([httpServer('http', url)])
    await waitFor('another session', () => sessions === 2)
    await test.stop()
  })

  it('matches ids and progress tokens that the server returns as strings', async () => {
    const test = await start({
      answer({ id, method }, response) {
        if (method !== 'tools/call') return false
        sendEvent(response, { method: 'notifications/progress', params: { progressToken: String(id), progress: 1 } })
        sendEvent(response, { id: String(id), result: { x: 1 } })
        response.end()
        return true
      },
    })
    const received: Received[] = []
    const outcome = await test.call('http', 'x', {}, { meta: { progressToken: 'mine' }, received })
    expect(outcome).toEqual({ kind: 'result', result: '{"x":1}' })
    expect(received.map(({ params }) => params)).toEqual([{ progressToken: 'mine', progress: 1 }])
  })

  it('drops progress for a call that did not request it, even if the server guesses the token', async () => {
    const test = await start({
      answer({ id, method }, response) {
        if (method !== 'tools/call') return false
        sendEvent(response, { method: 'notifications/progress', params: { progressToken: id, progress: 1 } })
        sendEvent(response, { id, result: {} })
        response.end()
        return true
      },
    })
    const notifications: Received[] = []
    expect((await test.call('http', 'x', {}, { received: notifications })).kind).toBe('result')
    expect(notifications).toEqual([])
  })

  it('detects a dead server through the GET stream, without any call', async () => {
    const test = await start({
      answer({ method }, response) {
        if (method === 'GET') sendEvent(response)
        return method === 'GET'
      },
    })
    const closeServer = ends.pop()
    await closeServer?.()
    const { reason } = await waitFor('the end', () => test.statuses.find(({ status }) => status === 'failed'))
    expect(reason).toContain('is unreachable')
  })

  it('refetches the lists after its GET stream breaks, because it may have missed a change', async () => {
    const streams: ServerResponse[] = []
    let name = 'first'
    const test = await start({
      capabilities: { tools: {} },
      limits: { relistDelayMs: 1 },
      answer({ id, method }, response) {
        if (method === 'tools/list') {
          answerResult(response, id, { tools: [{ name, inputSchema: { type: 'object' } }] })
          return true
        }
        if (method !== 'GET') return false
        streams.push(response)
        sendEvent(response)
        return true
      },
    })
    const stream = await waitFor('the GET stream', () => streams[0])
    name = 'second'
    stream.destroy()
    await waitFor('the new list', () => test.statuses.at(-1)?.offer?.tools.includes('"second"'))
    expect(test.statuses.map((status) => status.status)).toEqual(['starting', 'ready', 'ready'])
  })

  it.each([
    ['goes on with', 'knows', 1],
    ['renews', 'has forgotten', 2],
  ])('%s a session whose GET stream gets 400 if a ping shows that the server %s it', async (_, state, to) => {
    let sessions = 0
    let pings = 0
    const test = await start({
      answer({ id, method }, response) {
        if (method === 'initialize') response.setHeader('mcp-session-id', `session-${(sessions += 1)}`)
        if (method === 'GET') response.writeHead(sessions === 1 ? 400 : 405).end()
        else if (method === 'ping') {
          pings += 1
          if (state === 'knows') answerResult(response, id, {})
          else response.writeHead(400).end()
        } else if (method === 'tools/call') answerResult(response, id, {})
        else return false
        return true
      },
    })
    await waitFor('the ping and what follows', () => pings === 1 && sessions === to)
    expect((await test.call('http', 'x')).kind).toBe('result')
    expect([pings, sessions]).toEqual([1, to])
    expect(test.statuses.map((status) => status.status)).toEqual(['starting', 'ready'])
  })
})

describe('an HTTP error whose body is a JSON-RPC error', () => {
  const refused = async (status: number, body: unknown, type = 'application/json; charset=utf-8'): Promise<unknown> => {
    const test = await start({
      answer({ id, method }, response) {
        if (method !== 'tools/call') return false
        response.writeHead(status, { 'content-type': type })
        response.end(JSON.stringify(body).replace('"ID"', String(id)))
        return true
      },
    })
    return test.call('http', 'x')
  }
  const error = { code: -32_602, message: 'no such tool', data: { n: 1 } }

  it.each([400, 403, 404, 500])('with status %d reaches its client', async (status) => {
    expect(await refused(status, { jsonrpc: '2.0', id: 'ID', error })).toEqual({
      kind: 'error',
      error: JSON.stringify(error),
    })
  })

  it.each([
    ['of another request', { jsonrpc: '2.0', id: 99, error }, 'application/json'],
    ['in another type', { jsonrpc: '2.0', id: 'ID', error }, 'text/html'],
    ['too long', { jsonrpc: '2.0', id: 'ID', error: { ...error, data: 'x'.repeat(70_000) } }, 'application/json'],
    ['no error', { jsonrpc: '2.0', id: 'ID' }, 'application/json'],
  ])('is treated as a plain refusal if the body is %s', async (_, body, type) => {
    expect(await refused(400, body, type)).toMatchObject({
      kind: 'rejected',
      error: { code: 'server-failed', said: undefined },
    })
  })

  it.each([{ id: null }, {}])(
    'without a request id can be retried elsewhere and is passed to the client',
    async (id) => {
      expect(await refused(429, { jsonrpc: '2.0', ...id, error })).toMatchObject({
        kind: 'rejected',
        error: { code: 'server-failed', retry: 'elsewhere', said: JSON.stringify(error) },
      })
      expect(await refused(500, { jsonrpc: '2.0', ...id, error })).toMatchObject({
        kind: 'unknown',
        error: { said: undefined },
      })
    },
  )
})

describe('a refused per-session initialize', () => {
  const said = '{"code":-32601,"message":"Only for clients with roots","data":{"x":1.0}, "more":[]}'
  const advice = String.raw`if it allows only one connection at a time, set \"isolation: shared\", and make it exclusive with one replica`

  it.each([
    ['as its answer', 200, '"ID"'],
    ['as its answer with another status', 403, '"ID"'],
    ['as a refused HTTP request', 400, 'null'],
  ])("sent %s is passed to the session's calls until the next attempt", async (_, status, id) => {
    let requested = 0
    const test = await start({
      isolation: 'session',
      limits: { restartDelayMinMs: 60_000, restartDelayMaxMs: 60_000 },
      answer(message, response) {
        if (message.method !== 'initialize' || message.params?.clientInfo?.name !== 'client a') return false
        requested += 1
        response.writeHead(status, { 'content-type': 'application/json' })
        response.end(`{"jsonrpc":"2.0","error":${said},"id":${id.replace('"ID"', String(message.id))}}`)
        return true
      },
    })
    const session = addSession(test, 'a')
    for (let call = 1; call <= 2; call += 1)
      expect(await test.call('http', 'x', {}, { session })).toMatchObject({
        kind: 'not-sent',
        error: { code: 'server-unavailable', retry: 'elsewhere', said: said.replace('roots', `roots; ${advice}`) },
      })
    expect(requested).toBe(1)
  })
})
