import { afterEach, describe, expect, it } from 'vitest'
import type { Flow } from '../../../../../src/mcp/calls/call.ts'
import { waitFor } from '../../../../wait.ts'
import { floodEvents, serveFlood, type Flood } from '../flood-server.ts'
import { httpServer, startUpstreams, type Received, type UnderTest } from '../upstreams-under-test.ts'

const ends: (() => Promise<void>)[] = []

afterEach(async () => {
  for (const end of ends.splice(0).toReversed()) await end()
})

async function start(headers?: Record<string, string>): Promise<{ flood: Flood; test: UnderTest }> {
  const flood = await serveFlood(headers)
  ends.push(() => flood.close())
  const test = await startUpstreams([{ ...httpServer('http', flood.url), timeoutMs: 120_000, timeoutMaxMs: 120_000 }])
  ends.push(() => test.stop())
  await test.ready('http')
  return { flood, test }
}

describe('a paused HTTP call', () => {
  it.each([
    ['', {}],
    [', also on a connection that ends with it', { connection: 'close' }],
  ])('blocks only its own stream and continues without loss when released%s', async (_, headers) => {
    const { flood, test } = await start(headers)
    const received: Received[] = []
    let flow: Flow | null = null
    const outcome = test.call(
      'http',
      'flood',
      {},
      {
        received,
        flows(each) {
          if (flow === null) each.hold()
          flow = each
        },
      },
    )
    await waitFor('the server to wait', () => flood.isStuck())
    expect(flood.sent).toBeLessThan(floodEvents)
    expect(received.length).toBeLessThan(5)
    expect((await test.call('http', 'other')).kind).toBe('result')
    ;(flow as Flow | null)?.release()
    expect((await outcome).kind).toBe('result')
    expect(received.map(({ params }) => params?.['at'])).toEqual(Array.from({ length: floodEvents }, (_, at) => at + 1))
  })

  it('is unpaused on cancellation, so that a server which must finish sending first is not blocked', async () => {
    const { flood, test } = await start()
    const cancelling = new AbortController()
    const outcome = test.call('http', 'flood', {}, { signal: cancelling.signal, flows: (flow) => flow.hold() })
    await waitFor('the server to wait', () => flood.isStuck())
    cancelling.abort()
    expect((await outcome).kind).toBe('cancelled')
    await waitFor('its stream to be closed', () => flood.response?.destroyed)
    expect(flood.sent).toBe(floodEvents)
  })
})
