import dns from 'node:dns'
import { spawn, type ChildProcess } from 'node:child_process'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import type { UpstreamLimits } from '../../../../../src/mcp/upstream/limits.ts'
import type { ServerName } from '../../../../../src/model/ids.ts'
import { waitFor } from '../../../../wait.ts'
import { answerInitialize, answerResult, listen, readMessage } from '../raw-http-server.ts'
import {
  addSession,
  httpServer,
  messageOf,
  resultOf,
  startUpstreams,
  testNode,
  type Received,
  type UnderTest,
} from '../upstreams-under-test.ts'
import { recordDuration } from '../../../../durations.ts'

let fixture: ChildProcess
let port: number
let running: UnderTest[]

beforeEach(async () => {
  running = []
  await startFixture(0)
})

afterEach(async () => {
  await Promise.all(running.map((test) => test.stop()))
  await endFixture()
})

async function startFixture(wanted: number): Promise<void> {
  const file = path.join(import.meta.dirname, '../../../../fixtures/http.mjs')
  fixture = spawn(process.execPath, [file, String(wanted)], { stdio: ['pipe', 'pipe', 'inherit'] })
  let output = ''
  fixture.stdout?.on('data', (chunk: Buffer) => (output += chunk.toString()))
  const match = await waitFor('the fixture to listen', () => /listening (\d+)\n/.exec(output))
  port = Number(match[1])
}

async function endFixture(): Promise<void> {
  if (fixture.exitCode !== null || fixture.signalCode !== null) return
  const exited = new Promise((resolve) => {
    fixture.once('exit', resolve)
  })
  fixture.kill('SIGKILL')
  await exited
}

async function start(
  options: { url?: string; headers?: Record<string, string>; limits?: Partial<UpstreamLimits> } = {},
) {
  const url = options.url ?? `http://127.0.0.1:${port}/mcp`
  const test = await startUpstreams([httpServer('http', url, options.headers)], options.limits)
  running.push(test)
  return test
}

async function control(what: string): Promise<string[]> {
  const response = await fetch(`http://127.0.0.1:${port}/${what}`)
  return (await response.json()) as string[]
}

