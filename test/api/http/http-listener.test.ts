import { once } from 'node:events'
import { connect } from 'node:net'
import type { Socket } from 'node:net'
import { buffer, text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, describe, expect, it } from 'vitest'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { HttpListener } from '../../../src/api/http/http-listener.ts'
import type { HttpLimits } from '../../../src/api/http/http-listener.ts'
import { streamBody } from '../../../src/api/http/request-body.ts'
import { silentLog } from '../../../src/std/log/log.ts'
import { waitFor } from '../../wait.ts'
import { realClock } from '../../../src/std/clock.ts'
import { createServer } from 'node:http'

const options = {
  createServer,
  clock: realClock,
  allowedHosts: ['mcp.example'],
  allowedOrigins: ['https://console.example'],
  health: { path: '/alive', status: 200, message: 'here' },
  log: silentLog,
}
let listener = new HttpListener(options)
afterEach(async () => {
  await listener.close(0)
  listener = new HttpListener(options)
})

async function open(): Promise<string> {
  return `http://${await listener.open({ host: '127.0.0.1', port: 0 }, null)}`
}

describe('the HTTP listener of a node that is starting', () => {
  it('reports that it is alive, why it is not ready, and that other requests can be retried', async () => {
    const url = await open()
    expect(await (await fetch(`${url}/alive`)).text()).toBe('here')
    const ready = await fetch(`${url}/readyz`)
    expect([ready.status, await ready.json()]).toEqual([503, { ready: false, reasons: ['this node is starting'] }])
    const other = await fetch(`${url}/v1/kv/a`, { method: 'PUT', body: '1' })
    expect([other.status, other.headers.get('retry-after')]).toEqual([503, '1'])
    expect(await other.json()).toMatchObject({ error: { code: 'no-leader', retry: 'after' } })
  })

  it('names the address that it cannot bind', async () => {
    const { port } = new URL(await open())
    const second = new HttpListener(options)
    await expect(second.open({ host: '127.0.0.1', port: Number(port) }, null)).rejects.toMatchObject({
      code: 'listen-failed',
      message: expect.stringContaining(`127.0.0.1:${port}`),
    })
    await second.close(0)
  })
})

describe('while keep-alive is off', () => {
  const isMcp = ({ url }) => url.startsWith('/mcp')
  async function ask(port: string, route: string) {
    const client = { socket: connect(Number(port), '127.0.0.1'), text: '' }
    client.socket.on('data', (chunk) => (client.text += chunk)).write(`${head(`GET ${route}`)}\r\n`)
    await once(client.socket, 'data')
    return client
  }
  async function askAgain(client: { socket: Socket; text: string }) {
    client.socket.write(`${head('GET /again', { Connection: 'close' })}\r\n`)
    await waitFor('the end', () => client.socket.closed)
    return client.text
  }

  it("closes MCP clients' idle connections and those whose stream ends, and no others", async () => {
    const { port } = new URL(await open())
    const streams: (() => void)[] = []
    listener.serve((req, res) => {
      if (!req.url.endsWith('/stream')) return void res.end(req.url)
      res.setTimeout(60_000).write('begun')
      streams.push(() => res.end('last'))
    }, isMcp)
    const [idle, streaming, probe, watch] = await Promise.all(
      ['/mcp', '/mcp/stream', '/readyz', '/v1/stream'].map((route) => ask(port, route)),
    )
    expect(listener.mcpConnections.size).toBe(2)
    listener.mcpConnections.keepAlive(false)
    await waitFor('the idle connection to close', () => idle.socket.closed)
    for (const end of streams) end()
    await waitFor('the other one to close', () => streaming.socket.closed)
    expect(streaming.text).toMatch(/last\r\n0\r\n\r\n$/)
    for (const client of [probe, watch]) expect(await askAgain(client)).toMatch(/\/again$/)
    await waitFor('the count', () => listener.mcpConnections.size === 0)
  })

  it('answers a request that follows a response which did not announce the end', async () => {
    const { port } = new URL(await open())
    listener.serve((req, res) => {
      setImmediate(() => {
        listener.mcpConnections.keepAlive(false)
        res.end(req.url)
      })
    }, isMcp)
    expect(await askAgain(await ask(port, '/mcp'))).toMatch(/\/again$/)
  })
})

