/** Requests to a plain HTTP API, and their outcomes. */
import { gzipSync } from 'node:zlib'
import { afterAll, beforeEach, expect, it, onTestFinished } from 'vitest'
import { parseServerEntry } from '../../../../../src/config/server-entry.ts'
import { toPolicy } from '../../../../../src/model/server/server-policy.ts'
import { linkTo, reply, startApi } from './api-under-test.ts'

const api = await startApi()
afterAll(api.stop)
beforeEach(() => api.answer())

function open(entry = {}, options = {}) {
  const link = linkTo({ url: `${api.url}/v1`, ...entry }, options)
  onTestFinished(link.close)
  return link
}

const id = '9007199254740993'
const breaks = (response) => response.destroy()
const breaksAfter = (status) => (response) =>
  response.writeHead(status, { 'content-length': 9 }).write('{', () => response.destroy())

it('keeps the digits of numbers in both directions', async () => {
  api.answer(reply(201, `{"id":${id},"price":1.10}`, { 'set-cookie': 'a=b', etag: 'e' }))
  const { text } = await open().call('post', `{"path":"/a b/é","query":{"id":[${id},2]},"body":[${id},1.0]}`)
  expect(api.requests).toMatchObject([{ url: `/v1/a%20b/%C3%A9?id=${id}&id=2`, body: `[${id},1.0]` }])
  expect(text).toBe(
    `{"status":201,"headers":{"content-type":"application/json","etag":"e"},"body":{"id":${id},"price":1.10},"next":null}`,
  )
})

it.each([
  [{ form: { a: [{ b: 'x&y' }], c: null } }, 'application/x-www-form-urlencoded', 'a%5B0%5D%5Bb%5D=x%26y'],
  [{ text: '<a/>', headers: { 'Content-Type': 'text/xml' } }, 'text/xml', '<a/>'],
  [{ body: '${credential:key}' }, 'application/json', '"${credential:key}"'],
  [{}, undefined, ''],
])('sends %j', async (given, type, body) => {
  await open().call('put', given)
  const [{ headers, body: sent }] = api.requests
  expect([headers['content-type'], headers['content-length'], sent]).toEqual([type, String(body.length), body])
})

it('posts to a webhook whose secret spans three segments', async () => {
  await open({ url: `${api.url}/hooks/\${credential:h}` }, { secrets: { h: 'T01/B02/abcdef' } }).call('post')
  expect(api.requests[0].url).toBe('/hooks/T01/B02/abcdef')
})

it.each([
  [{ path: 'issues' }, 'must start with "/"'],
  [{ path: null }, 'must start with "/"'],
  [{ path: '/a?b=1' }, 'into query'],
  [{ path: '/%61' }, 'write path as "/a"'],
  [{ querry: {} }, 'did you mean query'],
  [{ query: { 'KEY[]': 1 } }, 'entry sets the query parameter'],
  [{ query: { _method: 'DELETE' } }, 'override'],
  [{ form: { _method: 'DELETE' } }, 'override'],
  [{ headers: { Host: 'a' } }, 'api.requestHeaders'],
  [{ headers: { Accept: 'a' } }, 'entry sets'],
  [{ headers: { prefer: 'a\r\nb: c' } }, 'one line'],
  [{ body: 1, text: '' }, 'only one'],
])('does not send %j', async (given, advice) => {
  const link = open({ url: `${api.url}/v1?key=1`, headers: { accept: 'text/csv' } })
  expect(await link.call('post', given)).toMatchObject({ kind: 'tool-error', text: expect.stringContaining(advice) })
  expect(api.requests).toEqual([])
})

it.each([
  ['a break', breaks, { kind: 'unknown' }],
  ['a broken 201', breaksAfter(201), { kind: 'unknown' }],
  ['a broken 400', breaksAfter(400), { kind: 'tool-error', output: { status: 400, truncated: true } }],
  ['too much', reply(200, 'x'.repeat(3000)), { kind: 'unknown' }],
  ['deep nesting', reply(200, '['.repeat(500) + ']'.repeat(500)), { kind: 'unknown' }],
  ['503', reply(503, {}, { 'retry-after': 2 }), { kind: 'unknown', waitMs: 2000 }],
  ['302', reply(302, {}, { location: '/v1/done' }), { kind: 'unknown' }],
  ['307 to elsewhere', reply(307, {}, { location: '/v2' }), { kind: 'tool-error' }],
  ['429', reply(429, {}, { 'retry-after': 3 }), { kind: 'rejected', waitMs: 3000 }],
  ['403 with a wait', reply(403, {}, { 'retry-after': 3 }), { kind: 'rejected', waitMs: 3000 }],
  ['422', reply(422, { a: 1 }), { kind: 'tool-error', text: 'HTTP status 422: {"a":1}', output: { body: { a: 1 } } }],
  ['204', reply(204, ''), { kind: 'result', output: { body: null } }],
  ['mislabelled text', reply(200, 'ok'), { kind: 'result', output: { body: 'ok' } }],
])('sends a write once if it gets %s', async (_, answer, outcome) => {
  api.answer(answer)
  expect(await open({}, { limits: { messageBytesMax: 2000 } }).call('post')).toMatchObject(outcome)
  expect(api.requests).toHaveLength(1)
})

it('refuses a form whose repeated names would multiply its size', async () => {
  expect((await open().call('post', { form: { a: Array.from({ length: 20_000 }, () => 1) } })).text).toContain(
    '10000 values',
  )
})

