/**
 * Keeps the certificate of a node from `quorate create` or `quorate join` valid. The node makes a new key, signs with the
 * cluster's CA, and replaces its file, which the listener then reloads like any other.
 */
import { X509Certificate } from 'node:crypto'
import path from 'node:path'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import { syncFolder, withFile, type Files } from '../../../std/os/files.ts'
import { endOf, isValidFor, startOf } from '../../security/tls/chain.ts'
import { certificateNames } from '../../security/tls/node-addresses.ts'
import { mayCertify, type ClusterAuthority } from './cluster-authority.ts'

export type CertificateRenewalOptions = LoopPorts & {
  readonly node: string
  /** The host at which clients reach this node. */
  readonly host: string
  readonly file: string
  readonly files: Files
  readonly authority: Pick<ClusterAuthority, 'stored' | 'open'>
  /** A node that is replaying its log must not sign with an earlier CA. */
  readonly barrier: () => Promise<void>
}

/** Half of a certificate's life, so that a machine may be off for a year. */
export const renewBeforeMs = 365 * 86_400_000
const checkMs = 3_600_000
const retryMs = 10_000

export class CertificateRenewal {
  readonly #options: CertificateRenewalOptions
  readonly #loop: ReconcileLoop
  #failure: string | null = null

  constructor(options: CertificateRenewalOptions) {
    this.#options = options
    this.#loop = new ReconcileLoop(() => this.#pass(), options)
  }

  /** Why a renewal that is due has failed. */
  get failure(): string | null {
    return this.#failure
  }

  /** Call at the start, and when the CA may have changed or the certificate has become invalid. */
  trigger(): void {
    this.#loop.trigger()
  }

  stop(): void {
    this.#loop.stop()
  }

  async #pass(): Promise<void> {
    const { barrier, log } = this.#options
    await barrier()
    this.#loop.trigger(checkMs)
    try {
      await this.#renewIfDue()
      this.#failure = null
    } catch (error) {
      const failure = describeError(error)
      if (failure !== this.#failure) log.error('certificate-renewal-failed', { error })
      this.#failure = failure
      this.#loop.trigger(retryMs)
    }
  }

  async #renewIfDue(): Promise<void> {
    const { node, host, file, files, authority, clock, log } = this.#options
    const { stored } = authority
    if (stored === undefined) return
    const leaf = new X509Certificate(await files.readFile(file))
    const ca = new X509Certificate(stored.cert)
    const now = clock.now()
    // A certificate begins in the future if it was made while the clock was ahead.
    const isInTime = startOf(leaf) <= now && endOf(leaf) - now > renewBeforeMs
    if (isInTime && isValidFor(leaf, host) && leaf.verify(ca.publicKey)) return
    // A clock that has been reset to 1970 would replace a good certificate with one that has long expired.
    if (now < startOf(ca))
      throw new OperatingError(
        'clock-skew',
        `its clock shows a time before the CA of the cluster was made; correct the clock, or if it is right, run "quorate secret rotate NEW-FILE --new-ca" on the machine of ${node}`,
      )
    if (!mayCertify(stored, host))
      throw new OperatingError(
        'bad-config',
        `the CA of the cluster may certify only ${stored.dnsNames.join(', ')} and IP addresses, not ${host}; put an IP address in advertise.http, and restart the node`,
      )
    const signer = await authority.open(stored)
    const { cert, key } = await signer.issue(node, certificateNames(host, stored.aliases))
    await writeCertificate(files, file, { chain: cert + signer.cert, key })
    log.info('certificate-renewed', { expiresAt: endOf(new X509Certificate(cert)) })
  }
}

/** Replaces the file atomically and durably. */
export async function writeCertificate(
  files: Files,
  file: string,
  { chain, key }: { readonly chain: string; readonly key: string },
): Promise<void> {
  await files.mkdir(path.dirname(file), { recursive: true, mode: 0o700 })
  await files.rm(`${file}.new`, { force: true })
  await files.writeFile(`${file}.new`, chain + key, { mode: 0o600 })
  await withFile(files.open(`${file}.new`, 'r+'), (handle) => handle.sync())
  await files.rename(`${file}.new`, file)
  await syncFolder(files, path.dirname(file))
}
