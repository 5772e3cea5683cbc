import { once } from 'node:events'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { DirectPool } from '../../../../src/net/http-client/direct-pool.ts'
import type { Controller, OutgoingRequest, Sender } from '../../../../src/net/http-client/sender.ts'
import { sharedLookup } from '../../../../src/std/os/shared-lookup.ts'
import { waitFor } from '../../../wait.ts'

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
  onTestFinished(async () => {
    await pool.destroy()
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  return { origin, pool, sockets, requests }
}

const ok = 'HTTP/1.1 200 OK\r\n'
const sized = 'Content-Length: 2\r\n\r\nhi'
const chunked = `${ok}Transfer-Encoding: chunked\r\n\r\n`

const valid = {
  'a length': ok + sized,
  'a padded length': `${ok}Content-Length: 2   \r\n\r\nhi`,
  'HTTP/1.0': `HTTP/1.0 200 OK\r\n${sized}`,
  'early hints': `HTTP/1.1 103 Early Hints\r\nLink: <a>\r\n\r\n${ok}${sized}`,
  trailers: `${chunked}2\r\nhi\r\n0\r\nA: b\r\n\r\n`,
  'a body that ends with the connection': `${ok}\r\nhi`,
}

const invalid = {
  'another protocol': 'SSH-2.0-x\r\n',
  'an upgrade': 'HTTP/1.1 101 Switching\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n',
  'a length and chunks': `${ok}Transfer-Encoding: chunked\r\n${sized}`,
  'large headers': `${ok}A: ${'a'.repeat(17_000)}\r\n${sized}`,
  'endless headers': ok + 'Aaaa: aaaa\r\n'.repeat(3000),
  'endless trailers': `${chunked}0\r\n${'Aaaa: aaaa\r\n'.repeat(3000)}`,
}

describe('a response', () => {
  it.each(Object.entries(valid))('with %s has one head and its body', async (_, text) => {
    const { pool } = await startRaw((socket) => socket.end(text, 'latin1'))
    const onHead = vi.fn<() => void>()
    expect(await send(pool, {}, onHead)).toEqual({ isSent: true, status: 200, headers: expect.anything(), body: 'hi' })
    expect(onHead).toHaveBeenCalledOnce()
  })

  it.each(Object.entries(invalid))('with %s fails at once, and is not asked for again', async (_, text) => {
    const { pool, sockets, requests } = await startRaw((socket) => socket.write(text, 'latin1'))
    expect(await send(pool)).toMatchObject({ isSent: true, error: expect.any(String) as string })
    await waitFor('the connection to close', () => sockets[0]?.closed)
    expect(requests).toHaveLength(1)
  })

  it.each([ok + sized, valid.trailers])('survives a close while its reader pauses: %j', async (text) => {
    const { pool, sockets } = await startRaw((socket) => socket.end(text))
    const events: unknown[] = []
    let paused: Controller | undefined
    pool.dispatch(
      { origin: 'http://unused.test', path: '/', method: 'GET', headers: {}, body: null },
      {
        onRequestStart: () => undefined,
        onResponseStart: () => undefined,
        onResponseData: (controller) => (paused = controller).pause(),
        onResponseEnd: () => events.push('end'),
        onResponseError: (_, error) => events.push(error),
      },
    )
    await waitFor('the server to close', () => paused !== undefined && sockets[0]?.writableFinished)
    // The end of the connection arrives in a later poll.
    for (const _ of [1, 2, 3]) await new Promise(setImmediate)
    paused?.resume()
    await waitFor('the response to end', () => events.length > 0)
    expect(events).toEqual(['end'])
  })

  it.each([ok + sized, valid.trailers])('fails wherever it is cut: %j', async (text) => {
    let length = 0
    const { pool } = await startRaw((socket) => socket.end(text.slice(0, length)))
    for (; length < text.length; length += 1)
      expect(await send(pool)).toMatchObject({ isSent: true, error: 'UND_ERR_SOCKET' })
  })
})

it.each([`HTTP/1.1 100 Continue\r\n\r\n${ok}${sized}`, `${ok}A: b\r\n c\r\n${sized}`])(
  'does not call a refused response a lost connection: %j',
  async (text) => {
    const { pool } = await startRaw((socket) => socket.write(text))
    expect(await send(pool)).toMatchObject({ isSent: true, error: 'INVALID_HTTP_RESPONSE' })
  },
)

describe('a request', () => {
  it.each<Partial<OutgoingRequest>>([
    { path: '/a b' },
    { path: '/a\r\nb: c' },
    { path: 'a' },
    { headers: { a: 'b\r\nc: d' } },
    { headers: { a: 'b\u010a' } },
    { headers: { host: 'a\nb' } },
    { headers: { 'a: b\r\nc': 'd' } },
    { headers: { '': 'a' } },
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
    await new Promise(setImmediate)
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
