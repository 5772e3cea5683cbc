/** What an API's responses mean: statuses, encodings, next pages and large bodies. */
import { setTimeout as sleep } from 'node:timers/promises'
import { brotliCompressSync, deflateSync, gzipSync, zstdCompressSync } from 'node:zlib'
import { afterAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { parseServerEntry } from '../../../../../src/config/server-entry.ts'
import { linkTo, reply, startApi } from './api-under-test.ts'

const api = await startApi()
afterAll(api.stop)
beforeEach(() => api.answer())

function open(entry = {}, options = {}) {
  const link = linkTo({ url: `${api.url}/v1`, ...entry }, options)
  onTestFinished(link.close)
  return link
}

const rows = JSON.stringify(Array.from({ length: 2000 }, (_, id) => ({ id, name: `é ${id ** 3}` })))
const half = (bytes) => Buffer.from(bytes).subarray(0, bytes.length >> 1)
const headOf = (type, more = '') => Buffer.from(`HTTP/1.0 200 OK\r\ncontent-type: ${type}\r\n${more}\r\n`)
const untilClose = (head, body) => (response) => response.socket.end(Buffer.concat([head, Buffer.from(body)]))

describe('a body that is cut', () => {
  it.each([
    ['gzip', gzipSync],
    ['deflate', deflateSync],
    ['br', brotliCompressSync],
    ['zstd', zstdCompressSync],
  ])('is broken in %s, however it is framed', async (encoding, compress) => {
    const whole = compress(rows)
    for (const type of ['text/csv', 'application/json'])
      for (const body of [whole, half(whole)]) {
        const headers = { 'content-type': type, 'content-encoding': encoding }
        const framings = [
          untilClose(headOf(type, `content-encoding: ${encoding}\r\n`), body),
          reply(200, body, headers),
          reply(200, body, { ...headers, 'content-length': body.length }),
        ]
        for (const framing of framings) {
          api.answer(framing)
          expect((await open().call('get')).kind).toBe(body === whole ? 'result' : 'unknown')
        }
      }
  })

  it('is whole if only the end of its gzip is missing, and its length and JSON show that', async () => {
    const body = gzipSync(rows).subarray(0, -8)
    api.answer(reply(200, body, { 'content-encoding': 'gzip', 'content-length': body.length }))
    expect((await open().call('get')).output.body).toHaveLength(2000)
  })

  it('is broken if it is JSON without a length and without an end', async () => {
    api.answer(
      ...[half(rows), '{"a":"}', '{"a":1}\n{"a":"["}\n'].map((body) => untilClose(headOf('application/json'), body)),
    )
    for (const kind of ['unknown', 'unknown', 'result']) expect((await open().call('get')).kind).toBe(kind)
  })

  it.each(['{"a":1 /* 5" */}', "{'a':'['}", '{"a":"5" disk"}', '{"a":"5""}', '{"a":1 # [\n}'])(
    'is not suspected in %s, which is no JSON',
    async (body) => {
      api.answer(untilClose(headOf('application/json'), body))
      expect((await open().call('get')).output.body).toBe(body)
    },
  )
})

it.each([
  ['image/png;charset=ISO-8859-1', '\x89PNG'],
  ['application/octet-stream;charset=ISO-8859-1', 'PK\x03\x04\xE9'],
  ['text/html;charset=ISO-8859-1', 'SQLite\0\xE9'],
  ['audio/mpeg', '\xFF\xFEab'],
])('keeps the bytes of %s', async (type, bytes) => {
  api.answer(reply(200, Buffer.from(bytes, 'latin1'), { 'content-type': type }))
  expect((await open().call('get')).output).toMatchObject({ body: btoa(bytes), encoding: 'base64' })
})

it.each([
  ['get', 'xz', 'tool-error'],
  ['post', 'gzip, xz', 'unknown'],
  ['get', 'utf-8', 'result'],
])('answers a %s whose response has the encoding %s with a %s', async (tool, encoding, kind) => {
  api.answer(reply(200, [], { 'content-encoding': encoding }))
  expect((await open().call(tool)).kind).toBe(kind)
})

describe('the next page', () => {
  const to = `${api.url}/v1/items/?page=3&q=a`
  const third = { path: '/items/', query: { page: '3', q: 'a' } }
  const nextOf = async (body, headers = {}, tool = 'get') => {
    api.answer(reply(200, body, headers))
    return (await open().call(tool, { path: '/items/', query: { q: 'a', page: 2 } })).output.next
  }

  it('is found under the usual keys of a body', async () => {
    const flat = ['next', 'nextLink', '@odata.nextLink', 'next_page'].map((key) => ({ [key]: to }))
    const nested = [{ links: { next: '?page=3&q=a' } }, { next: 'cursor', _links: { next: { href: to } } }]
    for (const body of [...flat, ...nested]) expect(await nextOf(body)).toEqual(third)
    expect(await nextOf({ next: to }, { link: '</docs>; rel=deprecation' })).toEqual(third)
  })

  it.each([null, 3, '', 'abc', '/v1/items/8', '?page=2&q=a'])('is not %j', async (next) => {
    expect(await nextOf({ next })).toBeNull()
  })

  it.each(['@odata.nextLink', 'nextLink'])('may have another path below the base URL under %s', async (key) => {
    for (const start of [`${api.url}/v1/`, '/v1/', '../'])
      expect(await nextOf({ [key]: `${start}folders('inbox')/items?$skip=10` })).toEqual({
        path: "/folders('inbox')/items",
        query: { $skip: '10' },
      })
    expect(await nextOf({ [key]: `${api.url}/v2/items?$skip=10` })).toEqual({
      unfollowable: expect.stringContaining('outside'),
    })
    for (const cursor of ['abc', 'a/b', '/a+b/c==']) expect(await nextOf({ [key]: cursor })).toBeNull()
  })

  it('cannot be followed to another path under other keys, but does not pass for the end', async () => {
    for (const body of [{ next: `${api.url}/v1/all?page=3` }, { links: { next: '/v1/all?page=3' } }])
      expect(await nextOf(body)).toEqual({ unfollowable: expect.stringContaining('another path') })
    for (const next of ['/v1/items/8?q=a&page=2', 'What next? Nothing.', '{"after":"a?b=c"}'])
      expect(await nextOf({ next })).toBeNull()
  })

  it('never repeats a write, and never leaves the origin', async () => {
    expect(await nextOf({ next: to }, {}, 'post')).toBeNull()
    expect(await nextOf({ next: to.replace('http', 'https') })).toEqual({
      unfollowable: expect.stringContaining('outside'),
    })
  })

  it("ends where Sentry's header says so", async () => {
    expect(await nextOf([], { link: `<${to}>; rel="next"; results="true"` })).toEqual(third)
    expect(await nextOf([], { link: `<${to}>; rel="next"; results="false"` })).toBeNull()
  })
})

describe('statuses', () => {
  const statuses = {
    202: 'wait',
    303: 'ok',
    404: 'ok',
    423: 'wait',
    429: 'error',
    500: 'error',
    502: 'wait',
    504: 'ok',
  }

  it.each([
    ['post', 303, { kind: 'result', output: { status: 303, headers: { location: '/done' } } }],
    ['get', 404, { kind: 'result', output: { body: { a: 1 } } }],
    ['put', 423, { kind: 'rejected', waitMs: 0 }],
    ['get', 202, { kind: 'rejected' }],
    ['post', 429, { kind: 'tool-error' }],
    ['post', 500, { kind: 'tool-error', text: 'HTTP status 500: {"a":1}' }],
    ['get', 502, { kind: 'rejected' }],
    ['post', 502, { kind: 'unknown' }],
    ['put', 504, { kind: 'unknown' }],
    ['post', 302, { kind: 'unknown', text: expect.stringMatching(/Location "\/done".*api.statuses to \{302: ok\}/) }],
  ])('gives a %s that gets %i its stated meaning', async (tool, status, outcome) => {
    api.answer(reply(status, { a: 1 }, { location: '/done' }))
    expect(await open({ api: { statuses } }).call(tool)).toMatchObject(outcome)
  })

  it('warns where a write could run twice, or the meaning does not apply', () => {
    const { warnings } = parseServerEntry('s', { url: api.url, api: { statuses } })
    expect(warnings.map((text) => /\d{3}/.exec(text)[0])).toEqual(['202', '500', '502', '504'])
    for (const wrong of [{ '5xx': 'ok' }, { 500: 'retry' }])
      expect(() => open({ api: { statuses: wrong } })).toThrow('ok, error or wait')
  })

  const date = 'Tue, 01 Jan 2030 00:00:00 GMT'
  it.each([
    [403, 0, Date.parse(date) / 1000 + 90, { kind: 'rejected', waitMs: 90_000 }],
    [403, 0, Date.parse(date) - 5000, { kind: 'rejected', waitMs: 1000 }],
    [429, 0, 7, { kind: 'rejected', waitMs: 7000 }],
    [403, 12, 7, { kind: 'tool-error' }],
    [404, 0, 7, { kind: 'tool-error' }],
  ])('reads a %i with %i requests left until %i', async (status, left, reset, outcome) => {
    api.answer(reply(status, {}, { date, 'x-ratelimit-remaining': left, 'x-ratelimit-reset': reset }))
    expect(await open().call('post')).toMatchObject(outcome)
  })
})

it("opens each tool's description with that of the entry", async () => {
  for (const document of [null, { openapi: '3.1.0', paths: { '/a': { get: {} } } }]) {
    const { tools } = await open({ api: { description: 'Nightly exports' } }, { document }).list()
    for (const { description } of tools) expect(description).toMatch(/^Nightly exports\n\n\w/)
  }
})

it('writes on a connection that was idle for over a second only if the API has stated a keep-alive', async () => {
  const link = open()
  const sockets = []
  const noting = (headers) => (response) => {
    sockets.push(response.socket)
    reply(200, {}, headers)(response)
  }
  api.answer(noting({}), noting({ connection: 'keep-alive', 'keep-alive': 'timeout=600' }), noting({}))
  for (const idleMs of [0, 1100, 1100]) await sleep(idleMs).then(() => link.call('post'))
  expect(sockets.map((socket) => sockets.indexOf(socket))).toEqual([0, 1, 1])
})

it('gives a large body the same result as a small one', async () => {
  const zone = '0123456789abcdef0123456789abcdef'
  const link = open({ url: `${api.url}/${zone}` })
  const resultOf = async (pad) => {
    api.answer(reply(200, `{\r\n"next":"?p=2","zone":"${zone}","id":9007199254740993,"text":"é\\"😀${pad}"}\n`))
    return JSON.parse((await link.call('get')).raw.replaceAll(pad, '')).result
  }
  const small = await resultOf('~')
  expect(small).toMatchObject({ structuredContent: { masked: true, next: { query: { p: '2' } } }, _meta: {} })
  expect(await resultOf('~'.repeat(300_000))).toEqual(small)
})
