/** A private certificate authority for HTTP listeners. The X.509 library is large, so import this module on demand. */
// oxlint-disable-next-line import/no-unassigned-import -- the X.509 library needs this polyfill
import 'reflect-metadata'
import { createPrivateKey, KeyObject, webcrypto, X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import * as x509 from '@peculiar/x509'

export type PemPair = { readonly cert: string; readonly key: string }
export type Authority = PemPair & { issue(name: string, hosts: readonly string[]): Promise<PemPair> }

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
const dayMs = 86_400_000
const authorityDays = 3650
/** Apple's clients refuse server certificates that last longer than 825 days. */
const serverDays = 730

export async function createAuthority(name: string, now: number): Promise<Authority> {
  const issuer = { name: [{ CN: [name] }], keys: await generateKeys(), now }
  const extensions = [
    new x509.BasicConstraintsExtension(true, 0, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
  ]
  return authorityOf(await sign(issuer, { subject: name, keys: issuer.keys, days: authorityDays, extensions }), issuer)
}

/** Continues with an authority from `createAuthority`. Rejects if the key is not that of the certificate. */
export async function openAuthority(pair: PemPair, now: number): Promise<Authority> {
  const certificate = new X509Certificate(pair.cert)
  const key = createPrivateKey({ key: pair.key, passphrase: '' })
  if (!certificate.checkPrivateKey(key)) throw new Error('the key does not match the certificate')
  const { subtle } = webcrypto
  const spki = certificate.publicKey.export({ type: 'spki', format: 'der' })
  const keys = {
    publicKey: await subtle.importKey('spki', spki, algorithm, true, ['verify']),
    privateKey: await subtle.importKey('pkcs8', key.export({ type: 'pkcs8', format: 'der' }), algorithm, false, [
      'sign',
    ]),
  }
  return authorityOf(pair, { name: new x509.X509Certificate(certificate.raw).subjectName, keys, now })
}

type Issuer = { readonly name: x509.Name | x509.JsonName; readonly keys: webcrypto.CryptoKeyPair; readonly now: number }
type Request = Readonly<{ subject: string; keys: webcrypto.CryptoKeyPair; days: number; extensions: x509.Extension[] }>

function authorityOf(pair: PemPair, issuer: Issuer): Authority {
  return {
    ...pair,
    issue: async (subject, hosts) =>
      sign(issuer, { subject, keys: await generateKeys(), days: serverDays, extensions: serverExtensions(hosts) }),
  }
}

async function sign(issuer: Issuer, { subject, keys, days, extensions }: Request): Promise<PemPair> {
  const certificate = await x509.X509CertificateGenerator.create({
    subject: [{ CN: [subject] }],
    issuer: issuer.name,
    // Allows for clients whose clocks are behind.
    notBefore: new Date(issuer.now - dayMs),
    notAfter: new Date(issuer.now + days * dayMs),
    publicKey: keys.publicKey,
    signingKey: issuer.keys.privateKey,
    signingAlgorithm: algorithm,
    extensions: [
      ...extensions,
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuer.keys.publicKey),
    ],
  })
  const key = KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' }).toString()
  return { cert: `${certificate.toString('pem')}\n`, key }
}

function serverExtensions(hosts: readonly string[]): x509.Extension[] {
  return [
    new x509.BasicConstraintsExtension(false, undefined, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
    new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
    new x509.SubjectAlternativeNameExtension(hosts.map((value) => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value }))),
  ]
}

function generateKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])
}
