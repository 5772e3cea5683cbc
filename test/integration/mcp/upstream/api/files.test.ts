/** Bytes, multipart bodies and a step's files, over real connections. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { Ajv2020 } from 'ajv/dist/2020.js'
import { afterAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { sha256Hex } from '../../../../../src/std/hash.ts'
import { linkTo, reply, startApi } from './api-under-test.ts'

const api = await startApi()
afterAll(api.stop)
beforeEach(() => api.answer())

const token = 'a-token-of-this-test'
const data = randomBytes(700_000)
const binary = { 'content-type': 'application/octet-stream' }

function inputOf(bytes: Buffer) {
  async function* read() {
    for (let at = 0; at < bytes.length; at += 65_536) yield bytes.subarray(at, at + 65_536)
  }
  return { bytes: bytes.length, sha256: sha256Hex(bytes), read }
}

function open({ input = inputOf(data), write = buffer, entry = {}, ...options } = {}) {
  const saved = []
  const output = { write: async (parts) => void saved.push(await write(parts)) }
  const stepFiles = { inputs: new Map([['in.db', input]]), outputs: new Map([['out.db', output]]) }
  const usual = { url: `${api.url}/v1`, headers: { 'X-Api-Key': token }, api: { files: true } }
  const link = linkTo({ ...usual, ...entry }, { stepFiles, ...options })
  onTestFinished(link.close)
  return { ...link, saved }
}

/** As another parser reads them. */
async function fieldsOf({ bytes, headers }) {
  const form = await new Response(bytes, { headers: { 'content-type': headers['content-type'] } }).formData()
  const shown = async (file) => [file.name, file.type, sha256Hex(Buffer.from(await file.arrayBuffer()))]
  return Promise.all(
    [...form].map(async ([name, value]) => [name, typeof value === 'string' ? value : await shown(value)]),
  )
}