describe('the HTTP listener of a node whose state cannot be trusted', () => {
  it('stops serving that state, and says why', async () => {
    listener.serve((_, res) => res.end('served'))
    const url = await open()
    expect(await (await fetch(`${url}/mcp`)).text()).toBe('served')
    listener.refuse('the state is another')
    expect(await (await fetch(`${url}/alive`)).text()).toBe('here')
    const ready = await fetch(`${url}/readyz`)
    expect([ready.status, await ready.json()]).toEqual([503, { ready: false, reasons: ['the state is another'] }])
    const other = await fetch(`${url}/mcp`)
    expect([other.status, await other.json()]).toMatchObject([503, { error: { message: 'the state is another' } }])
  })
})

describe('the HTTP listener of a node that stops', () => {
  it('closes a request that outlasts the grace period', async () => {
    const taken = Promise.withResolvers<void>()
    listener.serve(() => taken.resolve())
    const answer = fetch(await open()).catch(() => 'cut')
    await taken.promise
    await listener.close(10)
    expect(await answer).toBe('cut')
  })
})

/** A raw request's headers, without the final empty line. */
function head(line: string, headers: Readonly<Record<string, string>> = {}): string {
  const all = Object.entries({ Host: 'localhost', ...headers }).map(([name, value]) => `${name}: ${value}\r\n`)
  return `${line} HTTP/1.1\r\n${all.join('')}`
}

/** Everything received on one connection until the listener closes it. */
async function answers(url: string, sent: string): Promise<string> {
  const socket = connect(Number(new URL(url).port), '127.0.0.1')
  let text = ''
  socket.on('data', (bytes) => (text += bytes.toString()))
  socket.write(sent)
  await once(socket, 'close')
  return text
}

function statuses(text: string): string[] {
  return [...text.matchAll(/^HTTP\/1\.1 (\d+)/gm)].map((match) => match[1] ?? '')
}

describe('a foreign Host or Origin', () => {
  const paths = ['/alive', '/readyz', '/mcp', '/mcp/files', '/sse', '/v1/status', '/v1/kv/a', '/']
  const foreign = [{ Host: 'evil.example' }, { Origin: 'https://evil.example' }, { Origin: 'null' }]

  it.each(paths)('is refused on %s, whether or not the node is serving', async (path) => {
    const served: unknown[] = []
    const url = await open()
    const refused = async (): Promise<void> => {
      for (const headers of foreign) {
        const text = await answers(url, `${head(`GET ${path}`, { ...headers, Connection: 'close' })}\r\n`)
        expect([statuses(text), text]).toEqual([['403'], expect.stringContaining('"code":"forbidden-host"')])
      }
    }
    await refused()
    listener.serve((req) => served.push(req.url))
    await refused()
    listener.refuse('the state is another')
    await refused()
    expect(served).toEqual([])
  })

  it('does not include configured or advertised names', async () => {
    const [port = 0] = await freePorts(1)
    expect(await listener.open({ host: '127.0.0.1', port }, `node1.example:${port}`)).toBe(`node1.example:${port}`)
    const ask = (headers: Record<string, string>): Promise<string> =>
      answers(`http://127.0.0.1:${port}`, `${head('GET /alive', { ...headers, Connection: 'close' })}\r\n`)
    expect(statuses(await ask({ Host: `node1.example:${port}` }))).toEqual(['200'])
    expect(statuses(await ask({ Host: 'mcp.example', Origin: 'https://console.example' }))).toEqual(['200'])
    expect(statuses(await ask({ Host: 'node1.example:1' }))).toEqual(['403'])
  })
})

