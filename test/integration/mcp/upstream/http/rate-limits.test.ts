import { expect, it, onTestFinished } from 'vitest'
import { timingOf } from '../../../../../src/features/workflows/runtime/outcomes.ts'
import { modernCodes } from '../../../../../src/mcp/protocol/modern.ts'
import { modernRevision } from '../../../../../src/mcp/protocol/revisions.ts'
import { answerResult, listen, readMessage, sendEvent } from '../raw-http-server.ts'
import { httpServer, startUpstreams } from '../upstreams-under-test.ts'

const capabilities = { tools: {} }
const results = {
  initialize: { protocolVersion: '2025-06-18', capabilities, serverInfo: { name: 'x', version: '1' } },
  'server/discover': { supportedVersions: [modernRevision], capabilities },
  'tools/list': { tools: [{ name: 't', inputSchema: { type: 'object' } }] },
}

function answerError(response, status, id, { code = -32_000, headers = {} } = {}) {
  response.writeHead(status, { 'content-type': 'application/json', ...headers })
  return response.end(JSON.stringify({ jsonrpc: '2.0', id, error: { code, message: 'no' } }))
}

/** `refuse` returns a true value if it has responded. */
async function start(kind: 'session' | 'modern' | 'sse', refuse) {
  let stream
  const { url, close } = await listen(async (request, response) => {
    const { id, method = request.method } = await readMessage(request)
    if (kind === 'sse' ? request.method === 'POST' && request.url === '/mcp' : request.method !== 'POST')
      return response.writeHead(405).end()
    if (refuse({ id, method }, response)) return undefined
    if (method === 'GET') {
      stream = response
      sendEvent(stream)
      return stream.write('event: endpoint\ndata: /messages\n\n')
    }
    if (kind === 'modern' && method === 'initialize')
      return answerError(response, 400, id, { code: modernCodes.unsupportedVersion })
    if (kind === 'sse' && id !== undefined) sendEvent(stream, { id, result: results[method] ?? {} })
    if (kind === 'sse' || id === undefined) return response.writeHead(202).end()
    if (kind === 'session') response.setHeader('mcp-session-id', 'one')
    return answerResult(response, id, results[method] ?? {})
  })
  const server = httpServer('http', url)
  const test = await startUpstreams([{ ...server, protocol: 'auto', link: { ...server.link, transport: 'inferred' } }])
  onTestFinished(() => test.stop().then(close))
  await test.ready('http')
  return test
}

it.each([
  ['session', ['initialize', 'notifications/initialized', 'tools/list']],
  ['modern', ['initialize', 'server/discover', 'tools/list']],
  ['sse', ['GET', 'initialize', 'notifications/initialized', 'tools/list']],
])('repeats only the refused message of a handshake with a %s server', async (kind, methods) => {
  const seen = []
  const test = await start(kind, ({ id, method }, response) => seen.push(method) % 2 && answerError(response, 429, id))
  expect(seen).toEqual(methods.flatMap((method) => [method, method]))
  expect(test.statuses.map(({ status }) => status)).not.toContain('failed')
  expect(test.statuses.at(-2).reason).toContain('HTTP status 429')
})

it.each(['session', 'modern', 'sse'])('puts the wait of a %s server into the outcome of a call', async (kind) => {
  const headers = { 'retry-after': '17' }
  const answers = [
    (response) => response.writeHead(429, headers).end(),
    (response) => answerError(response, 429, null, { headers }),
    (response) => response.writeHead(503, headers).end(),
  ]
  const test = await start(kind, ({ method }, response) => method === 'tools/call' && answers.shift()(response))
  for (const outcome of ['rejected', 'rejected', 'unknown'])
    expect(await test.call('http', 't')).toMatchObject({ kind: outcome, error: { retryAfterMs: 17_000 } })
})

it("takes an error with the call's id for its answer if the 429 names no wait", async () => {
  const test = await start(
    'session',
    ({ id, method }, response) => method === 'tools/call' && answerError(response, 429, id),
  )
  expect((await test.call('http', 't')).kind).toBe('error')
})

it.each([400, 404])('names status %i if a new session does not help', async (status) => {
  const isRefused = (method) => method === 'tools/call' || method === 'ping'
  const test = await start('session', ({ method }, response) => isRefused(method) && response.writeHead(status).end())
  expect(await test.call('http', 't')).toMatchObject({
    kind: 'rejected',
    error: { message: expect.stringContaining(`HTTP status ${status}`), details: { httpStatus: status } },
  })
})

it.each(['session', 'modern'])(
  "takes a %s server's error with the call's id for its answer, and keeps the wait",
  async (kind) => {
    const headers = { 'retry-after': '17' }
    const test = await start(
      kind,
      ({ id, method }, response) => method === 'tools/call' && answerError(response, 429, id, { headers }),
    )
    const outcome = await test.call('http', 't')
    expect([outcome.kind, timingOf(outcome)]).toEqual(['error', { requestedWaitMs: 17_000 }])
  },
)