describe('a request', () => {
  it.each([data, Buffer.alloc(0)])('has the exact bytes, also after a redirect (%#)', async (bytes) => {
    for (const given of [{ base64: bytes.toString('base64') }, { file: 'in.db' }]) {
      api.answer(reply(307, {}, { location: '/v1/b' }))
      expect((await open({ input: inputOf(bytes) }).call('put', given)).kind).toBe('result')
      expect(api.requests.map((request) => request.bytes.equals(bytes))).toEqual([true, true])
      expect(api.requests[1].headers).toMatchObject({
        ...binary,
        'content-length': `${bytes.length}`,
        'x-api-key': token,
      })
    }
  })

  it('has its whole file again after an OAuth token is replaced', async () => {
    api.answer(reply(401, {}, { 'www-authenticate': 'Bearer' }))
    const tokens = { current: () => 'old', replace: async () => 'new' }
    expect((await open({ tokens }).call('put', { file: 'in.db' })).kind).toBe('result')
    expect([api.requests[1].headers.authorization, api.requests[1].bytes.equals(data)]).toEqual(['Bearer new', true])
  })

  it('has fields and files as multipart', async () => {
    const note = { filename: 'é "1".txt', contentType: 'text/plain', base64: btoa('hi') }
    const multipart = {
      title: 'a\r\nb é',
      tag: [1, 2],
      none: null,
      files: [note, note],
      up: { file: { file: 'in.db' }, n: 1 },
    }
    await open({ entry: { headers: { 'Content-Type': 'application/json' } } }).call('post', { multipart })
    const noted = ['files', ['é "1".txt', 'text/plain', sha256Hex('hi')]]
    expect(await fieldsOf(api.requests[0])).toEqual([
      ['title', 'a\r\nb é'],
      ['tag', '1'],
      ['tag', '2'],
      noted,
      noted,
      ['up[file]', ['in.db', 'application/octet-stream', sha256Hex(data)]],
      ['up[n]', '1'],
    ])
  })

  it('repeats its bytes and its idempotency key only with the same content', async () => {
    for (const text of 'aab')
      await open({ input: inputOf(Buffer.from(text)) }).call(
        'post',
        { multipart: { f: { file: 'in.db' } } },
        { 'quorate/idempotencyKey': 'k' },
      )
    for (const seen of [
      api.requests.map(({ body }) => body),
      api.requests.map(({ headers }) => headers['idempotency-key']),
    ])
      expect(seen.map((each) => seen.indexOf(each))).toEqual([0, 0, 2])
  })

  const json = { 'content-type': 'application/json' }
  it.each([
    [{ file: import.meta.filename }, 'a name in files.in, which has "in.db"'],
    [{ multipart: { f: { file: '../in.db' } } }, 'a name in files.in'],
    [{ saveAs: 'in.db' }, 'a name in files.out'],
    [{ file: 'in.db' }, 'only in a workflow step', { stepFiles: undefined }],
    [{ base64: '' }, 'needs api.files', { entry: { api: {} } }],
    [{ base64: 'plain text' }, 'not valid base64'],
    [{ base64: 'YQ==YQ==' }, 'not valid base64'],
    [{ base64: 'YQ', file: 'in.db' }, 'only one'],
    [{ base64: 'YQ', body: null }, 'only one'],
    [{ file: 'in.db', headers: { 'content-type': 'application/x-www-form-urlencoded' } }, 'as a form'],
    [{ base64: btoa('{"\\u005fmethod":"DELETE"}'), headers: json }, 'override'],
    [{ multipart: { _method: 'DELETE' } }, 'override'],
    [{ multipart: { 'a"; name="b': 1 } }, 'plain characters'],
    [{ multipart: {}, headers: json }, 'boundary'],
    [{ multipart: { f: { base64: 'YQ' } } }, 'needs a filename'],
    [{ multipart: { f: { filename: 'a', content: 'b' } } }, 'is a file'],
    [{ multipart: { f: { file: { name: 'a', id: 'b', bytes: 1, sha256: 'c' } } } }, 'is a file'],
    [{ multipart: { f: { file: 'in.db', contentType: 'a\r\nb: c' } } }, 'one line'],
  ])('is not sent for bad arguments (%#)', async (given, advice, options = {}) => {
    expect(await open(options).call('post', given)).toMatchObject({
      kind: 'tool-error',
      text: expect.stringContaining(advice),
    })
    expect(api.requests).toEqual([])
  })

  it('stays incomplete if its file is damaged, or would override the method', async () => {
    async function* read() {
      yield Buffer.from('a')
      throw new Error('it is damaged')
    }
    const overriding = inputOf(Buffer.from(`{${' '.repeat(65_531)}"_method":"DELETE"}`))
    for (const input of [{ bytes: 2, sha256: '', read }, overriding])
      expect((await open({ input }).call('post', { file: 'in.db', headers: json })).text).toMatch(
        /whole request.*(damaged|override)/,
      )
    expect(api.requests).toEqual([])
  })

  it.each([
    [201, 'unknown'],
    [413, 'tool-error'],
  ])('counts a %i before the end of its file as %s', async (status, kind) => {
    const hasty = createServer((socket) =>
      socket
        .on('error', () => socket.destroy())
        .once('data', () => socket.write(`HTTP/1.1 ${status} X\r\ncontent-length: 0\r\n\r\n`)),
    )
    await once(hasty.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void hasty.close())
    async function* read() {
      yield Buffer.from('a')
      await new Promise(() => undefined)
    }
    const link = open({
      input: { bytes: 2, sha256: '', read },
      entry: { url: `http://127.0.0.1:${hasty.address().port}` },
    })
    expect((await link.call('put', { file: 'in.db' })).kind).toBe(kind)
  })

  it('knows that a file without a connection was not sent', async () => {
    const stopped = await startApi()
    await stopped.stop()
    expect((await open({ entry: { url: stopped.url } }).call('put', { file: 'in.db' })).kind).toBe('not-sent')
  })
})

