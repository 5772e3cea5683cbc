import { X509Certificate } from 'node:crypto'
import { expect, it } from 'vitest'
import { createAuthority } from '../../../src/features/security/tls/authority.ts'
import { adminKey, simulate } from '../world/cluster.ts'

const pem = (label: string, text: string) => `-----BEGIN ${label}-----\n${text}\n-----END ${label}-----`
const scripts = { 'erp.test': ({ link }) => ({ tools: { who: () => link.tls.cert } }) }
const entry = { url: 'https://erp.test/mcp', tls: { cert: 'crt', key: 'private' } }

const withCredentials = (config, test) =>
  simulate({ nodes: 1, scripts, config }, async (cluster) => {
    await cluster.admin('PUT /credentials/crt', { value: pem('CERTIFICATE', 'first') })
    await cluster.admin('PUT /credentials/private', { value: pem('PRIVATE KEY', 'hidden') })
    await test(cluster, async (key, route, body) => (await cluster.send(key, route, body)).body.error?.message)
  })

it("keeps an operator from another's key, and everybody from the node's files", () =>
  withCredentials({}, async (cluster, refusal) => {
    const { key: ops } = await cluster.admin('POST /keys', { name: 'ops', roles: ['operator'] })
    await cluster.must(ops, 'PUT /credentials/own', { value: pem('CERTIFICATE', 'own') })
    expect(await refusal(ops, 'POST /servers', { name: 'mine', ...entry })).toContain('only an admin')
    await cluster.admin('POST /servers', { name: 'erp', ...entry })
    for (const patch of [{ url: 'https://erp.test/other' }, { tls: { ca: 'own' } }, { tls: null }])
      expect(await refusal(ops, 'PATCH /servers/erp', patch)).toContain('only an admin')
    for (const tls of [{ caFile: '/etc/ca.pem' }, { certFile: 'a', keyFile: 'b', cert: null, key: null }]) {
      expect(await refusal(adminKey, 'PATCH /servers/erp', { tls })).toContain("only allowed in a node's")
      expect(await refusal(adminKey, 'PUT /servers/new', { entry: { ...entry, tls } })).toContain('only allowed')
    }
    const pasted = await refusal(adminKey, 'PATCH /servers/erp', { tls: { key: pem('PRIVATE KEY', 'hidden') } })
    expect([pasted.includes('name of a stored credential'), pasted.includes('hidden')]).toEqual([true, false])
    expect(await refusal(adminKey, 'PATCH /servers/erp', { url: 'http://erp.test/' })).toContain('needs an https://')
  }))

it('renews with the credential, and exports only names', () =>
  withCredentials({}, async (cluster, refusal) => {
    await cluster.admin('PUT /servers/erp', { entry })
    const who = async () => (await cluster.send(adminKey, 'POST /tools/erp__who/call', { arguments: {} })).text
    await cluster.waitFor('the first', async () => (await who()).includes('first'))
    expect(await refusal(adminKey, 'PUT /credentials/crt', { value: 'text' })).toContain('must be a PEM certificate')
    await cluster.admin('PUT /credentials/crt', { value: pem('CERTIFICATE', 'second') })
    await cluster.waitFor('the second', async () => (await who()).includes('second'))
    const exported = await cluster.admin('GET /servers/erp/entry')
    expect(exported.entry).toMatchObject(entry)
    expect((await cluster.admin('PUT /servers/erp', { entry: exported.entry })).action).toBe('none')
  }))

it('raises an alert for a client certificate with two days left, until it is renewed', async () => {
  const issuedAt = async (time) => (await (await createAuthority('test', time)).issue('client', ['client'])).cert
  let now
  await simulate({ nodes: 1 }, async ({ time }) => (now = time.wall))
  const fresh = await issuedAt(now)
  const lifeMs = Date.parse(new X509Certificate(fresh).validTo) - now
  const ending = await issuedAt(now - lifeMs + 2 * 86_400_000)
  await withCredentials({}, async (cluster) => {
    const warnings = async () => (await cluster.admin('GET /status')).warnings.join()
    await cluster.admin('PUT /credentials/crt', { value: ending })
    await cluster.admin('POST /servers', { name: 'erp', ...entry })
    await cluster.time.sleep(60_000)
    const message = expect.stringContaining('the client certificate for server erp')
    expect((await cluster.admin('GET /alerts')).alerts).toMatchObject([{ rule: 'certificate_expiring', message }])
    expect(await warnings()).toEqual(message)
    await cluster.admin('PUT /credentials/crt', { value: fresh })
    await cluster.waitFor('the end of the warning', async () => !(await warnings()).includes('certificate'))
  })
})
