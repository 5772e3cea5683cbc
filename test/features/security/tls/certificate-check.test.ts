import { X509Certificate } from 'node:crypto'
import { expect, it } from 'vitest'
import { createAuthority } from '../../../../src/features/security/tls/authority.ts'
import { certificateFacts, certificateFinding } from '../../../../src/features/security/tls/certificate-check.ts'
import { authorityPrefix, clusterAuthorityPrefix } from '../../../../src/features/security/tls/chain.ts'
import { renewCertificates } from '../../../../src/features/security/tls/renewal.ts'

const dayMs = 86_400_000
const issuers = { create: clusterAuthorityPrefix, init: authorityPrefix, other: 'Company CA ' }

async function findingOf(issuer: keyof typeof issuers, { days = 0, failure = null, ...given }) {
  const authority = await createAuthority(`${issuers[issuer]}1`, Date.now())
  const { cert } = await authority.issue('n1', ['192.0.2.1'])
  const renewal = issuer === 'create' ? { failure } : null
  const setting = { node: 'n1', host: '192.0.2.1', hasPublicUrl: false, hasAliases: false, renewal, ...given }
  const facts = certificateFacts(cert + authority.cert, new X509Certificate(cert), setting.host)
  return certificateFinding(facts, setting, Date.now() + days * dayMs)
}

const host = '192.0.2.2'

it.each([
  ['create', {}, 'none'],
  ['create', { days: -2 }, 'critical'],
  ['create', { host, hasAliases: true }, 'critical'],
  ['create', { host, hasPublicUrl: true }, 'warning'],
  ['create', { failure: 'the disk is full' }, 'warning'],
  ['init', { days: 731 }, 'critical'],
  ['init', { host, hasAliases: true }, 'critical'],
  ['init', { host, hasPublicUrl: true }, 'none'],
  ['other', { days: 731, hasPublicUrl: true }, 'critical'],
  ['other', { host }, 'critical'],
  ['other', { host, hasAliases: true }, 'none'],
  ['other', { host: '127.0.0.1' }, 'none'],
] as const)('rates a certificate from %s with %j as %s', async (issuer, given, expected) => {
  const finding = await findingOf(issuer, given)
  expect(finding === null ? 'none' : (finding.severity ?? 'critical')).toBe(expected)
})

it('advises "init --renew" for a node that has moved, which adds the new host', async () => {
  expect((await findingOf('init', { host })).advice).toContain('quorate init DIR --renew')
  const authority = await createAuthority(`${authorityPrefix}1`, Date.now())
  const { cert } = await authority.issue('n1', ['192.0.2.1', 'mcp.example.org'])
  const { files } = await renewCertificates([{ id: 'n1', cert, host }], authority, Date.now())
  expect(new X509Certificate(files.get('n1/cert.pem')).subjectAltName).toBe(
    'IP Address:192.0.2.2, IP Address:192.0.2.1, DNS:mcp.example.org',
  )
})
