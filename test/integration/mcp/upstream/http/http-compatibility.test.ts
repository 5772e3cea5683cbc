import { randomBytes } from 'node:crypto'
import { brotliCompressSync, createGzip, deflateRawSync, deflateSync, gzipSync, zstdCompressSync } from 'node:zlib'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { redirectTarget } from '../../../../../src/mcp/upstream/http/http-redirect.ts'
import { waitFor } from '../../../../wait.ts'
import { answerInitialize, answerResult, listen, readMessage, sendEvent } from '../raw-http-server.ts'
import { addSession, httpServer, messageOf, resultOf, startUpstreams, stdioServer } from '../upstreams-under-test.ts'

/** A plain server. `quirk` sees each request first, and returns a truthy value if it has answered. */
async function serve(quirk = () => false, host) {
  const requests = []
  const server = await listen(async (req, res) => {
    const { id, method } = await readMessage(req)
    requests.push({ method, url: req.url, headers: req.headers })
    if (quirk({ id, method, req, res, isCall: method === 'tools/call' })) return
    if (id === undefined) res.writeHead(req.method === 'POST' ? 202 : 405).end()
    else if (method === 'initialize') answerInitialize(res, id, {})
    else answerResult(res, id, method === 'tools/list' ? { tools: [{ name: 'x' }] } : { content: [] })
  }, host)
  onTestFinished(server.close)
  return { url: server.url, seen: (method) => requests.filter((each) => each.method === method) }
}

async function connect({ url }, { headers, limits, until = 'ready', isolation = 'auto' } = {}) {
  const test = await startUpstreams([{ ...httpServer('s', url, headers), isolation }], limits)
  onTestFinished(() => test.stop())
  const status = await waitFor(until, () => test.statuses.find((each) => each.status === until))
  return { ...test, status }
}

const json = { 'content-type': 'application/json' }
const response = (id, members) => JSON.stringify({ jsonrpc: '2.0', id, ...members })

it.each([
  [{}, 'quorate/1.2.3'],
  [{ 'User-Agent': 'mine' }, 'mine'],
])('with headers %j sends User-Agent %s', async (headers, agent) => {
  const server = await serve()
  await connect(server, { headers })
  expect(server.seen('initialize')[0].headers['user-agent']).toBe(agent)
})

it('lists tools that the server did not declare', async () => {
  expect((await connect(await serve())).status.offer.tools).toBe('[{"name":"x"}]')
})

it('refuses a server whose capabilities are nested 20,000 deep', async () => {
  const result = `{"protocolVersion":"2025-06-18","capabilities":${'{"tasks":'.repeat(20_000)}{}${'}'.repeat(20_001)}`
  const server = await serve(({ id, res }) => res.writeHead(200, json).end(`{"id":${id},"result":${result}}`))
  expect((await connect(server, { until: 'failed' })).status.reason).toContain('nested more than 100 levels')
})

describe('response bodies', () => {
  const result = { text: randomBytes(300_000).toString('hex') }
  const encoded = (encoding, encode) =>
    serve(
      ({ id, isCall, res }) =>
        isCall &&
        res
          .writeHead(200, {
            'content-type': ['Application/JSON; charset=utf-8', 'application/json'],
            'content-encoding': encoding,
          })
          .end(encode(`\uFEFF${response(id, { result })}`)),
    )
  const brotli = (body) => brotliCompressSync(body, { params: { 1: 1 } })

  it.each([
    ['gzip', gzipSync],
    ['deflate', deflateSync],
    ['deflate', deflateRawSync],
    ['br', brotli],
    ['zstd', zstdCompressSync],
    ['gzip, br', (body) => brotli(gzipSync(body))],
    ['utf-8', (body) => body],
  ])('are decoded from %s', async (encoding, encode) => {
    const test = await connect(await encoded(encoding, encode))
    expect(resultOf(await test.call('s', 'x'))).toEqual(result)
  })

  it.each([
    ['more than 100000 bytes', () => gzipSync(' '.repeat(5_000_000))],
    ['invalid compressed data', () => 'plain text'],
  ])('fail their call with %s', async (reason, encode) => {
    const test = await connect(await encoded('gzip', encode), { limits: { messageBytesMax: 100_000 } })
    expect(messageOf(await test.call('s', 'x'))).toContain(reason)
  })

  it('are decoded while a compressed stream is still open', async () => {
    const server = await serve(({ id, isCall, res }) => {
      if (!isCall) return false
      const gzip = createGzip()
      gzip.pipe(res.writeHead(200, { 'content-type': 'text/event-stream', 'content-encoding': 'gzip' }))
      gzip.write(`data: ${response(id, { result })}\r\n\r\n`)
      gzip.flush()
      return true
    })
    expect(resultOf(await (await connect(server)).call('s', 'x'))).toEqual(result)
  })

  it('may arrive on an unlabelled GET stream after a 202', async () => {
    let stream
    const server = await serve(({ id, isCall, req, res }) => {
      if (req.method === 'GET') return (stream = res.writeHead(200))
      return isCall && res.writeHead(202).end(() => setTimeout(() => sendEvent(stream, { id, result }), 50))
    })
    const test = await connect(server)
    await waitFor('the stream', () => stream)
    expect(resultOf(await test.call('s', 'x'))).toEqual(result)
  })
})