describe('saveAs', () => {
  const gzip = { 'content-encoding': 'gzip' }
  it.each([
    ['plain', reply(200, data, binary), data],
    ['gzip', reply(200, gzipSync(data), gzip), data],
    ['empty', reply(204, ''), Buffer.alloc(0)],
  ])('stores a body that is %s, whatever the limit of a message', async (_, answer, bytes) => {
    api.answer(answer)
    const link = open({ limits: { messageBytesMax: 1000 } })
    expect(await link.call('get', { saveAs: 'out.db' })).toMatchObject({ kind: 'result', output: { body: null } })
    expect(link.saved.map((each) => each.equals(bytes))).toEqual([true])
  })

  const breaks = (response) => response.writeHead(200, { 'content-length': 1e6 }).write(data, () => response.destroy())
  // The decompressor's chunks have 16 KiB, so this secret lies across the end of the first search.
  const across = gzipSync(`${'x'.repeat(17 * 16_384 - 9)}${token}${'x'.repeat(300_000)}`)
  it.each([
    ['a break', breaks, 'broke off'],
    ['cut gzip', reply(200, gzipSync(data).subarray(0, 400_000), gzip), 'broke off'],
    ['xz', reply(200, data, { 'content-encoding': 'xz' }), 'cannot decode'],
    ['an error', reply(404, { a: 1 }), '404: {"a":1}'],
    ['a part', reply(206, 'ab', { 'content-range': 'bytes 0-1/9' }), 'only a part'],
    ['a secret at the end', reply(200, Buffer.concat([data, Buffer.from(btoa(token))])), 'secrets'],
    ['a secret in two chunks', reply(200, across, gzip), 'secrets'],
    ['a secret in UTF-16', reply(200, Buffer.from(`\uFEFF${token}`, 'utf16le')), 'secrets'],
  ])('stores nothing of %s', async (_, answer, cause) => {
    api.answer(answer)
    const link = open()
    expect((await link.call('get', { saveAs: 'out.db' })).text).toContain(cause)
    expect(link.saved).toEqual([])
  })

  it.each([
    ['get', 'tool-error'],
    ['post', 'unknown'],
  ])('ends a %s on a full disk as %s', async (tool, kind) => {
    api.answer(reply(200, data))
    const write = async (parts) => {
      await parts[Symbol.asyncIterator]().next()
      throw new Error('the disk is full')
    }
    expect(await open({ write }).call(tool, { saveAs: 'out.db' })).toMatchObject({
      kind,
      text: expect.stringContaining('disk is full'),
    })
  })
})

describe('a document', () => {
  const file = { type: 'string', format: 'binary' }
  const meta = { $ref: '#/components/schemas/Meta' }
  const form = {
    allOf: [{ required: ['scans'], properties: { scans: { type: 'array', items: file } } }, { properties: { meta } }],
  }
  const taking = (content) => ({ requestBody: { required: true, content } })
  const document = {
    openapi: '3.0.3',
    components: { schemas: { Meta: { type: 'object', properties: { child: meta } } } },
    paths: {
      '/a': {
        put: { ...taking({ 'image/png': {} }), parameters: [{ name: 'file', in: 'query', schema: { title: 'File' } }] },
        post: taking({ 'multipart/form-data': { schema: form, encoding: { scans: { contentType: 'image/png' } } } }),
        patch: taking({ 'application/json': {}, 'multipart/form-data': { schema: form } }),
      },
    },
  }

  it('offers its uploads only with api.files', async () => {
    const argumentsOf = ({ tools }) =>
      tools.map(({ name, inputSchema }) => `${name}: ${Object.keys(inputSchema.properties).join(' ')}`)
    expect(argumentsOf(await open({ document, entry: { api: {} } }).list())).toEqual(['patch_a: body headers'])
    const listing = await open({ document }).list()
    expect(argumentsOf(listing)).toEqual([
      'patch_a: body multipart saveAs headers',
      'put_a: file base64 body_file saveAs headers',
      'post_a: multipart saveAs headers',
    ])
    // Policies tell a parameter from the node's own arguments by this.
    expect(listing.tools[1].inputSchema.properties.file.title).toBeUndefined()
    const accepts = new Ajv2020().compile(listing.tools[2].inputSchema)
    expect([[{ file: 'in.db' }], ['text']].map((scans) => accepts({ multipart: { scans } }))).toEqual([true, false])
  })

  it('decides how each part is sent', async () => {
    const link = open({ document })
    expect((await link.call('put_a', { file: 'in.db' })).text).toContain('"base64" or "body_file" is required')
    expect((await link.call('post_a', { multipart: { scans: ['YQ'] } })).text).toContain('is a file')
    expect((await link.call('post_a', { multipart: { meta: '{}' } })).text).toContain('JSON text')
    await link.call('put_a', { file: 'x', body_file: 'in.db' })
    await link.call('post_a', { multipart: { scans: [{ file: 'in.db' }], meta: { a: [1] } } })
    const [put, post] = api.requests
    expect([put.url, put.headers['content-type'], put.bytes.equals(data)]).toEqual(['/v1/a?file=x', 'image/png', true])
    expect(await fieldsOf(post)).toEqual([
      ['scans', ['in.db', 'image/png', sha256Hex(data)]],
      ['meta', '{"a":[1]}'],
    ])
  })
})
