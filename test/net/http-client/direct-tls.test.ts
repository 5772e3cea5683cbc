import { once } from 'node:events'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import * as tls from 'node:tls'
import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { createAuthority } from '../../../src/features/security/tls/authority.ts'
import { PoolShare } from '../../../src/net/http-client/pool-share.ts'
import { StatusProbe } from '../../../src/net/http-client/status-probe.ts'

const trusted = await createAuthority('trusted', Date.now())
// Stands in for NODE_EXTRA_CA_CERTS, which Node reads only when it starts.
const usual = tls.getCACertificates()
tls.setDefaultCACertificates([trusted.cert])
afterAll(() => tls.setDefaultCACertificates(usual))

async function startHttps(names: readonly string[], authority = trusted) {
  const seen: { name: unknown; isResumed: boolean }[] = []
  const server = createServer(await authority.issue('server', names), (request, response) => {
    const socket = request.socket as tls.TLSSocket & { servername: unknown }
    seen.push({ name: socket.servername, isResumed: socket.isSessionReused() })
    response.setHeader('connection', 'close').end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const get = (hostname: string, host?: string): Promise<number | string | undefined> => {
    const origin = `https://${hostname}:${(server.address() as AddressInfo).port}`
    const share = new PoolShare({ origin, host, guard: undefined, connectTimeoutMs: 30_000 }, () => 1)
    onTestFinished(() => share.destroy())
    const probe = new StatusProbe()
    share.dispatch({ origin, path: '/', method: 'GET', headers: host ? { host } : {}, body: null }, probe)
    return probe.status.catch((error: NodeJS.ErrnoException) => error.code)
  }
  return { get, seen }
}

describe('a direct connection over TLS', () => {
  it('names its host, but no address, and resumes its session', async () => {
    const { get, seen } = await startHttps(['localhost', '127.0.0.1'])
    expect([await get('localhost'), await get('localhost'), await get('127.0.0.1')]).toEqual([200, 200, 200])
    expect(seen).toEqual([
      { name: 'localhost', isResumed: false },
      { name: 'localhost', isResumed: true },
      { name: false, isResumed: false },
    ])
  })

  it('checks the certificate against the Host header, also after another name was accepted', async () => {
    const { get, seen } = await startHttps(['a.test'])
    expect(await get('127.0.0.1', 'a.test:8443')).toBe(200)
    for (const host of ['b.test', 'b.test', undefined, undefined])
      expect(await get('127.0.0.1', host)).toBe('ERR_TLS_CERT_ALTNAME_INVALID')
    expect(seen).toEqual([{ name: 'a.test', isResumed: false }])
  })

  it('sends nothing to a server with an unknown authority', async () => {
    const { get, seen } = await startHttps(['localhost'], await createAuthority('other', Date.now()))
    expect(await get('localhost')).toBe('UNABLE_TO_VERIFY_LEAF_SIGNATURE')
    expect(seen).toEqual([])
  })
})
