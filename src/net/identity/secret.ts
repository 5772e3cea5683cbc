import { secretBytesMin, type Secrets } from '../../model/cluster/handshake.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { isSameProof, proofBy } from './proof.ts'

/**
 * The cluster's shared secret. It is validated once and then used only as an HMAC key. No method returns it, and
 * printing the object does not reveal it.
 */
export class ClusterSecret {
  readonly #key: Buffer

  private constructor(key: Buffer) {
    this.#key = key
  }

  /** Throws `bad-config` if the secret is short enough to guess. The message never contains it. */
  static from(text: string): ClusterSecret {
    const key = Buffer.from(text, 'utf8')
    if (key.length < secretBytesMin) {
      throw new OperatingError(
        'bad-config',
        `cluster.secret has ${key.length} bytes, at least ${secretBytesMin} are needed; generate one with \`openssl rand -hex 32\``,
      )
    }
    return new ClusterSecret(key)
  }

  /** A public fingerprint. */
  get id(): string {
    return Buffer.from(this.prove('quorate keyring 1, id', [])).toString('hex', 0, 8)
  }

  /** See proof.ts. */
  prove(label: string, parts: readonly Uint8Array[]): Uint8Array {
    return proofBy(this.#key, label, parts)
  }

  verify(proof: Uint8Array, label: string, parts: readonly Uint8Array[]): boolean {
    return isSameProof(proof, this.prove(label, parts))
  }
}

export function parseSecrets({ secret, nextSecret }: Secrets<string>): Secrets<ClusterSecret> {
  return {
    secret: ClusterSecret.from(secret),
    nextSecret: nextSecret === undefined ? undefined : ClusterSecret.from(nextSecret),
  }
}

export function secretList<Secret>({ secret, nextSecret }: Secrets<Secret>): [Secret, ...Secret[]] {
  return nextSecret === undefined ? [secret] : [secret, nextSecret]
}
