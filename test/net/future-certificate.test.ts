import { once } from 'node:events'
import { createServer } from 'node:https'
import { expect, it, onTestFinished } from 'vitest'
import { ApiClient } from '../../src/api/client/client.ts'
import { nodeReady } from '../../src/features/observability/status/operations.ts'
import { createAuthority } from '../../src/features/security/tls/authority.ts'

const inAMonth = Date.now() + 30 * 86_400_000

it.each([
  { what: 'the trusted CA', isSent: true },
  { what: 'the trusted CA, for any other command', acceptsFutureCa: false },
  { what: 'another CA of the same name', isForeign: true },
  { what: 'the trusted CA, for another host', host: 'other.test' },
])('sends a request to a certificate of the future from $what, or refuses it', async (given) => {
  const { isSent = false, acceptsFutureCa = true, isForeign = false, host = '127.0.0.1' } = given
  const trusted = await createAuthority('cluster', inAMonth)
  const issuer = isForeign ? await createAuthority('cluster', inAMonth) : trusted
  const { cert, key } = await issuer.issue('n1', [host])
  let requests = 0
  const server = createServer({ cert: cert + issuer.cert, key }, (_, res) => {
    requests += 1
    res.end(JSON.stringify({ ready: true, reasons: [] }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const urls = `https://127.0.0.1:${server.address().port}`
  const client = new ApiClient({ urls, ca: trusted.cert, env: {}, acceptsFutureCa })
  onTestFinished(() => client.close().then(() => void server.close()))

  const outcome = await client.call(nodeReady, {}).then(
    () => 'answered',
    (error) => error.message,
  )
  expect(requests).toBe(isSent ? 1 : 0)
  expect(outcome).toContain(isSent ? 'answered' : 'cannot connect')
})
