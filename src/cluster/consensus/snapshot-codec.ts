import { decodeTermStarts, encodeTermStarts } from '../../model/cluster/term-starts.ts'
import { decodeConfiguration, encodeConfiguration } from '../raft/configuration.ts'
import type { SnapshotMeta } from '../raft/effects.ts'
import type { Term } from '../raft/entry.ts'
import { unreachable } from '../../std/assert.ts'
import type { Malformed } from '../../net/wire/frame.ts'
import { frameTypes } from '../../net/wire/frame-types.ts'
import { snapshotBytesMax, snapshotChunkBytesMax } from '../../net/wire/limits.ts'
import { copyBytes, cutText, isIndex, isText, pack, unpack } from '../../net/wire/pack.ts'

/**
 * The snapshot transfer protocol on the `bulk` lane. The receiver answers the offer, and each chunk, with the offset
 * that it has stored, so a broken transfer resumes there. A receiver below feature level 10 drops a chunk that it has
 * not yet requested in this way. The sender assigns a new `transfer` id to each offer, so that responses to earlier
 * offers can be ignored.
 */
export type SnapshotMessage =
  | {
      readonly kind: 'snapshot-offer'
      readonly transfer: number
      /** The leader's term. */
      readonly term: Term
      /** The id of that term (raft/histories.ts). Releases before feature level 12 send none. */
      readonly termId?: number | undefined
      readonly snapshot: SnapshotMeta
      /** Size of the stored snapshot, in bytes. */
      readonly size: number
    }
  /** Acknowledges what lies before this offset, and requests what follows. */
  | { readonly kind: 'snapshot-resume'; readonly transfer: number; readonly offset: number }
  | {
      readonly kind: 'snapshot-chunk'
      readonly transfer: number
      readonly offset: number
      /** After decoding, a view of the received bytes. Copy it to retain it. */
      readonly bytes: Uint8Array
    }
  /** The receiver has the whole snapshot verified and durable, or no longer needs it. */
  | { readonly kind: 'snapshot-end'; readonly transfer: number }
  | { readonly kind: 'snapshot-refuse'; readonly transfer: number; readonly why: string }

export function encodeSnapshotMessage(message: SnapshotMessage): { type: number; payload: Uint8Array } {
  const type = frameTypes[message.kind]
  const { transfer } = message
  switch (message.kind) {
    case 'snapshot-offer': {
      const { index, term, time, configuration, terms } = message.snapshot
      const snapshot = [
        index,
        term,
        time,
        encodeConfiguration(configuration),
        ...(terms ? [encodeTermStarts(terms)] : []),
      ]
      const termId = message.termId === undefined ? [] : [message.termId]
      return { type, payload: pack([transfer, message.term, snapshot, message.size, ...termId]) }
    }
    case 'snapshot-resume':
      return { type, payload: pack([transfer, message.offset]) }
    case 'snapshot-chunk':
      return { type, payload: pack([transfer, message.offset, message.bytes]) }
    case 'snapshot-end':
      return { type, payload: pack([transfer]) }
    case 'snapshot-refuse':
      return { type, payload: pack([transfer, cutText(message.why, whyCharsMax)]) }
    default:
      return unreachable(message)
  }
}

export function decodeSnapshotMessage(type: number, payload: Uint8Array): SnapshotMessage | Malformed {
  const fields = unpack(payload)
  if ('malformed' in fields) return fields
  return messageOf(type, fields) ?? { malformed: `frame type ${type} has an invalid payload` }
}

const whyCharsMax = 1000

function messageOf(type: number, fields: readonly unknown[]): SnapshotMessage | null {
  const [transfer, a, b, c, d] = fields
  if (!isIndex(transfer)) return null
  switch (type) {
    case frameTypes['snapshot-offer']: {
      const snapshot = snapshotOf(b)
      if (!isIndex(a) || snapshot === null || !isSize(c) || c === 0 || snapshot.term > a) return null
      return { kind: 'snapshot-offer', transfer, term: a, snapshot, size: c, ...(isIndex(d) && { termId: d }) }
    }
    case frameTypes['snapshot-resume']:
      return isSize(a) ? { kind: 'snapshot-resume', transfer, offset: a } : null
    case frameTypes['snapshot-chunk']:
      if (!isSize(a) || !(b instanceof Uint8Array) || b.length === 0 || b.length > snapshotChunkBytesMax) return null
      return { kind: 'snapshot-chunk', transfer, offset: a, bytes: new Uint8Array(b.buffer, b.byteOffset, b.length) }
    case frameTypes['snapshot-end']:
      return { kind: 'snapshot-end', transfer }
    case frameTypes['snapshot-refuse']:
      return isText(a, whyCharsMax) ? { kind: 'snapshot-refuse', transfer, why: a } : null
    default:
      return null
  }
}

function snapshotOf(value: unknown): SnapshotMeta | null {
  if (!Array.isArray(value)) return null
  const [index, term, time, bytes, list] = value as readonly unknown[]
  if (!isIndex(index) || !isIndex(term) || !isIndex(time) || index < 1 || term < 1) return null
  if (!(bytes instanceof Uint8Array)) return null
  const configuration = decodeConfiguration(copyBytes(bytes))
  const terms = decodeTermStarts(list)
  return configuration === undefined ? null : { index, term, time, configuration, ...(terms && { terms }) }
}

function isSize(value: unknown): value is number {
  return isIndex(value) && value <= snapshotBytesMax
}
