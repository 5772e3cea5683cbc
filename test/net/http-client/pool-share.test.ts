import type { ServerResponse } from 'node:http'
import type { LookupFunction } from 'node:net'
import { describe, expect, it, onTestFinished } from 'vitest'
import { PoolShare, type PoolKey } from '../../../src/net/http-client/pool-share.ts'
import { StatusProbe } from '../../../src/net/http-client/status-probe.ts'
import { openLink } from '../../integration/mcp/upstream/link-under-test.ts'
import { answerInitialize, answerResult, listen, readMessage } from '../../integration/mcp/upstream/raw-http-server.ts'
import { waitFor } from '../../wait.ts'

/** A server that holds every request for `/hold`. */
async function startOrigin() {
  const held: ServerResponse[] = []
  const counts = { opened: 0, closed: 0 }
  const { server, url, close } = await listen((request, response) =>
    request.url === '/hold' ? held.push(response) : response.end(),
  )
  server.keepAliveTimeout = 600_000
  server.on('connection', (socket) => {
    counts.opened += 1
    socket.on('close', () => (counts.closed += 1))
  })
  onTestFinished(close)
  const origin = `http://localhost:${new URL(url).port}`
  const join = (key: Partial<PoolKey> = {}, requestsMax = 2) => {
    const share = new PoolShare(
      { origin, host: undefined, guard: undefined, connectTimeoutMs: 10_000, ...key },
      () => requestsMax,
    )
    onTestFinished(() => share.destroy())
    const get = async (path = '/'): Promise<number | string | undefined> => {
      const probe = new StatusProbe()
      share.dispatch({ origin, path, method: 'GET', headers: {}, body: null }, probe)
      const status = await probe.status.catch((error: NodeJS.ErrnoException) => error.code)
      await new Promise(setImmediate)
      return status
    }
    return { get, destroy: () => share.destroy() }
  }
  return { held, counts, join }
}

describe('shares of a connection pool', () => {
  it('serves fifty servers of one origin in turn with one connection', async () => {
    let connections = 0
    const { server, url, close } = await listen(async (request, response) => {
      const { id, method } = await readMessage(request)
      if (id === undefined) response.writeHead(405).end()
      else if (method === 'initialize') answerInitialize(response, id)
      else answerResult(response, id, {})
    })
    onTestFinished(close)
    server.keepAliveTimeout = 600_000
    server.on('connection', () => (connections += 1))
    for (let at = 0; at < 50; at += 1) {
      const link = openLink(`${url}/${at}`, { limits: { listenWaitMs: 60_000 } })
      onTestFinished(() => link.close())
      await link.request('initialize')
      await link.link.listen()
      expect(await link.request('ping')).toMatchObject({ kind: 'answer' })
    }
    expect(connections).toBe(1)
  })

  it('queues the requests of a full share, and no others', async () => {
    const { held, join } = await startOrigin()
    const stuck = join()
    const requests = [stuck.get('/hold'), stuck.get('/hold'), stuck.get('/hold')]
    await waitFor('two requests', () => held.length === 2)
    expect(await join().get()).toBe(200)
    expect(held).toHaveLength(2)
    held[0]?.end()
    await waitFor('the third request', () => held.length === 3)
    for (const response of held.slice(1)) response.end()
    expect(await Promise.all(requests)).toEqual([200, 200, 200])
  })

  it('gives a guarded user no connection that was opened without its guard', async () => {
    const { join } = await startOrigin()
    const guard: LookupFunction = (_name, _options, done) =>
      queueMicrotask(() => done(Object.assign(new Error('refused'), { code: 'REFUSED' }), []))
    expect(await join().get()).toBe(200)
    expect(await join({ guard }).get()).toBe('REFUSED')
  })

  it('keeps the connections for another host name apart', async () => {
    const { counts, join } = await startOrigin()
    for (const host of [undefined, undefined, 'other.test', 'other.test']) await join({ host }).get()
    expect(counts.opened).toBe(2)
  })

  it('fails only the requests of a destroyed share, and closes with the last share', async () => {
    const { held, counts, join } = await startOrigin()
    const [leaving, staying] = [join({}, 1), join()]
    const kept = staying.get('/hold')
    await waitFor('the first request', () => held.length === 1)
    const lost = [leaving.get('/hold'), leaving.get('/hold')]
    await waitFor('the second request', () => held.length === 2)
    await leaving.destroy()
    expect(await Promise.all([...lost, leaving.get()])).toEqual(Array(3).fill('UND_ERR_DESTROYED'))
    held[0]?.end()
    expect(await kept).toBe(200)
    await staying.destroy()
    await waitFor('all connections to close', () => counts.closed === counts.opened)
    expect(held).toHaveLength(2)
  })

  it('never sends a request whose share was destroyed while it connected', async () => {
    const { held, join } = await startOrigin()
    const [leaving, staying] = [join(), join()]
    const lost = leaving.get('/hold')
    await leaving.destroy()
    expect([await lost, await staying.get(), await staying.get()]).toEqual(['UND_ERR_DESTROYED', 200, 200])
    expect(held).toEqual([])
  })
})
