/** A private certificate authority for HTTP listeners. The X.509 library is large, so import this module on demand. */
// oxlint-disable-next-line import/no-unassigned-import -- the X.509 library needs this polyfill
import 'reflect-metadata'
import { createPrivateKey, KeyObject, randomBytes, webcrypto, X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import { AsnConvert } from '@peculiar/asn1-schema'
import * as asn1 from '@peculiar/asn1-x509'
import * as x509 from '@peculiar/x509'
import { certifiableHost } from '../../../model/hosts.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { authorityPrefix, endOf, isValidFor } from './chain.ts'
import { dayOf } from './expiry.ts'

export type PemPair = { readonly cert: string; readonly key: string }
export type Authority = PemPair & {
  issue(name: string, hosts: readonly string[]): Promise<PemPair>
  /** A certificate for a key that stays with its owner. `publicKey` is SPKI. */
  certify(name: string, hosts: readonly string[], publicKey: Uint8Array): Promise<string>
  /** A certificate with the names and the key of `leaf`. It is also valid for `host`, in case the node has moved. */
  renew(leaf: X509Certificate, host?: string): Promise<string>
  /** Like `renew`, with a new key. */
  rekey(leaf: X509Certificate, host?: string): Promise<PemPair>
}

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
const dayMs = 86_400_000
const authorityDays = 3650
/** Apple's clients refuse server certificates that last longer than 825 days. */
const serverDays = 730

export function newAuthorityName(prefix = authorityPrefix): string {
  return prefix + randomBytes(4).toString('hex')
}

/** With `dnsNames`, clients accept its certificates only for those names, their subdomains, and IP addresses. */
export async function createAuthority(name: string, now: number, dnsNames?: readonly string[]): Promise<Authority> {
  const issuer = { name: [{ CN: [name] }], keys: await generateKeys(), now }
  const extensions = [
    new x509.BasicConstraintsExtension(true, 0, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
    ...(dnsNames === undefined ? [] : [nameConstraints(dnsNames)]),
  ]
  const { publicKey, privateKey } = issuer.keys
  const cert = await sign(issuer, { subject: issuer.name, publicKey, days: authorityDays, extensions })
  return authorityOf({ cert, key: pemOf(privateKey) }, issuer)
}

/**
 * Continues with an authority from `createAuthority`. Rejects if it has expired, or if the key is not that of the
 * certificate.
 */
export async function openAuthority(pair: PemPair, now: number): Promise<Authority> {
  const issuer = await issuerOf(pair, now).catch((cause: unknown) => {
    throw new OperatingError('bad-request', 'cannot sign with ca.pem and ca-key.pem', { cause })
  })
  const certificate = new X509Certificate(pair.cert)
  if (endOf(certificate) < now)
    throw new OperatingError(
      'bad-request',
      `the CA in ca.pem expired on ${dayOf(endOf(certificate))}; replace it with "quorate init DIR --renew --new-ca"`,
    )
  return authorityOf({ ...pair, cert: certificate.toString() }, issuer)
}

async function issuerOf(pair: PemPair, now: number): Promise<Issuer> {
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
  return { name: new x509.X509Certificate(certificate.raw).subjectName, keys, now }
}

type Name = x509.Name | x509.JsonName
type Issuer = { readonly name: Name; readonly keys: webcrypto.CryptoKeyPair; readonly now: number }
type Request = Readonly<{
  subject: Name
  publicKey: webcrypto.CryptoKey | x509.PublicKey
  days: number
  extensions: x509.Extension[]
}>

function authorityOf(pair: PemPair, issuer: Issuer): Authority {
  const withNewKey = async (request: Omit<Request, 'publicKey'>): Promise<PemPair> => {
    const { publicKey, privateKey } = await generateKeys()
    return { cert: await sign(issuer, { ...request, publicKey }), key: pemOf(privateKey) }
  }
  return {
    ...pair,
    issue: (name, hosts) =>
      withNewKey({ subject: [{ CN: [name] }], days: serverDays, extensions: serverExtensions([namesOf(hosts)]) }),
    async certify(name, hosts, spki) {
      const publicKey = await webcrypto.subtle.importKey('spki', new Uint8Array(spki), algorithm, true, ['verify'])
      const extensions = serverExtensions([namesOf(hosts)])
      return sign(issuer, { subject: [{ CN: [name] }], publicKey, days: serverDays, extensions })
    },
    renew: (leaf, host) => sign(issuer, requestLike(leaf, host)),
    rekey: (leaf, host) => withNewKey(requestLike(leaf, host)),
  }
}

const subjectAltNameOid = '2.5.29.17'

/** Copies the names as they are encoded, so that every kind survives. */
function requestLike(leaf: X509Certificate, host: string | undefined): Request {
  const { subjectName: subject, publicKey, extensions } = new x509.X509Certificate(leaf.raw)
  const names = extensions.filter(({ type }) => type === subjectAltNameOid)
  const all = host === undefined || isValidFor(leaf, host) ? names : [joinedNames([namesOf([host]), ...names])]
  return { subject, publicKey, days: serverDays, extensions: serverExtensions(all) }
}

function joinedNames(extensions: readonly x509.Extension[]): x509.Extension {
  const names = extensions.flatMap(({ value }) => [...AsnConvert.parse(value, asn1.SubjectAlternativeName)])
  return new x509.Extension(subjectAltNameOid, false, AsnConvert.serialize(new asn1.SubjectAlternativeName(names)))
}

async function sign(issuer: Issuer, { subject, publicKey, days, extensions }: Request): Promise<string> {
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    issuer: issuer.name,
    // Allows for clients whose clocks are behind.
    notBefore: new Date(issuer.now - dayMs),
    notAfter: new Date(issuer.now + days * dayMs),
    publicKey,
    signingKey: issuer.keys.privateKey,
    signingAlgorithm: algorithm,
    extensions: [
      ...extensions,
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuer.keys.publicKey),
    ],
  })
  return `${certificate.toString('pem')}\n`
}

function pemOf(privateKey: webcrypto.CryptoKey): string {
  return KeyObject.from(privateKey).export({ type: 'pkcs8', format: 'pem' })
}

/** The X.509 library misreads an IPv6 address that ends in dotted decimal, so it gets the canonical form. */
function namesOf(hosts: readonly string[]): x509.Extension {
  const values = hosts.map((host) => certifiableHost(host) ?? host)
  return new x509.SubjectAlternativeNameExtension(
    values.map((value) => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value })),
  )
}

function nameConstraints(dnsNames: readonly string[]): x509.Extension {
  const subtrees = dnsNames.map((dNSName) => new asn1.GeneralSubtree({ base: new asn1.GeneralName({ dNSName }) }))
  const constraints = new asn1.NameConstraints({ permittedSubtrees: new asn1.GeneralSubtrees(subtrees) })
  return new x509.Extension(asn1.id_ce_nameConstraints, true, AsnConvert.serialize(constraints))
}

function serverExtensions(names: readonly x509.Extension[]): x509.Extension[] {
  return [
    new x509.BasicConstraintsExtension(false, undefined, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
    new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
    ...names,
  ]
}

function generateKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])
}
