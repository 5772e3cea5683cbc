import { crc32 } from '../../std/hash.ts'
import { assert } from '../../std/assert.ts'
import type { Index, Term } from '../raft/entry.ts'
import type { NodeId } from '../../model/ids.ts'
import { isNodeId } from '../../model/ids.ts'
import {
  checkVersion,
  damaged,
  hashOf,
  identityOf,
  isCount,
  isDamage,
  toHex,
  viewOf,
  writeVersion,
} from './log-record.ts'
import type { Damage, Meta } from './log-record.ts'

/**
 * The format of the vote file, which is a second copy of the node's identity, term and vote. Comparing it with the log
 * reveals lost writes (vote-cross-check.ts).
 *
 * The file has two fixed-size slots, each with a checksummed record. `count` rises with each write, so the slot with
 * the higher one is newer. A crash may tear one slot, but leaves the other intact.
 */

export type VoteRecord = Omit<Meta, 'quarantine'> & {
  /** The number of the write to the log (`Head.seq`) whose state this record copies. */
  readonly seq: number
  readonly term: Term
  readonly vote: NodeId | null
  readonly isRecovering: boolean
  /** Why this node's data is marked for deletion at its next start. The field has this name on disk. */
  readonly condemned: string | null
  readonly lastIndex: Index
  readonly lastHash: Uint8Array
}

/** `slot` is the slot that holds the record. */
export type VoteSlots = { readonly record: VoteRecord; readonly count: number; readonly slot: 0 | 1 }

/** Fits a record that lists well over a hundred initial voters. Only the used part is written. */
export const slotBytes = 16 * 1024

// version u8 | its complement u8 | 2 zero bytes | crc u32 of the rest | JSON length u32 | JSON
const jsonFrom = 12
/** Longer reasons are truncated. */
const whyMax = 500

export function encodeSlot(record: VoteRecord, count: number): Uint8Array {
  const condemned = record.condemned?.slice(0, whyMax) ?? null
  const json = encoder.encode(JSON.stringify({ ...record, condemned, lastHash: toHex(record.lastHash), count }))
  const bytes = new Uint8Array(jsonFrom + json.length)
  assert(bytes.length <= slotBytes, () => `a vote record of ${bytes.length} bytes`)
  bytes.set(json, jsonFrom)
  writeVersion(bytes, 0)
  const view = viewOf(bytes)
  view.setUint32(8, json.length)
  view.setUint32(4, crc32(bytes.subarray(8)))
  return bytes
}

/** The newest readable slot, or the damage if there is none. */
export function decodeSlots(file: Uint8Array): VoteSlots | Damage {
  const slots = ([0, 1] as const).map((slot) =>
    decodeSlot(file.subarray(slot * slotBytes, (slot + 1) * slotBytes), slot),
  )
  const foreign = slots.find((each) => isDamage(each) && each.isForeign)
  const readable = slots.filter((each): each is VoteSlots => !isDamage(each)).sort((a, b) => b.count - a.count)
  return readable[0] ?? foreign ?? damaged('neither of its slots can be read')
}

function decodeSlot(bytes: Uint8Array, slot: 0 | 1): VoteSlots | Damage {
  if (bytes.length < jsonFrom || bytes[2] !== 0 || bytes[3] !== 0) return damaged('it is truncated or not a record')
  const wrong = checkVersion(bytes, 0)
  if (wrong !== undefined) return wrong
  const view = viewOf(bytes)
  const end = jsonFrom + view.getUint32(8)
  if (end > bytes.length || view.getUint32(4) !== crc32(bytes.subarray(8, end)))
    return damaged('its checksum does not match')
  let value: unknown
  try {
    value = JSON.parse(decoder.decode(bytes.subarray(jsonFrom, end)))
  } catch {
    value = null
  }
  if (typeof value !== 'object' || value === null) return damaged('its content is not an object')
  const { count } = value as Record<string, unknown>
  const record = voteRecordOf(value as Record<string, unknown>)
  if (record === undefined || !isCount(count)) return damaged('its content is not a vote record')
  return { record, count, slot }
}

function voteRecordOf(value: Record<string, unknown>): VoteRecord | undefined {
  const identity = identityOf(value)
  const { seq, term, vote, isRecovering, condemned, lastIndex } = value
  const lastHash = hashOf(value['lastHash'])
  if (identity === undefined || lastHash === undefined) return undefined
  if (!isCount(seq) || !isCount(term) || !isCount(lastIndex) || typeof isRecovering !== 'boolean') return undefined
  if (vote !== null && (typeof vote !== 'string' || !isNodeId(vote))) return undefined
  if (condemned !== null && typeof condemned !== 'string') return undefined
  return { ...identity, seq, term, vote, isRecovering, condemned, lastIndex, lastHash }
}

const encoder = new TextEncoder()
const decoder = new TextDecoder()
