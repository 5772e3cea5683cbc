import { once } from 'node:events'
import { request as nodeRequest } from 'node:http'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import { Pool } from 'undici'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { DirectPool } from '../../../src/net/http-client/direct-pool.ts'
import { ResponseParser } from '../../../src/net/http-client/response-parser.ts'
import type { Controller, OutgoingRequest, Sender } from '../../../src/net/http-client/sender.ts'
import { Random } from '../../../src/std/random.ts'
import { sharedLookup } from '../../../src/std/os/shared-lookup.ts'
import { bySuite } from '../../suite.ts'
import { waitFor } from '../../wait.ts'

type Result = { isSent: boolean; status?: number; headers?: object; body: string; error?: string | undefined }

function send(
  sender: Sender,
  request: Partial<OutgoingRequest> = {},
  onHead?: (controller: Controller) => void,
): Promise<Result> {
  const result: Result = { isSent: false, body: '' }
  return new Promise((resolve) => {
    sender.dispatch(
      { origin: 'http://unused.test', path: '/', method: 'POST', headers: {}, body: '{}', ...request },
      {
        onRequestStart: () => void (result.isSent = true),
        onResponseStart(controller, status, headers) {
          Object.assign(result, { status, headers: { ...headers } })
          onHead?.(controller)
        },
        onResponseData: (_, chunk) => void (result.body += chunk.toString('latin1')),
        onResponseEnd: () => resolve(result),
        onResponseError: (_, error: NodeJS.ErrnoException) => resolve({ ...result, error: error.code ?? error.name }),
      },
    )
  })
}

/** Null if the response is invalid. Bytes after a complete response do not count. */
function readWithNode(origin: string): Promise<{ status: number | undefined; body: string } | null> {
  return new Promise((resolve) => {
    let hasHead = false
    const request = nodeRequest(origin, { agent: false }, (response) => {
      hasHead = true
      let body = ''
      response.on('data', (chunk: Buffer) => (body += chunk.toString('latin1'))).on('error', () => undefined)
      response.on('close', () => resolve(response.complete ? { status: response.statusCode, body } : null))
    })
    request.on('error', () => hasHead || resolve(null)).end()
  })
}

