/**
 * The form of codes, access tokens and refresh tokens: a prefix, the grant's handle, three numbers and a signature.
 *
 * The data key signs them, so they survive a rotation of the cluster secret. The handle is random, and the state holds
 * only its hash, as the grant's id. So even a backup together with the cluster secret yields no token.
 */
import type { Sealer } from '../../../state/sealer.ts'
import { sha256Hex } from '../../../std/hash.ts'
import type { Random } from '../../../std/random.ts'

export type Token = {
  readonly kind: keyof typeof tokenPrefixes
  readonly handle: string
  readonly serial: number
  /** A node that has applied this log index knows the grant as the token's issuer did. */
  readonly index: number
  /** 0 if the token lasts as long as its grant. */
  readonly expiresAt: number
}

export const tokenPrefixes = { code: 'qoc1.', access: 'qoa1.', refresh: 'qor1.' } as const

export function newHandle(random: Random): string {
  return random.bytes(18).toString('base64url')
}

export function grantIdOf(handle: string): string {
  return sha256Hex(handle).slice(0, 24)
}

export function signToken(sealer: Pick<Sealer, 'sign'>, { kind, handle, serial, index, expiresAt }: Token): string {
  const text = `${tokenPrefixes[kind]}${handle}.${serial}.${index}.${expiresAt}`
  return `${text}.${sealer.sign(text, context)}`
}

/** Null unless this cluster signed the text as a token of this kind. */
export function readToken(sealer: Pick<Sealer, 'verify'>, kind: Token['kind'], text: string): Token | null {
  const end = text.lastIndexOf('.')
  if (!text.startsWith(tokenPrefixes[kind]) || !sealer.verify(text.slice(end + 1), text.slice(0, end), context))
    return null
  const [, handle = '', serial, index, expiresAt] = text.split('.')
  return { kind, handle, serial: Number(serial), index: Number(index), expiresAt: Number(expiresAt) }
}

/** Changes when a restore discards the data key, which ends every grant. */
export function signerOf(sealer: Pick<Sealer, 'sign' | 'hasKey'>): string {
  return sealer.hasKey ? sealer.sign('signer', context).slice(0, 8) : ''
}

const context = 'authorization-server/token'
