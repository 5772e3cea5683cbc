import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { connect, createServer } from 'node:tls'
import { describe, expect, it, onTestFinished } from 'vitest'
import { loadConfigObject } from '../../../../src/config/load.ts'
import { CertificateRenewal, writeCertificate } from '../../../../src/features/cluster/enrolment/certificate-renewal.ts'
import {
  authorityNames,
  mayCertify,
  newClusterAuthority,
} from '../../../../src/features/cluster/enrolment/cluster-authority.ts'
import { sharedSettings } from '../../../../src/features/cluster/enrolment/shared-settings.ts'
import { openAuthority } from '../../../../src/features/security/tls/authority.ts'
import { formatJoinLink, parseJoinLink } from '../../../../src/model/cluster/join-link.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { realFiles } from '../../../../src/std/os/files.ts'
import { sha256Hex } from '../../../../src/std/hash.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Random } from '../../../../src/std/random.ts'

const dayMs = 86_400_000
const names = authorityNames('n1.example.org', ['mcp.example.org'])

it('reads the link that it writes, and no damaged one', () => {
  const link = { addresses: ['192.0.2.1:6271', '[2001:db8::1]:6271'], token: 'qj1.a.b.c', replaces: 'n3' }
  expect(parseJoinLink(formatJoinLink(link))).toEqual(link)
  for (const text of ['quorate://192.0.2.1/qj1.a.b.c', 'quorate:///qj1.a.b.c', 'quorate://a:1/t/n1/x', 'qj1.a.b.c'])
    expect(parseJoinLink(text)).toBeNull()
})

it.each([
  ['mcp.example.org', true],
  ['eu.mcp.example.org', true],
  ['192.0.2.7', true],
  ['bank.example', false],
  ['notmcp.example.org', false],
])("a client accepts the cluster's certificate for %s: %s", async (host, isAccepted) => {
  const authority = await newClusterAuthority(names, Date.now())
  const server = createServer(await authority.issue('n2', [host]), (socket) => socket.end())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const client = connect({
    ...server.address(),
    host: '127.0.0.1',
    ca: authority.cert,
    checkServerIdentity: () => undefined,
  })
  const outcome = await once(client, 'secureConnect').then(
    () => true,
    () => false,
  )
  client.destroy()
  expect([outcome, mayCertify(names, host)]).toEqual([isAccepted, isAccepted])
})

describe('the renewal of a certificate', () => {
  /** Resolves to the events of one pass, and to the certificate afterwards. */
  async function renew({ ageDays = 0, host = '192.0.2.1', hasNewCa = false, aheadDays = 0 }) {
    const dir = mkdtempSync(path.join(tmpdir(), 'quorate-renewal-'))
    onTestFinished(() => rmSync(dir, { recursive: true }))
    const file = path.join(dir, 'node.pem')
    const old = await newClusterAuthority(names, Date.now() - ageDays * dayMs)
    const { cert, key } = await (
      aheadDays === 0 ? old : await openAuthority(old, Date.now() + aheadDays * dayMs)
    ).issue('n2', ['192.0.2.1'])
    await writeCertificate(realFiles, file, { chain: cert + old.cert, key })
    const current = hasNewCa ? await newClusterAuthority(names, Date.now()) : old
    const events = []
    let passes = 0
    const renewal = new CertificateRenewal({
      node: 'n2',
      host,
      file,
      files: realFiles,
      authority: { stored: { ...names, cert: current.cert }, open: () => openAuthority(current, Date.now()) },
      // The second pass begins when the first has ended, and never goes further.
      barrier: () => ((passes += 1) === 1 ? Promise.resolve(renewal.trigger()) : new Promise(() => {})),
      clock: realClock,
      random: new Random(1),
      log: { ...silentLog, info: (event) => events.push(event), error: (event) => events.push(event) },
    })
    renewal.trigger()
    await expect.poll(() => passes).toBe(2)
    renewal.stop()
    return { events, leaf: new X509Certificate(readFileSync(file)), ca: new X509Certificate(current.cert) }
  }

  it('leaves a certificate that is valid for more than a year', async () => {
    expect((await renew({ ageDays: 364 })).events).toEqual([])
  })

  it.each([{ ageDays: 366 }, { ageDays: 800 }, { hasNewCa: true }, { host: '192.0.2.2' }, { aheadDays: 400 }])(
    'replaces one with %j',
    async (given) => {
      const { events, leaf, ca } = await renew(given)
      expect(events).toEqual(['certificate-renewed'])
      expect(leaf.verify(ca.publicKey)).toBe(true)
      expect(Date.parse(leaf.validTo) - Date.now()).toBeGreaterThan(729 * dayMs)
      expect(leaf.subjectAltName).toContain(`IP Address:${given.host ?? '192.0.2.1'}, DNS:mcp.example.org`)
    },
  )

  it('keeps the certificate while the clock shows a time before the CA was made', async () => {
    expect((await renew({ ageDays: -5000 })).events).toEqual(['certificate-renewal-failed'])
  })

  it('reports a host that the CA may not certify, and keeps the certificate', async () => {
    const { events, leaf } = await renew({ host: 'other.example' })
    expect([events, leaf.subjectAltName]).toEqual([['certificate-renewal-failed'], 'IP Address:192.0.2.1'])
  })
})

it("passes on the cluster's settings without variables, plain keys, or what describes a machine", () => {
  const loaded = loadConfigObject(
    {
      cluster: { secret: 'x'.repeat(32) },
      node: { labels: { zone: 'eu' } },
      auth: {
        apiKeys: [
          { name: 'admin', key: '${KEY}', roles: ['admin'] },
          { name: 'ci', key: 'k'.repeat(32), roles: ['client'] },
        ],
      },
      mcp: { builtinTools: 'read' },
      registry: { allowCommands: 'sandboxed', allowHosts: ['${HOST}', 'example.org'] },
      mcpServers: { own: { command: 'own' } },
    },
    { env: { KEY: 'a'.repeat(32), HOST: 'api.example.org' } },
  )
  expect(sharedSettings(loaded)).toEqual({
    auth: { apiKeys: [{ name: 'admin', sha256: sha256Hex('a'.repeat(32)), roles: ['admin'] }] },
    mcp: { builtinTools: 'read' },
    registry: { allowCommands: 'sandboxed', allowHosts: ['api.example.org', 'example.org'] },
  })
})
