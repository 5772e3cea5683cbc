import { once } from 'node:events'
import { Pool } from 'undici'
import { expect, it } from 'vitest'
import { HttpExchange } from '../../../../src/mcp/upstream/http/http-exchange.ts'
import { listen } from '../raw-http-server.ts'

it('an endless response does not starve the event loop', async () => {
  const events = 'data: y\n\n'.repeat(8000)
  const server = await listen((_request, response) => {
    void (async () => {
      response.writeHead(200, { 'content-type': 'text/event-stream' })
      while (!response.destroyed)
        if (!response.write(events)) await Promise.race([once(response, 'drain'), once(response, 'close')])
    })()
  })
  const pool = new Pool(new URL(server.url).origin)
  const received = { all: 0, inTurn: 0, mostInTurn: 0 }
  const exchange = new HttpExchange(
    {
      target: { pool, origin: new URL(server.url).origin, path: '/' },
      method: 'GET',
      headers: {},
      body: null,
      messageBytesMax: 1000,
      refusalBytesMax: 0,
    },
    {
      accepted: () => undefined,
      message() {
        received.all += 1
        received.inTurn += 1
        received.mostInTurn = Math.max(received.mostInTurn, received.inTurn)
      },
      ended: () => undefined,
    },
  )
  exchange.start()
  while (received.all < 500_000) {
    received.inTurn = 0
    await new Promise(setImmediate)
  }
  exchange.abort()
  await pool.destroy()
  await server.close()
  // At 9 bytes per event, this is about 256 KiB.
  expect(received.mostInTurn).toBeLessThan(30_000)
})