describe('client limits', () => {
  const soon = { connectionsCheckingInterval: 10, keepAliveTimeout: 60 }
  const soonWithHeaders = { ...soon, headersTimeout: 60 }
  const soonWithAll = { ...soonWithHeaders, requestTimeout: 60 }
  const whole = `${head('POST /', { 'Content-Length': '2' })}\r\nab`

  it.each<[string, Partial<HttpLimits>, string, string[]]>([
    ['a silent client', soonWithHeaders, '', ['408']],
    ['unfinished headers', soonWithHeaders, head('GET /'), ['408']],
    ['unfinished headers of a second request', soonWithHeaders, `${whole}${head('GET /')}`, ['200', '408']],
    ['an unfinished body', soonWithAll, `${head('POST /', { 'Content-Length': '10' })}\r\nab`, ['408']],
    ['an idle client after its response', soon, whole, ['200']],
    ['headers that are too large', {}, head('GET /', { X: 'x'.repeat(32_768) }), ['431']],
    ['another protocol', {}, 'EHLO localhost\r\n', ['400']],
  ])('close a connection after a timeout: %s', async (_, limits, sent, expected) => {
    listener = new HttpListener({ ...options, limits })
    listener.serve((req, res) => req.resume().on('end', () => res.end()))
    expect(statuses(await answers(await open(), sent))).toEqual(expected)
  })

  it.each([
    [head('GET /', { X: 'x'.repeat(32_768) }), 'too-large'],
    ['EHLO localhost\r\n', 'bad-request'],
  ])('explain a request that the parser refuses (%#)', async (sent, code) => {
    listener = new HttpListener(options)
    const [headers, body] = (await answers(await open(), sent)).split('\r\n\r\n')
    expect(headers).toContain(`Content-Type: application/json\r\nContent-Length: ${body.length}`)
    expect(JSON.parse(body).error).toMatchObject({ code, retry: 'never' })
  })

  it('let an upload outlast the timeout while it makes progress', async () => {
    listener = new HttpListener({
      ...options,
      limits: { ...soonWithHeaders, headersTimeout: 500, requestTimeout: 500 },
    })
    listener.serve((req, res) => void buffer(streamBody(req)).then(() => res.end(), String))
    const { port } = new URL(await open())
    async function upload(parts: number): Promise<string[]> {
      const socket = connect(Number(port), '127.0.0.1').setNoDelay()
      const answer = text(socket)
      socket.write(`${head('POST /', { 'Content-Length': String(30 * 70_000), Connection: 'close' })}\r\n`)
      for (let sent = 0; sent < parts; sent += 1) {
        socket.write(Buffer.alloc(70_000))
        await sleep(40)
      }
      return statuses(await answer)
    }
    expect(await Promise.all([upload(30), upload(20)])).toEqual([['200'], ['408']])
  })

  it('close connections above the maximum at once', async () => {
    listener = new HttpListener({ ...options, limits: { connectionsMax: 2 } })
    const url = await open()
    const sockets: Socket[] = []
    for (let at = 0; at < 2; at += 1) {
      const socket = connect(Number(new URL(url).port), '127.0.0.1')
      socket.write(`${head('GET /alive')}\r\n`)
      await once(socket, 'data')
      sockets.push(socket)
    }
    expect(await answers(url, '')).toBe('')
    sockets.pop()?.destroy()
    const last = `${head('GET /alive', { Connection: 'close' })}\r\n`
    await waitFor('room for another', async () => statuses(await answers(url, last))[0] === '200')
    sockets.pop()?.destroy()
  })

  const largeBytes = 32 * 1024 * 1024

  /** Returns both ends of a connection whose client has asked for a large response, and has read nothing yet. */
  async function askForLargeResponse(unreadTimeout: number): Promise<{ client: Socket; server: Socket }> {
    listener = new HttpListener({ ...options, limits: { unreadTimeout } })
    let server: Socket | undefined
    listener.serve((req, res) => {
      server = req.socket
      res.end(Buffer.alloc(largeBytes, 'x'))
    })
    const client = connect(Number(new URL(await open()).port), '127.0.0.1')
    client.write(`${head('GET /')}\r\n`)
    return { client, server: await waitFor('the request', () => server) }
  }

  it('cut off a client that does not read its response', async () => {
    const { client, server } = await askForLargeResponse(100)
    await waitFor('the connection to close', () => server.destroyed)
    client.destroy()
  })

  it('keep a response open while the client keeps reading', async () => {
    const hourMs = 3_600_000
    const { client, server } = await askForLargeResponse(hourMs)
    // A socket's timeout counts only the time without progress.
    await waitFor('the timeout to be set', () => server.timeout === hourMs)
    let length = 0
    client.on('data', (part) => (length += part.length))
    await waitFor('a whole answer', () => length > largeBytes)
    await waitFor('the timeout to end with the response', () => server.timeout !== hourMs)
    client.write(`${head('GET /')}\r\n`)
    await waitFor('another answer', () => length > 2 * largeBytes)
    client.destroy()
  })
})
