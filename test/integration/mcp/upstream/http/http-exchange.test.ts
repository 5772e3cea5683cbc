import { once } from 'node:events'
import { Pool } from 'undici'
import { expect, it } from 'vitest'
import { HttpExchange } from '../../../../../src/mcp/upstream/http/http-exchange.ts'
import { listen } from '../raw-http-server.ts'
import { Transit } from '../../../../../src/net/flow/transit.ts'
import { ManualClock } from '../../../../cluster/consensus/manual-clock.ts'
import { waitFor } from '../../../../wait.ts'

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

it.each([
  ['application/json', (message) => message],
  ['text/event-stream', (message) => `data: ${message}\n\n`],
])('a large response in %s waits for a slow caller to read, and ends if that has to give way', async (type, frame) => {
  const body = frame(JSON.stringify({ id: 1, result: { content: [{ text: 'x'.repeat(3_000_000) }] } }))
  const server = await listen((_request, response) => response.writeHead(200, { 'content-type': type }).end(body))
  const { origin } = new URL(server.url)
  const pool = new Pool(origin)
  const transit = new Transit({ clock: new ManualClock(), bytesMax: 10_000_000 })
  const start = async () => {
    const seen = []
    const request = { target: { pool, origin, path: '/' }, method: 'POST', headers: {}, body: '{}' }
    const chargeArrival = (cut) => transit.arriving('slow', seen, cut)
    new HttpExchange(
      { ...request, messageBytesMax: 4_000_000, refusalBytesMax: 0, chargeArrival },
      { accepted: () => undefined, message: ({ size }) => seen.push(size), ended: (end) => seen.push(end) },
    ).start()
    await waitFor('the pause', () => transit.hasDelayed(seen))
    return seen
  }
  const leaving = (holder, bytes) => {
    const charge = transit.leaving(holder, () => undefined)
    charge.resize(bytes)
    return charge
  }

  const unread = leaving('slow', 6_000_000)
  const first = await start()
  await (await pool.request({ path: '/', method: 'GET' })).body.text()
  expect(first).toEqual([])
  unread.end()
  await waitFor('the end', () => first.length === 2)
  expect(first[0]).toBeGreaterThan(3_000_000)
  expect(transit.budget.used).toBe(0)

  leaving('slow', 6_000_000)
  const second = await start()
  for (let other = 0; other < 200; other += 1) leaving(`other ${other}`, 50_000)
  expect(second).toMatchObject([{ kind: 'too-large', isCrowdedOut: true }])
  await pool.destroy()
  await server.close()
})