describe('a Streamable HTTP server', () => {
  it('becomes ready, serves calls with ordered progress, and gets a DELETE on stop', async () => {
    const test = await start()
    const { offer } = await test.ready('http')
    expect((JSON.parse(offer?.tools ?? '') as { name: string }[]).map((tool) => tool.name)).toContain('count')
    const notifications: Received[] = []
    const meta = { progressToken: 'mine' }
    const outcome = await test.call('http', 'count', { steps: 4, delayMs: 5 }, { meta, received: notifications })
    expect(resultOf(outcome).content[0]?.text).toBe('counted to 4')
    expect(notifications.map(({ params }) => params)).toEqual(
      [1, 2, 3, 4].map((progress) => ({ progressToken: 'mine', progress, total: 4 })),
    )
    await test.upstreams.stop()
    expect(await control('events')).toEqual(['session', 'started -', 'finished -', 'deleted'])
  })

  it('receives the configured, session and version headers, and no configured value is logged', async () => {
    const test = await start({ headers: { Authorization: 'Bearer open-sesame', Accept: 'text/html', 'X-Zone': 'a' } })
    await test.ready('http')
    const { headers } = resultOf(await test.call('http', 'headers')).structuredContent
    expect(headers).toMatchObject({
      authorization: 'Bearer open-sesame',
      'x-zone': 'a',
      accept: 'application/json, text/event-stream',
      'content-type': 'application/json',
      'mcp-protocol-version': '2025-11-25',
      'mcp-session-id': expect.stringMatching(/^[\w-]{36}$/) as string,
    })
    expect(JSON.stringify(test.log.lines)).not.toContain('open-sesame')
  })

  it('has its log messages delivered to the call whose stream carried them', async () => {
    const test = await start()
    await test.ready('http')
    const [one, two]: [Received[], Received[]] = [[], []]
    await Promise.all([
      test.call('http', 'log', { text: 'to one' }, { received: one }),
      test.call('http', 'log', { text: 'to two' }, { received: two }),
    ])
    const summarize = (received: Received[]) => received.map(({ method, params }) => [method, params])
    expect(summarize(one)).toEqual([['notifications/message', { level: 'info', data: 'to one' }]])
    expect(summarize(two)).toEqual([['notifications/message', { level: 'info', data: 'to two' }]])
  })

  it('has its list changes picked up', async () => {
    const test = await start({ limits: { relistDelayMs: 10 } })
    await test.ready('http')
    await waitFor('the new tool', async () => {
      await test.call('http', 'grow', { name: 'brand-new' })
      return test.statuses.at(-1)?.offer?.tools.includes('"brand-new"')
    })
    expect(test.statuses.every((status) => status.status !== 'failed')).toBe(true)
  })

  it("that cuts a call's stream ends only that call as unknown, immediately", async () => {
    const test = await start()
    await test.ready('http')
    const other = test.call('http', 'count', { steps: 20, delayMs: 10 })
    const notifications: Received[] = []
    const cut = test.call('http', 'break', { waits: true }, { meta: { progressToken: 1 }, received: notifications })
    await waitFor('the progress', () => notifications.length > 0)
    const before = performance.now()
    await test.call('http', 'break', { releases: true })
    const outcome = await cut
    recordDuration(performance.now() - before, 1500)
    expect(notifications).toHaveLength(1)
    expect(outcome).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
    expect(messageOf(outcome)).toMatch(/^server http disconnected before responding \(\w+\)$/)
    expect((await other).kind).toBe('result')
  })

  it('receives a cancellation only for the cancelled call', async () => {
    const test = await start()
    await test.ready('http')
    const controller = new AbortController()
    const input = (label: string) => ({ steps: 30, delayMs: 10, label })
    const cancelled = test.call('http', 'count', input('x'), { signal: controller.signal })
    const surviving = test.call('http', 'count', input('y'))
    await waitFor('the start', async () => (await control('events')).includes('started x'))
    controller.abort()
    expect(await cancelled).toEqual({ kind: 'cancelled' })
    expect((await surviving).kind).toBe('result')
    const events = await control('events')
    expect(events).toContain('cancelled x')
    expect(events).not.toContain('finished x')
    expect(events).not.toContain('cancelled y')
  })

  it('receives all of a hundred simultaneous cancellations', async () => {
    const test = await start({ limits: { notificationsInFlightMax: 1 } })
    await test.ready('http')
    const labels = Array.from({ length: 100 }, (_, at) => `many-${at}`)
    const controllers = labels.map(() => new AbortController())
    const calls = labels.map((label, at) =>
      test.call('http', 'count', { steps: 1000, delayMs: 20, label }, { signal: controllers[at]?.signal }),
    )
    await waitFor('all to have started', async () => {
      const events = await control('events')
      return labels.every((label) => events.includes(`started ${label}`))
    })
    for (const controller of controllers) controller.abort()
    expect(new Set((await Promise.all(calls)).map((outcome) => outcome.kind))).toEqual(new Set(['cancelled']))
    await waitFor('all to be cancelled', async () => {
      const events = await control('events')
      return labels.every((label) => events.includes(`cancelled ${label}`))
    })
    expect(test.log.lines.map((line) => line.event)).not.toContain('upstream-message-dropped')
  })

  it('receives a cancellation that immediately follows its request', async () => {
    const test = await start()
    await test.ready('http')
    for (let round = 0; round < 10; round += 1) {
      const controller = new AbortController()
      const input = { steps: 50, delayMs: 10, label: `r${round}` }
      const call = test.call('http', 'count', input, { signal: controller.signal })
      setImmediate(() => controller.abort())
      expect(await call).toEqual({ kind: 'cancelled' })
    }
    await waitFor('every call that started to be cancelled', async () => {
      const events = await control('events')
      return Array.from({ length: 10 }, (_, round) => round).every(
        (round) => !events.includes(`started r${round}`) || events.includes(`cancelled r${round}`),
      )
    })
    expect((await control('events')).some((event) => event.startsWith('finished'))).toBe(false)
  })

  it("that exceeds the timeout leaves the call's outcome unknown", async () => {
    const test = await start()
    await test.ready('http')
    const outcome = await test.call('http', 'hang', {}, { timeoutMs: 100 })
    expect(messageOf(outcome)).toBe('server http did not answer tools/call hang within 100 ms')
    expect(outcome.kind).toBe('unknown')
  })

  it('that lost the session gets a new one, and the affected calls are retried', async () => {
    const test = await start()
    await test.ready('http')
    await control('forget')
    const calls = Array.from({ length: 8 }, (_, at) => test.call('http', 'echo', { text: `again ${at}` }))
    const outcomes = await Promise.all(calls)
    expect(outcomes.map((outcome) => resultOf(outcome).content[0]?.text)).toEqual(calls.map((_, at) => `again ${at}`))
    expect((await control('events')).filter((event) => event === 'session')).toHaveLength(2)
    expect(test.statuses.map((status) => status.status)).toEqual(['starting', 'ready'])
  })

  it('that reports a lost session with 400 gets a new one, but not for an ordinary 400', async () => {
    let sessions = 0
    let wasSessionLost = false
    const { url, close } = await listen((request, response) => {
      void readMessage(request).then(({ id, method, params }) => {
        if (method === 'initialize') {
          wasSessionLost = false
          response.setHeader('mcp-session-id', `session-${(sessions += 1)}`)
          return answerInitialize(response, id)
        }
        if (request.method !== 'POST') return response.writeHead(405).end()
        if (wasSessionLost || params?.name === 'refused')
          return response.writeHead(400).end('No valid session ID provided')
        return answerResult(response, id, {})
      })
    })
    try {
      const test = await start({ url })
      await test.ready('http')
      const refused = await test.call('http', 'refused')
      expect([refused.kind, messageOf(refused), sessions]).toEqual([
        'rejected',
        'server http refused with HTTP status 400',
        1,
      ])
      wasSessionLost = true
      const outcomes = await Promise.all([1, 2, 3].map(() => test.call('http', 'echo')))
      expect([...outcomes.map((outcome) => outcome.kind), sessions]).toEqual(['result', 'result', 'result', 2])
      expect(test.statuses.map((status) => status.status)).toEqual(['starting', 'ready'])
    } finally {
      await close()
    }
  })

  it('that loses every session gets its calls rejected and its renewals backed off', async () => {
    const initialized: number[] = []
    const { url, close } = await listen((request, response) => {
      void readMessage(request).then(({ id, method }) => {
        if (method !== 'initialize')
          return response.writeHead(request.method === 'POST' && id === undefined ? 202 : 404).end()
        initialized.push(performance.now())
        response.setHeader('mcp-session-id', `session-${initialized.length}`)
        return answerInitialize(response, id)
      })
    })
    try {
      const test = await start({ url, limits: { restartDelayMinMs: 60, restartDelayMaxMs: 60 } })
      await test.ready('http')
      const outcome = await test.call('http', 'x')
      expect(outcome).toMatchObject({ kind: 'rejected', error: { code: 'server-unavailable' } })
      await waitFor('more renewals', () => initialized.length >= 4)
      const [, second = 0, third = 0, fourth = 0] = initialized
      expect(Math.min(third - second, fourth - third)).toBeGreaterThan(50)
    } finally {
      await close()
    }
  })

  it('that has sent no headers gets the cancellation after a delay, so that it cannot overtake the request', async () => {
    const arrivals = new Map<string, number>()
    const { url, close } = await listen((request, response) => {
      void readMessage(request).then(({ id, method = '' }) => {
        arrivals.set(method, performance.now())
        if (method === 'initialize') return answerInitialize(response, id)
        return method === 'tools/call' ? undefined : response.writeHead(request.method === 'POST' ? 202 : 405).end()
      })
    })
    try {
      const test = await start({ url, limits: { cancelDelayMs: 150 } })
      await test.ready('http')
      const controller = new AbortController()
      const call = test.call('http', 'x', {}, { signal: controller.signal })
      const called = await waitFor('the call', () => arrivals.get('tools/call'))
      controller.abort()
      expect(await call).toEqual({ kind: 'cancelled' })
      const cancelled = await waitFor('the cancel', () => arrivals.get('notifications/cancelled'))
      expect(cancelled - called).toBeGreaterThan(130)
    } finally {
      await close()
    }
  })

  it('that never answers initialize gets no cancellation, which the protocol forbids', async () => {
    const methods: string[] = []
    const { url, close } = await listen((request, response) => {
      void readMessage(request).then(({ method = '' }) => {
        methods.push(method)
        if (method !== 'initialize') return response.writeHead(202).end()
        return response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders()
      })
    })
    try {
      const test = await start({ url, limits: { handshakeTimeoutMs: 50 } })
      const failed = await waitFor('the failure', () => test.statuses.find((status) => status.status === 'failed'))
      expect(failed.reason).toBe(
        'server http did not answer initialize within 50 ms; raise startTimeoutMs if it needs longer',
      )
      await waitFor('more tries', () => methods.length > 2)
      expect(new Set(methods)).toEqual(new Set(['initialize']))
    } finally {
      await close()
    }
  })

  it('that dies during a call ends it as unknown, fails, and becomes ready when it returns', async () => {
    const test = await start()
    await test.ready('http')
    const call = test.call('http', 'hang')
    await test.call('http', 'echo')
    await endFixture()
    expect((await call).kind).toBe('unknown')
    const outcome = await test.call('http', 'echo')
    expect(outcome).toMatchObject({ kind: 'not-sent', error: { code: 'server-unavailable', retry: 'elsewhere' } })
    expect(messageOf(outcome)).toBe('server http is unreachable (ECONNREFUSED)')
    expect(test.statuses.at(-1)).toMatchObject({ status: 'failed', offer: { tools: expect.any(String) as string } })
    await startFixture(port)
    await waitFor('ready again', () => test.statuses.filter((status) => status.status === 'ready').length === 2)
    expect((await test.call('http', 'echo')).kind).toBe('result')
  })

  const listenToCalls = (hasSessions: boolean): ReturnType<typeof listen> =>
    listen((request, response) => {
      void readMessage(request).then(({ id, method }) => {
        if (hasSessions) response.setHeader('mcp-session-id', 'one')
        if (method === 'initialize') return answerInitialize(response, id)
        if (method === 'tools/call') return answerResult(response, id, {})
        return response.writeHead(request.method === 'POST' && id === undefined ? 202 : 405).end()
      })
    })

  it.each([
    ['by the connection that sessions share', false],
    ['by that of a session', true],
  ])('that returns is reconnected as quickly after many outages as after the first, %s', async (_kind, hasSessions) => {
    const { url, away, close } = await listenToCalls(hasSessions)
    try {
      const delays = { restartDelayMinMs: 100, restartDelayMaxMs: 600_000 }
      const test = await start({ url, limits: { ...delays, httpHealthyAfterMs: 0 } })
      const session = addSession(test, 'a')
      const ends = (kind: string): Promise<true> =>
        waitFor(kind, async () => (await test.call('http', 'x', {}, { session })).kind === kind)
      for (let times = 1; times <= 12; times += 1) {
        expect(await ends('result')).toBe(true)
        const comeBack = away()
        await ends('not-sent')
        comeBack()
      }
    } finally {
      await close()
    }
  })

  it('that keeps failing right after each return is retried with growing backoff', async () => {
    const { url, away, close } = await listenToCalls(true)
    try {
      const limits = { restartDelayMinMs: 1, restartDelayMaxMs: 500, httpHealthyAfterMs: 600_000 }
      const test = await start({ url, limits })
      const session = addSession(test, 'a')
      const call = (): ReturnType<UnderTest['call']> => test.call('http', 'x', {}, { session })
      await waitFor('a long wait', async () => {
        await waitFor('a result', async () => (await call()).kind === 'result')
        const comeBack = away()
        await waitFor('its loss', async () => (await call()).kind === 'not-sent')
        comeBack()
        return /retry in \d{3} ms/.test(messageOf(await call()))
      })
    } finally {
      await close()
    }
  })

  it('that refuses per-session connections is retried with backoff, and a subscription triggers the reconnect', async () => {
    let takesSessions = false
    const { url, close } = await listen((request, response) => {
      void readMessage(request).then(({ id, method, params }) => {
        response.setHeader('mcp-session-id', 'one')
        if (method !== 'initialize') return response.writeHead(id === undefined ? 202 : 405).end()
        const isTaken = takesSessions || params?.clientInfo?.name === 'quorate'
        return isTaken ? answerInitialize(response, id) : response.writeHead(403).end()
      })
    })
    try {
      const test = await start({ url, limits: { restartsMax: 2, restartDelayMinMs: 1, restartDelayMaxMs: 500 } })
      const server = 'http' as ServerName
      const subscribed = { subscriptions: [{ server, uri: 'a://1' }], pins: new Map([[server, testNode]]) }
      const session = addSession(test, 'a', subscribed)
      await waitFor('a long wait', async () =>
        /retry in \d{3} ms/.test(messageOf(await test.call('http', 'x', {}, { session }))),
      )
      takesSessions = true
      await waitFor('its connection', () => test.upstreams.ownConnections(server) === 1)
    } finally {
      await close()
    }
  })

  it.each([
    [302, 'unknown', 'answered with HTTP status 302 (redirect not followed; set "url" to the final address)'],
    [303, 'unknown', 'answered with HTTP status 303 (redirect not followed; set "url" to the final address)'],
    [307, 'rejected', 'refused with HTTP status 307 (redirect not followed; set "url" to the final address)'],
    [308, 'rejected', 'refused with HTTP status 308 (redirect not followed; set "url" to the final address)'],
    [401, 'rejected', 'refused with HTTP status 401'],
    [403, 'rejected', 'refused with HTTP status 403'],
    [429, 'rejected', 'refused with HTTP status 429'],
    [500, 'unknown', 'answered with HTTP status 500'],
    [503, 'unknown', 'answered with HTTP status 503'],
  ])('that returns status %i ends the call as %s without exposing the body', async (status, kind, message) => {
    const test = await start()
    await test.ready('http')
    await control(`status/${status}`)
    const outcome = await test.call('http', 'echo')
    expect([outcome.kind, messageOf(outcome)]).toEqual([kind, `server http ${message}`])
    expect(JSON.stringify(test.log.lines)).not.toContain('body')
  })

  it.each([
    ['/mcp', '/mcp/'],
    ['/mcp/?a=1', '/mcp?a=1'],
  ])('configured as %s but served at %s is redirected once and then called directly', async (requested, servedPath) => {
    const paths: string[] = []
    const { url, close } = await listen((request, response) => {
      void (async () => {
        const { id, method } = await readMessage(request)
        paths.push(`${method ?? request.method} ${request.url}`)
        // Behind a proxy, the server knows itself by another host name.
        if (request.url !== servedPath)
          response.writeHead(307, { location: `http://inside.example${servedPath}` }).end('moved')
        else if (method === 'initialize') answerInitialize(response, id)
        else if (id === undefined) response.writeHead(request.method === 'POST' ? 202 : 405).end()
        else answerResult(response, id, { content: [] })
      })()
    })
    try {
      const test = await start({ url: new URL(requested, url).href })
      await test.ready('http')
      expect((await test.call('http', 'x')).kind).toBe('result')
      expect(paths.filter((each) => !each.endsWith(` ${servedPath}`))).toEqual([`initialize ${requested}`])
    } finally {
      await close()
    }
  })

  it.each(['/mcp', 'http://['])('that redirects in a loop or to an invalid URL (%s) fails', async (location) => {
    const paths: (string | undefined)[] = []
    const { url, close } = await listen((request, response) => {
      paths.push(request.url)
      response.writeHead(307, { location }).end()
    })
    try {
      const test = await start({ url })
      const failed = await waitFor('the failure', () => test.statuses.find((status) => status.status === 'failed'))
      expect(failed.reason).toContain('refused with HTTP status 307')
      expect(new Set(paths)).toEqual(new Set(['/mcp']))
    } finally {
      await close()
    }
  })

  it.each([
    [
      'an answer that is neither JSON nor a stream',
      'text/html',
      '<p>',
      'malformed response: its content type is text/html',
    ],
    ['JSON that is none', 'application/json', '{"jsonrpc":', 'malformed response to initialize: it is not valid JSON'],
    ['a stream that ends early', 'text/event-stream', 'data: {"jsonrpc"', 'ended its response without a result'],
    ['a JSON body over the limit', 'application/json', `"${'x'.repeat(3000)}"`, 'a message of more than 2000 bytes'],
    ['an event over the limit', 'text/event-stream', `data: "${'x'.repeat(3000)}"\n\n`, 'a message of more than 2000'],
    ['an endless line', 'text/event-stream', `data: ${'x'.repeat(3000)}`, 'a message of more than 2000 bytes'],
  ])('that returns %s fails with the cause', async (_what, type, body, reason) => {
    const { url, close } = await listen((_request, response) => {
      response.writeHead(200, { 'content-type': type }).end(body)
    })
    try {
      const test = await start({ url, limits: { messageBytesMax: 2000 } })
      const failed = await waitFor('the failure', () => test.statuses.find((status) => status.status === 'failed'))
      expect(failed.reason).toContain(reason)
    } finally {
      await close()
    }
  })

  it.each([
    ['http://127.0.0.1:CLOSED/mcp', {}, 'server http is unreachable (ECONNREFUSED)'],
    ['http://host.invalid/mcp', {}, /^server http is unreachable \((ENOTFOUND|EAI_AGAIN)\)$/],
    ['https://127.0.0.1:PORT/mcp', {}, /^server http is unreachable \(\w+: it does not serve TLS/],
    ['http://127.0.0.1:PORT/mcp', { 'X-Bad': 'a\nb' }, /^server http cannot be started: the header "X-Bad" has/],
  ])('at %s with headers %o fails with the cause and does not block startup', async (url, headers, reason) => {
    const closed = await listen(() => undefined)
    await closed.close()
    const notFound = Object.assign(new Error('not found'), { code: 'ENOTFOUND' })
    const lookup = vi
      .spyOn(dns, 'lookup')
      .mockImplementation((_name, _options, done) => void setImmediate(() => done(notFound)))
    onTestFinished(() => lookup.mockRestore())
    const test = await start({
      url: url.replace('PORT', String(port)).replace('CLOSED', new URL(closed.url).port),
      headers,
    })
    const failed = await waitFor('the failure', () => test.statuses.find((status) => status.status === 'failed'))
    expect(failed.reason).toMatch(reason)
  })

  it('leaves no handle behind after stop, even with calls and cancellations in flight', async () => {
    const count = () => process.getActiveResourcesInfo().filter((name) => /^(TCP|TLS|GetAddrInfo)/.test(name))
    const before = count()
    const test = await start()
    await test.ready('http')
    const controller = new AbortController()
    const calls = [1, 2, 3].map(() => test.call('http', 'hang'))
    const cancelled = test.call('http', 'hang', {}, { signal: controller.signal })
    await test.call('http', 'echo')
    controller.abort()
    await test.upstreams.stop()
    expect((await Promise.all(calls)).map((outcome) => outcome.kind)).toEqual(['unknown', 'unknown', 'unknown'])
    expect((await cancelled).kind).toBe('cancelled')
    expect(test.liveTimers()).toBe(0)
    await waitFor('the handles to be as before', () => count().length <= before.length, 3000)
  })
})
