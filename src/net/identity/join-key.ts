import {
  createCipheriv,
  createDecipheriv,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  randomBytes,
} from 'node:crypto'
import type { KeyObject } from 'node:crypto'
import { isSameProof, proofBy } from './proof.ts'

/**
 * The cryptography of a join: proofs by the token's key, and encryption between the two ends of one exchange. The
 * encryption key is derived from ephemeral X25519 keys and the token. A recorded exchange stays private if the token
 * leaks later, and an intermediary without the token cannot decrypt it.
 */
export class JoinKey {
  readonly #key: Buffer

  /** `key` is the secret part of a join token. */
  constructor(key: Uint8Array) {
    this.#key = Buffer.from(key)
  }

  /** See proof.ts. */
  prove(label: string, parts: readonly Uint8Array[]): Uint8Array {
    return proofBy(this.#key, label, parts)
  }

  verify(proof: Uint8Array, label: string, parts: readonly Uint8Array[]): boolean {
    return isSameProof(proof, this.prove(label, parts))
  }

  /** Returns null if the peer's public key is invalid. */
  seal(plain: Uint8Array, { own, theirs, context }: KeyAgreement): Uint8Array | null {
    const key = this.#deriveKey({ own, theirs, context })
    if (key === null) return null
    const nonce = randomBytes(nonceBytes)
    const cipher = createCipheriv('aes-256-gcm', key, nonce)
    cipher.setAAD(context)
    return new Uint8Array(Buffer.concat([nonce, cipher.update(plain), cipher.final(), cipher.getAuthTag()]))
  }

  /** Returns null if the data was modified or sealed for another exchange. */
  open(sealed: Uint8Array, { own, theirs, context }: KeyAgreement): Uint8Array | null {
    const key = this.#deriveKey({ own, theirs, context })
    if (key === null || sealed.length < nonceBytes + tagBytes) return null
    const decipher = createDecipheriv('aes-256-gcm', key, sealed.subarray(0, nonceBytes), { authTagLength: tagBytes })
    decipher.setAAD(context)
    decipher.setAuthTag(sealed.subarray(sealed.length - tagBytes))
    try {
      const plain = decipher.update(sealed.subarray(nonceBytes, sealed.length - tagBytes))
      return new Uint8Array(Buffer.concat([plain, decipher.final()]))
    } catch {
      return null
    }
  }

  #deriveKey({ own, theirs, context }: KeyAgreement): Buffer | null {
    try {
      const shared = diffieHellman({ privateKey: own.privateKey, publicKey: publicKeyOf(theirs) })
      return Buffer.from(hkdfSync('sha256', shared, this.#key, context, 32))
    } catch {
      // A low-order point yields no shared secret.
      return null
    }
  }
}

/** `context` is 32 bytes that are unique to the exchange. */
type KeyAgreement = { readonly own: ExchangeKey; readonly theirs: Uint8Array; readonly context: Uint8Array }

/** An ephemeral X25519 key pair. */
export class ExchangeKey {
  readonly privateKey: KeyObject
  /** 32 bytes. */
  readonly publicBytes: Uint8Array

  constructor() {
    const { privateKey, publicKey } = generateKeyPairSync('x25519')
    this.privateKey = privateKey
    this.publicBytes = rawOf(publicKey)
  }
}

export const exchangeKeyBytes = 32

const nonceBytes = 12
const tagBytes = 16

function publicKeyOf(bytes: Uint8Array): KeyObject {
  const x = Buffer.from(bytes).toString('base64url')
  return createPublicKey({ key: { kty: 'OKP', crv: 'X25519', x }, format: 'jwk' })
}

function rawOf(publicKey: KeyObject): Uint8Array {
  const { x = '' } = publicKey.export({ format: 'jwk' })
  return new Uint8Array(Buffer.from(x, 'base64url'))
}
