import { createServer } from 'node:http'
import type { Server } from 'node:http'
import { connect } from 'node:net'
import type { AddressInfo, Socket } from 'node:net'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { endWhole } from '../../../src/net/flow/response-writer.ts'
import { waitFor } from '../../wait.ts'

describe('endWhole', () => {
  const body = '{"text":"čaj"}'
  let server: Server
  let client: Socket
  let pieces: string[]
  /** The socket's write calls. `end(body)` would make a vectored one. */
  let writes: string[]

  beforeEach(async () => {
    server = createServer((_, response) => {
      endWhole(response.writeHead(200, { 'content-length': Buffer.byteLength(body) }), body)
    })
    writes = []
    server.on('connection', (socket) => {
      for (const way of ['_write', '_writev'] as const) {
        const write = (socket as unknown as Record<typeof way, (...given: unknown[]) => void>)[way]
        Object.assign(socket, {
          [way]: (...given: unknown[]) => {
            writes.push(way)
            write.apply(socket, given)
          },
        })
      }
    })
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    client = connect((server.address() as AddressInfo).port, '127.0.0.1')
    pieces = []
    client.on('data', (piece) => pieces.push(piece.toString()))
  })

  afterEach(() => {
    client.destroy()
    server.close()
  })

  const ask = (...methods: string[]): unknown =>
    client.write(methods.map((method) => `${method} / HTTP/1.1\r\nhost: x\r\n\r\n`).join(''))

  it('sends headers and body in one write, and keeps the connection usable', async () => {
    for (const count of [1, 2]) {
      ask('GET')
      await waitFor(`answer ${count}`, () => pieces.length === count)
      expect(pieces.at(-1)).toMatch(/^HTTP\/1\.1 200 OK\r\n[^]*\r\n\r\n\{"text":"čaj"\}$/)
      expect(writes).toEqual(Array.from({ length: count }, () => '_write'))
    }
  })

  it('keeps pipelined responses in order, and omits the body for HEAD', async () => {
    ask('GET', 'HEAD', 'GET')
    await waitFor('three answers', () => pieces.join('').split('HTTP/1.1 200').length === 4)
    const bodies = pieces.join('').split(/HTTP\/1\.1 200 OK[^]*?\r\n\r\n/)
    expect(bodies).toEqual(['', body, '', body])
  })
})