describe('redirects', () => {
  it('are followed within the origin, with their cookies', async () => {
    const server = await serve(
      ({ req, res }) => req.url === '/mcp' && res.writeHead(307, { location: 'v2', 'set-cookie': 'a=1' }).end(),
    )
    expect((await (await connect(server)).call('s', 'x')).kind).toBe('result')
    expect(server.seen('initialize')[1]).toMatchObject({ url: '/v2', headers: { cookie: 'a=1' } })
  })

  it('never reach another origin', async () => {
    const other = await serve()
    const server = await serve(({ res }) => res.writeHead(307, { location: other.url }).end())
    expect((await connect(server, { until: 'failed' })).status.reason).toContain('redirect not followed')
    expect(other.seen('initialize')).toEqual([])
  })

  it.each([
    ['POST', 308, 'http://a.test/', 'https://a.test/', true],
    ['POST', 308, 'https://a.test/', 'http://a.test/', false],
    ['POST', 307, 'http://a.test/', 'blob:http://a.test/b', false],
    ['POST', 302, 'http://a.test/', 'http://a.test/b', false],
    ['GET', 302, 'http://a.test/', 'http://a.test/b', true],
  ])('%s %i from %s to %s is followed: %s', (method, status, from, location, isFollowed) => {
    expect(redirectTarget(new URL(from), { method, status, location })?.href).toBe(isFollowed ? location : undefined)
  })
})

describe('a server that keeps its sessions in a cookie', () => {
  /** The number of the visitor that each of these users is taken for. The server sets a cookie in `setsIn`. */
  async function visitors(users: string[], { setsIn, isModern = false, isolation = 'auto', refused = 0 }) {
    let [count, handshakes] = [0, 0]
    const server = await serve(({ id, method, req, res, isCall }) => {
      if (method === 'initialize' && isModern)
        return res.writeHead(200, json).end(response(id, { error: { code: -32_601, message: 'Method not found' } }))
      if (method === 'initialize' && (handshakes += 1) === refused) return res.writeHead(503).end()
      let visitor = req.headers.cookie?.replace('sid=', '')
      if (visitor === undefined && method === setsIn) res.setHeader('set-cookie', `sid=${(visitor = String(++count))}`)
      if (method === 'server/discover' && isModern)
        answerResult(res, id, { supportedVersions: ['2026-07-28'], capabilities: { tools: {} } })
      if (isCall) answerResult(res, id, { content: [], visitor })
      return res.writableEnded
    })
    const test = await connect(server, { isolation })
    const seen = []
    for (const user of users) seen.push(resultOf(await test.call('s', 'x', {}, { user })).visitor)
    return seen
  }
  const users = ['ada', 'bob', 'ada', 'bob']

  it.each([
    [{ setsIn: 'tools/call' }, ['1', '2', '1', '2']],
    [{ setsIn: 'initialize' }, ['2', '3', '2', '3']],
    [{ setsIn: 'tools/call', isModern: true }, ['1', '2', '1', '2']],
    [{ setsIn: 'tools/call', isModern: true, isolation: 'session' }, ['1', '2', '1', '2']],
  ])('gets other cookies from each user: %j', async (options, expected) => {
    expect(await visitors(users, options)).toEqual(expected)
  })

  it("gets a user's handshake again if it has failed", async () => {
    expect(await visitors(users, { setsIn: 'initialize', refused: 2 })).toEqual([undefined, '2', '3', '2'])
  })

  it('gets the same cookies from all users with "isolation: shared"', async () => {
    expect(await visitors(users, { setsIn: 'tools/call', isolation: 'shared' })).toEqual(['1', '1', '1', '1'])
  })
})

