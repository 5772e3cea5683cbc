/** A private certificate authority for HTTP listeners. The X.509 library is large, so import this module on demand. */
// oxlint-disable-next-line import/no-unassigned-import -- the X.509 library needs this polyfill
import 'reflect-metadata'
import { KeyObject, webcrypto } from 'node:crypto'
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
  const keys = await generateKeys()
  const issuer = [{ CN: [name] }]
  const sign = async (
    subject: string,
    { publicKey, privateKey }: webcrypto.CryptoKeyPair,
    { days, extensions }: { days: number; extensions: x509.Extension[] },
  ): Promise<PemPair> => {
    const certificate = await x509.X509CertificateGenerator.create({
      subject: [{ CN: [subject] }],
      issuer,
      // Allows for clients whose clocks are behind.
      notBefore: new Date(now - dayMs),
      notAfter: new Date(now + days * dayMs),
      publicKey,
      signingKey: keys.privateKey,
      signingAlgorithm: algorithm,
      extensions: [
        ...extensions,
        await x509.SubjectKeyIdentifierExtension.create(publicKey),
        await x509.AuthorityKeyIdentifierExtension.create(keys.publicKey),
      ],
    })
    const key = KeyObject.from(privateKey).export({ type: 'pkcs8', format: 'pem' }).toString()
    return { cert: `${certificate.toString('pem')}\n`, key }
  }
  const extensions = [
    new x509.BasicConstraintsExtension(true, 0, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
  ]
  return {
    ...(await sign(name, keys, { days: authorityDays, extensions })),
    issue: async (subject, hosts) =>
      sign(subject, await generateKeys(), { days: serverDays, extensions: serverExtensions(hosts) }),
  }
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