/** A server that responds to each read. */
async function startRaw(respond: (socket: Socket) => unknown) {
  const sockets: Socket[] = []
  const requests: string[] = []
  const server = createServer((socket) => {
    sockets.push(socket.on('error', () => undefined))
    socket.on('data', (data) => {
      requests.push(data.toString('latin1'))
      respond(socket)
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const pool = new DirectPool({ origin, host: undefined, lookup: sharedLookup, connectTimeoutMs: 30_000 })
  const undici = new Pool(origin)
  onTestFinished(async () => {
    await Promise.all([pool.destroy(), undici.destroy()])
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  return { origin, pool, undici, sockets, requests }
}

const ok = 'HTTP/1.1 200 OK\r\n'
const sized = 'Content-Length: 2\r\n\r\nhi'
const chunked = `${ok}Transfer-Encoding: chunked\r\n\r\n`

const valid = {
  'a length': ok + sized,
  'an empty body': `${ok}content-length: 0\r\n\r\n`,
  'no reason': `HTTP/1.1 200\r\n${sized}`,
  'an empty reason': `HTTP/1.1 404 \r\n${sized}`,
  'HTTP/1.0': `HTTP/1.0 200 OK\r\n${sized}`,
  'a leading line break': `\r\n${ok}${sized}`,
  'status 204': 'HTTP/1.1 204 No Content\r\n\r\n',
  'early hints': `HTTP/1.1 103 Early Hints\r\nLink: <a>\r\n\r\n${ok}${sized}`,
  'repeated, empty and Latin-1 headers': `${ok}A: 1\r\na:2\r\nA:\t3\r\nB:\r\nC: \xe9\r\nconstructor: x\r\n${sized}`,
  chunks: `${chunked}1\r\nh\r\n0A;x=y\r\n0123\r\n6789\r\n0\r\n\r\n`,
  trailers: `${chunked}2\r\nhi\r\n0\r\nA: b\r\n\r\n`,
  'several codings': `${ok}Transfer-Encoding: identity, Chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n`,
  'a body that ends with the connection': `${ok}\r\nhi`,
}

const invalid = {
  'another protocol': 'SSH-2.0-x\r\n',
  'bare line feeds': 'HTTP/1.1 200 OK\nContent-Length: 2\n\nhi',
  'a short status': `HTTP/1.1 20 OK\r\n${sized}`,
  'an upgrade': 'HTTP/1.1 101 Switching\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n',
  'a space before a colon': `${ok}Content-Length : 2\r\n\r\nhi`,
  'a line without a colon': `${ok}A\r\n${sized}`,
  'a control character': `${ok}A: \0\r\n${sized}`,
  'a bare carriage return': `${ok}A: b\rc\r\n${sized}`,
  'a folded length': `${ok}Content-Length: 2\r\n 2\r\n\r\nhi`,
  'a folded status line': `${ok} A: 1\r\n${sized}`,
  'two lengths': `${ok}Content-Length: 2\r\n${sized}`,
  'a signed length': `${ok}Content-Length: +2\r\n\r\nhi`,
  'a no-break space in its length': `${ok}Content-Length:\xa02\r\n\r\nhi`,
  'a length among its trailers': `${chunked}0\r\nContent-Length: 1\r\n\r\n`,
  'a length and chunks': `${ok}Transfer-Encoding: chunked\r\n${sized}`,
  'a chunk size that is no number': `${chunked}0x2\r\nhi\r\n0\r\n\r\n`,
  'an empty chunk size': `${chunked}\r\n0\r\n\r\n`,
  'a huge chunk size': `${chunked}${'f'.repeat(17)}\r\n`,
  'a chunk that is too long': `${chunked}1\r\nhi\r\n0\r\n\r\n`,
  'a bare line feed after a chunk': `${chunked}2\r\nhi\n0\r\n\r\n`,
  'large headers': `${ok}A: ${'a'.repeat(17_000)}\r\n${sized}`,
  'endless headers': ok + 'Aaaa: aaaa\r\n'.repeat(3000),
  'endless trailers': `${chunked}0\r\n${'Aaaa: aaaa\r\n'.repeat(3000)}`,
}

describe('a response', () => {
  it('with a folded header is read as if that were on one line', async () => {
    const answered = async (header) => {
      const { pool } = await startRaw((socket) => socket.end(`${ok}${header}\r\n${sized}`, 'latin1'))
      return send(pool)
    }
    const folded = await answered('A: 1\r\n 2\r\n\t 3')
    expect(folded.error).toBeUndefined()
    expect(folded).toEqual(await answered('A: 1 2 3'))
  })

  it.each(Object.entries(valid))('with %s is read as undici reads it', async (_, text) => {
    const { pool, undici } = await startRaw((socket) => socket.end(text, 'latin1'))
    const result = await send(pool)
    expect(result.error).toBeUndefined()
    expect(result).toEqual(await send(undici))
  })

  it.each(Object.entries(invalid))('with %s fails at once, as with undici', async (_, text) => {
    const { pool, undici, sockets } = await startRaw((socket) => socket.write(text, 'latin1'))
    const failure = { isSent: true, error: expect.any(String) as string }
    expect(await send(pool)).toMatchObject(failure)
    await waitFor('the connection to close', () => sockets[0]?.closed)
    expect(await send(undici)).toMatchObject(failure)
  })

  it.each(Object.entries({ ...valid, ...invalid }))('with %s is the same in pieces of any size', (_, text) => {
    const bytes = Buffer.from(text, 'latin1')
    const parse = (size: number): object | string => {
      const read = { heads: [] as unknown[], body: '' }
      const parser = new ResponseParser({
        onHead: (...head) => read.heads.push(head),
        onBody: (piece) => (read.body += piece.toString('latin1')),
      })
      try {
        for (let at = 0; at < bytes.length; at += size) parser.feed(bytes.subarray(at, at + size))
      } catch {
        return 'invalid'
      }
      return { ...read, isComplete: parser.isComplete, keepAliveMs: parser.keepAliveMs }
    }
    const first = bytes.length > 1000 ? 200 : 1
    for (let size = first; size < first + 40; size += 1) expect(parse(size)).toEqual(parse(bytes.length))
  })

  it('with random damage is accepted only as node:http reads it', async () => {
    let text = ''
    const { origin, pool } = await startRaw((socket) => socket.end(text, 'latin1'))
    const random = new Random(1)
    const pick = (from: readonly string[]): string => from[random.below(from.length)] ?? ''
    const pieces = [
      '',
      ' ',
      '\r',
      '\n',
      '\r\n',
      ':',
      ',',
      '0',
      '1',
      'a',
      '-',
      '\0',
      '\xa0',
      '\xe9',
      'Content-Length: 1\r\n',
    ]
    const heads = /^(?:HTTP\/1\.\d 1[^]*?\r\n\r\n)*[^]*?\r\n\r\n/
    let accepted = 0
    for (let round = 0; round < bySuite(500, 20_000); round += 1) {
      text = pick([ok + sized, `${ok}A: b\r\n${sized}`, valid.trailers, valid['several codings'], valid['early hints']])
      for (let edits = 1 + random.below(2); edits > 0; edits -= 1) {
        const at = random.below(text.length)
        text = text.slice(0, at) + pick(pieces) + text.slice(at + random.below(2))
      }
      const { status, body, error } = await send(pool)
      if (error !== undefined) continue
      accepted += 1
      // node:http refuses a folded header.
      text = text.replace(heads, (all) => all.replaceAll(/\r\n +/g, ' '))
      expect.soft({ status, body }, JSON.stringify(text)).toEqual(await readWithNode(origin))
    }
    expect(accepted).toBeGreaterThan(50)
  })

  it.each([ok + sized, valid.trailers])('fails wherever it is cut: %j', async (text) => {
    let length = 0
    const { pool } = await startRaw((socket) => socket.end(text.slice(0, length)))
    for (; length < text.length; length += 1)
      expect(await send(pool)).toMatchObject({ isSent: true, error: 'UND_ERR_SOCKET' })
  })
})

describe('a request', () => {
  it.each<Partial<OutgoingRequest>>([
    { path: '/a?b=%20', headers: { a: 'b', empty: '' }, body: '"€"' },
    { headers: { a: '\xe9', host: 'other.test' }, body: '"é"' },
    { body: null },
    { method: 'GET', body: null },
    { method: 'DELETE', body: null },
  ])('has the bytes that undici sends: %j', async (request) => {
    const { pool, undici, requests } = await startRaw((socket) => socket.write(ok + sized))
    await send(pool, request)
    await send(undici, request)
    expect(requests).toEqual([requests[1], requests[0]])
  })

  it.each<Partial<OutgoingRequest>>([
    { path: '/a b' },
    { path: '/a\r\nb: c' },
    { path: 'a' },
    { headers: { a: 'b\r\nc: d' } },
    { headers: { a: 'b\u010a' } },
    { headers: { host: 'a\nb' } },
    { headers: { 'a: b\r\nc': 'd' } },
    { headers: { '': 'a' } },
    { headers: { 'Content-Length': '0' } },
    { headers: { 'transfer-encoding': 'chunked' } },
  ])('is not sent if it is invalid: %j', async (request) => {
    const { pool, sockets } = await startRaw(() => undefined)
    expect(await send(pool, request)).toEqual({ isSent: false, body: '', error: 'UND_ERR_INVALID_ARG' })
    expect(sockets).toEqual([])
  })

  it('is not sent if its lookup outlasts the connect timeout', async () => {
    const pool = new DirectPool({ origin: 'http://slow.test', host: undefined, lookup() {}, connectTimeoutMs: 10 })
    expect(await send(pool)).toEqual({ isSent: false, body: '', error: 'UND_ERR_CONNECT_TIMEOUT' })
  })

  it('is not repeated when a reused connection closes after the write', async () => {
    const { pool, requests } = await startRaw((socket) =>
      requests.length === 1 ? socket.write(ok + sized) : socket.destroy(),
    )
    await send(pool)
    expect(await send(pool)).toMatchObject({ isSent: true, error: 'UND_ERR_SOCKET' })
    expect(requests).toHaveLength(2)
  })
})

describe('a connection', () => {
  it.each([
    [1, ok + sized],
    [1, valid.trailers],
    [1, `HTTP/1.0 200 OK\r\nConnection: Keep-Alive\r\n${sized}`],
    [1, `${ok}Keep-Alive: timeout=60\r\n${sized}`],
    [3, `${ok}Keep-Alive: timeout=2\r\n${sized}`],
    [3, `${ok}Connection: te, Close\r\n${sized}`],
    [3, valid['HTTP/1.0']],
    [3, `${ok}${sized}${ok}Content-Length: 2\r\n\r\nno`],
  ])('is opened %i times for three responses %j', async (count, text) => {
    const { pool, sockets } = await startRaw((socket) => socket.write(text))
    for (let at = 0; at < 3; at += 1) expect((await send(pool)).body).toBe('hi')
    expect(sockets).toHaveLength(count)
  })

  it.each<[string, (socket: Socket) => unknown]>([
    ['closed', (socket) => socket.destroy()],
    ['reset', (socket) => socket.resetAndDestroy()],
    ['written to', (socket) => socket.write(`${ok}Content-Length: 2\r\n\r\nno`)],
  ])('that the server has just %s is replaced before the request is sent', async (_, spoil) => {
    const { pool, sockets, requests } = await startRaw((socket) => socket.write(ok + sized))
    await send(pool)
    for (const socket of sockets) spoil(socket)
    expect(await send(pool)).toMatchObject({ status: 200, body: 'hi' })
    expect([sockets.length, requests.length]).toEqual([2, 2])
  })

  it('is not used after its idle time, even if its timer is late', async () => {
    const { pool, sockets } = await startRaw((socket) => socket.write(ok + sized))
    await send(pool)
    const now = performance.now.bind(performance)
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + 4000)
    onTestFinished(() => clock.mockRestore())
    await send(pool)
    expect(sockets).toHaveLength(2)
  })

  it('closes after its idle time', async () => {
    const { pool, sockets } = await startRaw((socket) => socket.write(`${ok}Keep-Alive: timeout=3\r\n${sized}`))
    await send(pool)
    await waitFor('the connection to close', () => sockets[0]?.closed)
    expect(sockets).toHaveLength(1)
  })

  it.each([
    [1, ok + sized],
    [2, `${ok}Content-Length: 3\r\n\r\nhi`],
  ])('is opened %i times for two aborted responses %j', async (count, text) => {
    const { pool, sockets } = await startRaw((socket) => socket.write(text))
    for (let at = 0; at < 2; at += 1)
      expect(await send(pool, {}, (each) => each.abort(new Error('aborted')))).toMatchObject({
        body: '',
        error: 'Error',
      })
    expect(sockets).toHaveLength(count)
  })

  it('ignores the controller of its previous request', async () => {
    const { pool, sockets } = await startRaw((socket) => {
      previous?.pause()
      previous?.abort(new Error('late'))
      socket.write(ok + sized)
    })
    let previous: Controller | undefined
    await send(pool, {}, (controller) => (previous = controller).pause())
    expect(await send(pool)).toMatchObject({ status: 200, body: 'hi' })
    expect(sockets).toHaveLength(1)
  })
})

describe('a request with a greeting', () => {
  const greeting = { path: '/readyz', isWanted: () => true }
  const methodsOf = (requests) => requests.map((text) => text.split(' ')[0])

  it('is written after the server has answered on its connection, which is greeted once', async () => {
    const { pool, requests, sockets } = await startRaw((socket) => socket.write(ok + sized))
    for (const _ of [1, 2]) await send(pool, { greeting, headers: { authorization: 'secret' } })
    expect([methodsOf(requests), sockets.length]).toEqual([['GET', 'POST', 'POST'], 1])
    expect(requests[0]).not.toContain('secret')
  })

  it.each([
    ['keeps no connection alive', (socket) => socket.end(`${ok}Connection: close\r\n${sized}`)],
    ['drops the greeting', (socket) => socket.destroy()],
  ])('reaches a server that %s', async (_, greet) => {
    const { pool, requests } = await startRaw((socket) =>
      requests.length === 1 ? greet(socket) : socket.write(ok + sized),
    )
    expect(await send(pool, { greeting })).toMatchObject({ status: 200 })
    expect(methodsOf(requests)).toEqual(['GET', 'POST'])
  })

  it('opens no further connections while two greetings are unanswered, and is never sent once withdrawn', async () => {
    const { pool, requests, sockets } = await startRaw((socket) => requests.length > 2 && socket.write(ok + sized))
    let isWanted = true
    const early = [1, 2].map(() => send(pool, { greeting: { ...greeting, isWanted: () => isWanted } }))
    await waitFor('the greetings', () => requests.length === 2)
    isWanted = false
    const later = Array.from({ length: 20 }, () => send(pool, { greeting }))
    expect(await Promise.all(early)).toMatchObject([{ isSent: false }, { isSent: false }])
    await send(pool, { method: 'PUT' })
    await Promise.all(later)
    expect([sockets.length, methodsOf(requests).filter((method) => method === 'POST').length]).toEqual([3, 20])
  })
})