describe('sessions', () => {
  it('each keep their own cookies', async () => {
    let count = 0
    const server = await serve(({ method, res }) => {
      if (method !== 'initialize') return
      count += 1
      res.setHeader('mcp-session-id', `s${count}`).setHeader('set-cookie', [`lb=${count}; Path=/`, 'x=1; Path=/other'])
    })
    const test = await connect(server, { headers: { Cookie: 'own=1' } })
    await test.call('s', 'x', {}, { session: addSession(test, 'a') })
    await test.call('s', 'x')
    expect(server.seen('tools/call').map(({ headers }) => headers.cookie)).toEqual(['own=1; lb=2', 'own=1; lb=1'])
  })

  it('follow an id that the server rotates', async () => {
    const server = await serve(({ isCall, res }) => void res.setHeader('mcp-session-id', isCall ? 'new' : 'old'))
    const test = await connect(server)
    await test.call('s', 'x')
    await test.call('s', 'x')
    expect(server.seen('tools/call').map(({ headers }) => headers['mcp-session-id'])).toEqual(['old', 'new'])
  })

  const lost = { code: -32_000, message: 'Bad Request: No valid session ID provided' }
  const failed = { code: -32_603, message: 'the tool failed' }

  it.each([
    { status: 400, call: lost, ping: lost, sent: 2, sessions: 2 },
    { status: 404, call: lost, ping: lost, sent: 2, sessions: 2 },
    { status: 401, call: lost, ping: lost, sent: 2, sessions: 2 },
    { status: 500, call: lost, ping: lost, sent: 1, sessions: 2 },
    { status: 400, call: failed, ping: lost, sent: 1, sessions: 2 },
    { status: 400, call: failed, ping: null, sent: 1, sessions: 1 },
    { status: 400, call: failed, ping: { code: -32_601, message: 'no ping' }, sent: 1, sessions: 1 },
  ])(
    'send a call $sent times after $status $call.message, with ping $ping.message',
    async ({ status, call, ping, sent, sessions }) => {
      let count = 0
      const server = await serve(({ id, method, req, res }) => {
        if (method === 'initialize') res.setHeader('mcp-session-id', `s${(count += 1)}`)
        const error = req.headers['mcp-session-id'] === 's1' && { 'tools/call': call, ping }[method]
        return error && res.writeHead(status, json).end(response(id, { error }))
      })
      const test = await connect(server)
      expect((await test.call('s', 'x')).kind).toBe(sent === 2 ? 'result' : 'error')
      expect(server.seen('tools/call')).toHaveLength(sent)
      await test.call('s', 'x')
      expect(count).toBe(sessions)
    },
  )
})

