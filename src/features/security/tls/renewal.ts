/**
 * New certificates for the nodes of a cluster from `quorate init`. Imports the X.509 library, so load this module on
 * demand.
 */
import { X509Certificate } from 'node:crypto'
import { OperatingError } from '../../../model/operating-error.ts'
import { createAuthority, newAuthorityName, openAuthority, type PemPair } from './authority.ts'
import { endOf, isFromInit } from './chain.ts'

/** A node directory, the text of its cert.pem, and the host that its cluster.yaml advertises. */
export type CertifiedNode = { readonly id: string; readonly cert: string; readonly host?: string | undefined }

export type Renewal = {
  /** Contents by relative path. */
  readonly files: ReadonlyMap<string, string>
  readonly ca: string
  readonly caExpiresAt: number
  readonly nodes: readonly { readonly id: string; readonly expiresAt: number }[]
  /** The nodes whose certificates are from an authority other than that of `init`. */
  readonly skipped: readonly string[]
}

/**
 * The nodes keep their keys, so each has one file to replace, and no moment at which its key and its certificate
 * differ.
 */
export async function renewCertificates(nodes: readonly CertifiedNode[], pair: PemPair, now: number): Promise<Renewal> {
  const authority = await openAuthority(pair, now)
  const { publicKey } = new X509Certificate(pair.cert)
  const isOwn = (leaf: X509Certificate): boolean => leaf.verify(publicKey)
  const stray = nodes.find((node) => isFromInit(leafOf(node)) && !isOwn(leafOf(node)))
  if (stray !== undefined)
    throw new OperatingError(
      'bad-request',
      `${stray.id}/cert.pem is from another CA than ca.pem; restore the files that belong together, or add --new-ca`,
    )
  return renewAll(nodes, authority.cert, isOwn, async (leaf, host) => ({ cert: await authority.renew(leaf, host) }))
}

/** Every key is new, because a leaked one is a reason to replace the CA. The old CA's key is not needed. */
export async function replaceAuthority(nodes: readonly CertifiedNode[], now: number): Promise<Renewal> {
  const authority = await createAuthority(newAuthorityName(), now)
  const renewal = await renewAll(nodes, authority.cert, isFromInit, (leaf, host) => authority.rekey(leaf, host))
  return { ...renewal, files: new Map([['ca-key.pem', authority.key], ['ca.pem', authority.cert], ...renewal.files]) }
}

async function renewAll(
  nodes: readonly CertifiedNode[],
  ca: string,
  isOwn: (leaf: X509Certificate) => boolean,
  issue: (leaf: X509Certificate, host?: string) => Promise<{ readonly cert: string; readonly key?: string }>,
): Promise<Renewal> {
  const own = nodes.filter((node) => isOwn(leafOf(node)))
  if (own.length === 0)
    throw new OperatingError(
      'bad-request',
      'no node has a certificate from "quorate init"; ask their issuer for new ones',
    )
  const files = new Map<string, string>()
  const renewed = []
  for (const node of own) {
    const { cert, key } = await issue(leafOf(node), node.host)
    if (key !== undefined) files.set(`${node.id}/key.pem`, key)
    files.set(`${node.id}/cert.pem`, cert + ca)
    renewed.push({ id: node.id, expiresAt: endOf(new X509Certificate(cert)) })
  }
  const skipped = nodes.filter((node) => !own.includes(node)).map(({ id }) => id)
  return { files, ca, caExpiresAt: endOf(new X509Certificate(ca)), nodes: renewed, skipped }
}

function leafOf({ id, cert }: CertifiedNode): X509Certificate {
  try {
    return new X509Certificate(cert)
  } catch (cause) {
    const message = `${id}/cert.pem is not a PEM certificate; copy it back from the node's host`
    throw new OperatingError('bad-request', message, { cause })
  }
}
