/**
 * Gives a restored node its certificate from the CA in the backup. The node would also renew it by itself, but only
 * after it has started, and until then it would show clients a CA that the cluster no longer has.
 */
import { X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import { clusterCertificateFile, hasClusterCertificate } from '../../../config/cluster-certificate.ts'
import type { NodeKeys } from '../../../config/needed-keys.ts'
import { parseAddress } from '../../../model/addresses.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { ClusterSecret } from '../../../net/identity/secret.ts'
import { isKeyringRow } from '../../../state/machine/keyring.ts'
import { openWithWrappedKey } from '../../../state/sealer.ts'
import type { StateImage } from '../../cluster-state/snapshot.ts'
import { certificateNames } from '../../security/tls/node-addresses.ts'
import { mayCertify, openStoredAuthority } from '../enrolment/cluster-authority.ts'
import { enrolmentState, type StoredAuthority } from '../enrolment/state.ts'

export type RestoredCertificate = {
  /** The certificate of the CA in the backup. Null if its cluster is not from `quorate create`. */
  readonly ca: string | null
  /** Null if the node has a certificate from that CA already, or uses none, or if the CA can no longer sign. */
  readonly issued: { readonly chain: string; readonly key: string } | null
}

type Request = {
  readonly keys: NodeKeys
  readonly configFile: string
  readonly dataDir: string
  readonly nodeId: string
  readonly now: number
}

/** It changes nothing. Throws `bad-request` if the node would be left without a certificate that it can use. */
export async function certificateFor(
  request: Request,
  { rows }: StateImage,
  secret: string,
): Promise<RestoredCertificate> {
  const { keys, configFile, dataDir, nodeId, now } = request
  const stored = rows.find(({ table }) => table === `${enrolmentState.name}.authority`)?.value as
    | StoredAuthority
    | undefined
  const ca = stored?.cert ?? null
  if (!hasClusterCertificate(keys)) return { ca, issued: null }
  const host = parseAddress(keys.advertise.http ?? keys.listen.http)?.host ?? ''
  if (stored !== undefined && !mayCertify(stored, host))
    throw new OperatingError(
      'bad-request',
      `the CA in the backup may certify only ${stored.dnsNames.join(', ')} and IP addresses, not ${host}; put this machine's IP address under "advertise" in ${configFile}`,
    )
  const leaf = await leafIn(clusterCertificateFile(dataDir))
  if (ca !== null && leaf?.verify(new X509Certificate(ca).publicKey) === true) return { ca, issued: null }
  const wrapping = ClusterSecret.from(secret)
  const wrapped = String(rows.find((row) => isKeyringRow(row) && row.key === wrapping.id)?.value)
  const open = (sealed: string, context: string): string => openWithWrappedKey(wrapping, wrapped, sealed, context)
  const signer = stored && (await openStoredAuthority(stored, { open }, now).catch(() => undefined))
  if (stored !== undefined && signer !== undefined) {
    const { cert, key } = await signer.issue(nodeId, certificateNames(host, stored.aliases))
    return { ca, issued: { chain: cert + signer.cert, key } }
  }
  if (leaf !== null) return { ca, issued: null }
  throw new OperatingError(
    'bad-request',
    `${dataDir} has lost the certificate of this node, and the backup has no CA that can sign one; move ${path.dirname(configFile)} away, run "quorate create", stop the new node, and restore there`,
  )
}

async function leafIn(file: string): Promise<X509Certificate | null> {
  try {
    return new X509Certificate(await readFile(file))
  } catch {
    return null
  }
}