it('knows that a request without a connection was not sent', async () => {
  const stopped = await startApi()
  await stopped.stop()
  expect((await open({ url: stopped.url }).call('post')).kind).toBe('not-sent')
})

it('replaces an expired OAuth token', async () => {
  api.answer(reply(401, {}, { 'www-authenticate': 'Bearer' }))
  const tokens = { current: () => 'old', replace: async () => 'new' }
  expect((await open({}, { tokens }).call('get')).kind).toBe('result')
  expect(api.requests.map(({ headers }) => headers.authorization)).toEqual(['Bearer old', 'Bearer new'])
})

it.each([
  ['text/plain', '123', { body: '123' }],
  ['text/csv; charset=windows-1252', '\x80\xE9', { body: '€é' }],
  ['text/xml', '<?xml encoding="ISO-8859-1"?>\xE9', { body: expect.stringContaining('é') }],
  ['application/problem+json', '\xEF\xBB\xBF[1]', { body: [1] }],
  ['image/png', '\x89PNG', { body: 'iVBORw==', encoding: 'base64' }],
])('reads %s', async (type, bytes, output) => {
  api.answer(reply(200, gzipSync(Buffer.from(bytes, 'latin1')), { 'content-type': type, 'content-encoding': 'gzip' }))
  expect((await open().call('get')).output).toMatchObject(output)
})

it('does not mask the values of headers that are no secrets', async () => {
  const headers = { Accept: 'application/json', 'X-Api-Version': '2022-11-28', 'X-Org': 'acme-corp' }
  api.answer(reply(200, headers))
  const { output } = await open({ headers, api: { responseHeaders: ['X-Org'] } }).call('get')
  expect([output.body, output.masked]).toEqual([headers, undefined])
})

it('masks a token without its scheme', async () => {
  api.answer(reply(200, ['a-long-token']))
  expect((await open({ headers: { Authorization: 'SSWS a-long-token' } }).call('get')).output.body).toEqual([
    '[redacted]',
  ])
})

it.each([
  ['key_0123456789abcdefABCDEF', '', '[redacted]'],
  ['key_0123456789abcdefABCDEF', 'X', '[redacted]'],
  ['0123456789abcdef01234567', 'api_token', '[redacted]'],
  ['AC0123456789abcdef0123', 'fedcba9876543210fedcba', 'AC0123456789abcdef0123'],
  ['deploy-account', 'a-long-password', 'deploy-account'],
])('masks the user of %s:%s only if it is a key', async (user, password, shown) => {
  const headers = { Authorization: `Basic ${btoa(`${user}:${password}`)}` }
  for (const entry of [{ headers }, { url: api.url.replace('//', `//${user}:${password}@`) }]) {
    api.answer(reply(401, { invalid: user }))
    expect((await open(entry).call('get')).output.body).toEqual({ invalid: shown })
  }
})

it('says where a redirect leads that it does not follow, without secrets', async () => {
  api.answer(reply(301, {}, { location: '/v2/a-long-token/feed?signature=abc' }))
  const { text } = await open({ headers: { 'X-Api-Key': 'a-long-token' } }).call('get')
  expect(text).toMatch(/redirect to "\/v2\/\[redacted\]\/feed" was not followed.*set url/)
})

it('lets other work run before it delivers a list', async () => {
  const order = []
  setImmediate(() => order.push('heartbeat'))
  await open().list()
  expect([...order, 'list']).toEqual(['heartbeat', 'list'])
})

it('repeats an idempotency key only with the same key and request', async () => {
  const link = open()
  for (const [key, body] of ['a1', 'a1', 'b1', 'a2'])
    await link.call('post', { body }, { 'quorate/idempotencyKey': key })
  const keys = api.requests.map(({ headers }) => headers['idempotency-key'])
  expect(keys.map((key) => keys.indexOf(key))).toEqual([0, 0, 2, 3])
})

it('resolves a next link against the redirected request, without the secret that it repeats', async () => {
  const link = '</v1/z>; rel=last, <?token=s3cret-value&q=a+b,c&l=1&l=2>; title="a, b"; REL="next last"'
  api.answer(reply(302, {}, { location: '/v1/new' }), reply(200, [], { link }))
  const { output } = await open({ url: `${api.url}/v1?token=s3cret-value` }).call('get', { path: '/old' })
  expect(output.next).toEqual({ path: '/new', query: { q: 'a b,c', l: ['1', '2'] } })
  expect(api.requests[1].url).toBe('/v1/new?token=s3cret-value')
})

it.each(['</v10/a>; rel=next', '</v1/a?c=%FF>; rel=next', '/v1/a; rel=next'])('fails to follow %s', async (header) => {
  const link = open()
  api.answer(reply(200, [], { link: header }))
  const { next } = (await link.call('get')).output
  expect((await link.call('get', next)).text).toContain('cannot be followed')
})

it.each([
  [{ command: 'x', url: undefined }, 'does not apply'],
  [{ type: 'sse' }, 'only to an MCP server'],
  [{ api: { requestHeaders: ['X_HTTP_Method_Override'] } }, 'no caller may set'],
  [{ api: { responseHeaders: ['Set-Cookie'] } }, 'holds a credential'],
  [{ allow: [1] }, 'allow'],
])('refuses the entry %j', (entry, message) => {
  expect(() => open(entry)).toThrow(message)
})

it("keeps the document's URL out of the replicated policy", () => {
  const entry = { url: api.url, api: { openapi: `${api.url}/d?key=hunter22` } }
  const policy = toPolicy(parseServerEntry('s', entry).server)
  expect(JSON.stringify(policy)).not.toContain('hunter22')
})