describe('a server that refuses a second connection', () => {
  const alreadyInitialized = { error: { code: -32_600, message: 'Invalid Request: Server already initialized' } }

  async function failureOf(refuse) {
    let connections = 0
    const server = await serve(({ id, method, res }) => {
      if (method !== 'initialize') return false
      res.setHeader('mcp-session-id', 'only')
      return ++connections > 1 && refuse(res, id)
    })
    const test = await connect(server)
    const { error } = await test.call('s', 'x', {}, { session: addSession(test, 'a') })
    // A client gets the server's own error, if there is one.
    return error.said === undefined ? error.message : JSON.parse(error.said).message
  }

  it.each([
    ['status 400', (res) => res.writeHead(400).end('Server already initialized')],
    ['status 500', (res) => res.writeHead(500).end('Already connected to a transport')],
    ['a closed socket', (res) => res.destroy()],
    ['error -32600', (res, id) => res.writeHead(200, json).end(response(id, alreadyInitialized))],
    ['error -32600 and status 400', (res, id) => res.writeHead(400, json).end(response(id, alreadyInitialized))],
    ['error -32600 without an id', (res) => res.writeHead(400, json).end(response(null, alreadyInitialized))],
  ])('with %s gets the advice to share one', async (_, refuse) =>
    expect(await failureOf(refuse)).toMatch(
      /only one connection at a time, set "isolation: shared", and make it exclusive/,
    ),
  )

  it('as a second process gets that advice too', async () => {
    const script = `require('readline').createInterface({ input: process.stdin }).on('line', (line) => {
      const { id, params } = JSON.parse(line)
      const result = { protocolVersion: '2025-06-18', capabilities: {}, tools: [] }
      const answer = params?.clientInfo?.name === 'client a' ? ${JSON.stringify(alreadyInitialized)} : { result }
      if (id !== undefined) console.log(JSON.stringify({ jsonrpc: '2.0', id, ...answer }))
    })`
    const server = stdioServer('s')
    const link = { ...server.link, args: ['-e', script] }
    const test = await startUpstreams([{ ...server, link, isolation: 'session' }])
    onTestFinished(() => test.stop())
    await waitFor('ready', () => test.statuses.find(({ status }) => status === 'ready'))
    await test.call('s', 'x', {}, { session: addSession(test, 'first') })
    const { error } = await test.call('s', 'x', {}, { session: addSession(test, 'a') })
    expect(JSON.parse(error.said).message).toMatch(/already initialized; .* one process .* "isolation: shared"/)
  })

  it.each([401, 403])('with status %i gets no such advice', async (status) =>
    expect(await failureOf((res) => res.writeHead(status).end())).not.toContain('isolation'),
  )
})

// Only Linux routes 127.0.0.2, which is local but not exempt from the proxy.
describe.runIf(process.platform === 'linux')('HTTP_PROXY', () => {
  afterEach(() => vi.unstubAllEnvs())
  const useProxy = (proxy, noProxy = '') => {
    for (const [name, value] of Object.entries({ http_proxy: '', no_proxy: '', HTTP_PROXY: proxy, NO_PROXY: noProxy }))
      vi.stubEnv(name, value)
  }

  it('carries requests, with its credentials', async () => {
    const [proxy, server] = [await serve(), await serve(undefined, '127.0.0.2')]
    useProxy(`u:p@${new URL(proxy.url).host}`)
    expect((await (await connect(server)).call('s', 'x')).kind).toBe('result')
    expect(proxy.seen('tools/call')).toMatchObject([
      { url: server.url, headers: { 'proxy-authorization': 'Basic dTpw' } },
    ])
    expect(server.seen('initialize')).toEqual([])
  })

  it.each([
    ['127.0.0.1', ''],
    ['127.0.0.2', 'a, 127.0.0.2'],
    ['127.0.0.2', '127.0.0.0/8'],
    ['127.0.0.2', '*'],
  ])('is bypassed for %s with NO_PROXY=%s', async (host, noProxy) => {
    const [proxy, server] = [await serve(), await serve(undefined, host)]
    useProxy(new URL(proxy.url).origin, noProxy)
    await connect(server)
    expect(proxy.seen('initialize')).toEqual([])
  })

  it.each(['http', 'https'])('reports a refusal to carry %s', async (scheme) => {
    const proxy = await listen((_, res) => res.writeHead(407).end())
    proxy.server.on('connect', (_, socket) => socket.end('HTTP/1.1 407 Denied\r\n\r\n'))
    onTestFinished(proxy.close)
    useProxy(new URL(proxy.url).origin)
    vi.stubEnv('https_proxy', new URL(proxy.url).origin)
    const url = (await serve(undefined, '127.0.0.2')).url.replace('http', scheme)
    const { reason } = (await connect({ url }, { until: 'failed' })).status
    expect(reason).toMatch(/proxy returned HTTP status 407.* in (?:HTTP_PROXY|https_proxy),.*NO_PROXY/)
  })

  it.each([403, 502])('is named if it may have answered a plain request with status %i itself', async (status) => {
    const proxy = await listen((_, res) => res.writeHead(status).end())
    onTestFinished(proxy.close)
    useProxy(new URL(proxy.url).origin)
    const test = await connect(await serve(undefined, '127.0.0.2'), { until: 'failed' })
    expect(test.status.reason).toMatch(/in HTTP_PROXY,.*NO_PROXY/)
  })

  it('is not bypassed when it is invalid', async () => {
    useProxy('http://[')
    const test = await connect(await serve(undefined, '127.0.0.2'), { until: 'failed' })
    expect(test.status.reason).toContain('not a valid URL')
  })
})
