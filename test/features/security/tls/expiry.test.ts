import { createServer } from 'node:https'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { ApiClient } from '../../../../src/api/client/client.ts'
import { adminExpiryWarnings } from '../../../../src/features/security/access/admin-expiry.ts'
import { authWhoami } from '../../../../src/features/security/access/operations.ts'
import { createAuthority, openAuthority } from '../../../../src/features/security/tls/authority.ts'
import { chainEnds } from '../../../../src/features/security/tls/chain.ts'
import { certificateWarnings, expiringCertificates } from '../../../../src/features/security/tls/expiry.ts'

const dayMs = 86_400_000
const now = Date.UTC(2030, 0, 1)
const window = { now, thresholdMs: 30 * dayMs }

/** A node's chain, whose parts end in so many days from `at`. */
async function chain(nodeDays: number, caDays: number, { name = 'Quorate CA 1', at = now } = {}) {
  const ca = await createAuthority(name, at + (caDays - 3650) * dayMs)
  const { cert, key } = await (await openAuthority(ca, at + (nodeDays - 730) * dayMs)).issue('n1', ['127.0.0.1'])
  return { cert: cert + ca.cert, key, ca: ca.cert }
}

const warningsOf = (pem: string) => certificateWarnings([{ node: 'n1', ends: chainEnds(pem) }], window)

it.each([
  [31, 31, []],
  [30, 31, ['the certificate of node n1 expires on 2030-01-31; run "quorate init DIR --renew"']],
  [-1, 31, ['the certificate of node n1 expired on 2029-12-31; run "quorate init DIR --renew"']],
  [99, -1, ['the CA "Quorate CA 1" of node n1 expired on 2029-12-31; run "quorate init DIR --renew --new-ca"']],
  [1, 7, [expect.stringMatching(/^the CA .* expires on 2030-01-08/), expect.stringMatching(/^the certificate /)]],
])('checks a certificate with %i days under a CA with %i', async (nodeDays, caDays, expected) => {
  expect(warningsOf((await chain(nodeDays, caDays)).cert)).toEqual(expected)
})

it('ignores certificates outside the chain, and advises init only for its own CA', async () => {
  const [own, other] = [await chain(7, 99, { name: 'Corp' }), await chain(1, -1)]
  expect(warningsOf(own.cert + other.ca)).toEqual([
    'the certificate of node n1 expires on 2030-01-08; put a renewed one in tls.certFile',
  ])
})

it('has an alert for each node, and one warning for nodes with the same date', async () => {
  const ends = chainEnds((await chain(7, 99)).cert)
  const nodes = [
    { node: 'n1', ends },
    { node: 'n2', ends: [] },
    { node: 'n3', ends },
  ]
  expect(expiringCertificates(nodes, window).map(({ subject }) => subject)).toEqual(['n1', 'n3'])
  expect(certificateWarnings(nodes, window)).toEqual([expect.stringContaining('of nodes n1, n3 expires')])
})

it.each([
  [-1, 99, 'renew its certificate'],
  [99, -1, 'the CA "Quorate CA 1" expired on'],
])('tells a client what has expired: %i, %i', async (nodeDays, caDays, advice) => {
  const { cert, key, ca } = await chain(nodeDays, caDays, { at: Date.now() })
  const server = createServer({ cert, key }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = new ApiClient({ urls: `https://127.0.0.1:${(server.address() as AddressInfo).port}`, ca, env: {} })
  onTestFinished(async () => {
    await client.close()
    server.close()
  })
  await expect(client.call(authWhoami, {})).rejects.toThrow(advice)
})

it.each([
  { admins: [7, 20], jwt: null, day: '2030-01-21' },
  { admins: [7, 31], jwt: null, day: null },
  { admins: [7, null], jwt: null, day: null },
  { admins: [7], jwt: {}, day: null },
])('warns before the last admin key expires: %j', ({ admins, jwt, day }) => {
  const key = (role: string, days: number | null, status = 'active') => ({
    name: role,
    hash: role,
    roles: [role],
    status,
    expiresAt: days && now + days * dayMs,
  })
  const keys = [key('client', null), key('admin', null, 'revoked'), ...admins.map((days) => key('admin', days))]
  const current = { isEnabled: true, jwt, keys, grantsOf: ({ roles }) => new Set(roles) }
  const warnings = adminExpiryWarnings({ current, hasHook: false } as never, now)
  expect(warnings.map((each) => /expires on ([\d-]+)/.exec(each)?.[1])).toEqual(day === null ? [] : [day])
})
