import { hash } from 'node:crypto'
import { crc32 } from '../../std/hash.ts'
import { entryKinds } from '../raft/entry.ts'
import type { Entry } from '../raft/entry.ts'
import type { ProposalId } from '../../model/ids.ts'
import { damaged, readUint64, unseal, viewOf, writeUint64, writeVersion } from './log-record.ts'
import type { Damage } from './log-record.ts'

/**
 * Encodes entry records. Besides the checksum that every record has, entries form a hash chain, which detects lost,
 * swapped and modified entries. Every write passes through here, so a batch is encoded into one buffer with few
 * allocations.
 */

export type StoredEntry = { readonly entry: Entry; readonly prevHash: Uint8Array; readonly hash: Uint8Array }

// version u8 | its complement u8 | 2 zero bytes | crc u32 of the rest | hash of the rest, 8 bytes | prevHash 8 bytes |
// term u64 | index u64 | time u64 | data length u32 | id length u16 | kind u8 | 1 zero byte | id | data
/** The offset of the chain hash in an entry record. */
export const hashAt = 8
const hashBytes = 8
const hashedFrom = 16
const fixedBytes = 56

/** A buffer that is reused for each batch. Allocating one per write would dominate garbage collection. */
export class EncodingBuffer {
  #kept = new Memory(0)

  of(size: number): Memory {
    if (size <= this.#kept.all.length) return this.#kept
    const memory = new Memory(size)
    if (size <= retainedBytesMax) this.#kept = memory
    return memory
  }
}

class Memory {
  readonly all: Buffer
  /** The same memory. Each record needs a few subarrays, and those of a Buffer cost several times more. */
  readonly bytes: Uint8Array
  readonly view: DataView

  constructor(size: number) {
    this.all = Buffer.allocUnsafeSlow(size)
    this.bytes = new Uint8Array(this.all.buffer)
    this.view = viewOf(this.bytes)
  }
}

/** Larger batches are rare, so their buffers are not retained. */
const retainedBytesMax = 1024 * 1024

/** Encodes consecutive entries, chaining the first to `prevHash`. The records are valid until the buffer is reused. */
export function encodeEntries(
  entries: readonly Entry[],
  prevHash: Uint8Array,
  buffer: EncodingBuffer = new EncodingBuffer(),
): Uint8Array[] {
  let size = 0
  for (const { id, data } of entries) size += fixedBytes + Buffer.byteLength(id) + data.length
  const { all, bytes, view } = buffer.of(size)
  const records: Uint8Array[] = []
  let at = 0
  /** The offset of the previous entry's hash in `bytes`. */
  let beforeAt: number | null = null
  for (const entry of entries) {
    const { id, data } = entry
    const idLength = all.write(id, at + fixedBytes)
    const end = at + fixedBytes + idLength + data.length
    const record = bytes.subarray(at, end)
    writeVersion(all, at)
    view.setUint16(at + 2, 0)
    if (beforeAt === null) bytes.set(prevHash, at + hashedFrom)
    else bytes.copyWithin(at + hashedFrom, beforeAt, beforeAt + hashBytes)
    writeUint64(view, at + 24, entry.term)
    writeUint64(view, at + 32, entry.index)
    writeUint64(view, at + 40, entry.time)
    view.setUint32(at + 48, data.length)
    view.setUint16(at + 52, idLength)
    view.setUint16(at + 54, entryKinds.indexOf(entry.kind) << 8)
    all.set(data, at + fixedBytes + idLength)
    const hashed = record.subarray(hashedFrom)
    const digest = chainHash(hashed)
    for (let place = 0; place < hashBytes; place += 1)
      written[place] = record[hashAt + place] = digest.charCodeAt(place)
    view.setUint32(at + 4, crc32(hashed, crc32(written)))
    beforeAt = at + hashAt
    records.push(record)
    at = end
  }
  return records
}

/** A view of the chain hash in an entry record. */
export function hashOfEntry(record: Uint8Array): Uint8Array {
  return record.subarray(hashAt, hashedFrom)
}

export function decodeEntry(bytes: Uint8Array): StoredEntry | Damage {
  const early = unseal(bytes, fixedBytes)
  if (early !== undefined) return early
  if (!isHashRight(bytes)) return damaged('its hash does not match its content')
  const view = viewOf(bytes)
  const term = readUint64(view, 24)
  const index = readUint64(view, 32)
  const time = readUint64(view, 40)
  const idLength = view.getUint16(52)
  const kind = entryKinds[bytes[54] ?? 255]
  if (kind === undefined || term === undefined || index === undefined || time === undefined)
    return damaged('a field in it is out of range')
  const dataAt = fixedBytes + idLength
  if (dataAt + view.getUint32(48) !== bytes.length) return damaged('its length does not match its header')
  const id = decoder.decode(bytes.subarray(fixedBytes, dataAt)) as ProposalId
  const data = new Uint8Array(bytes.subarray(dataAt))
  const prevHash = new Uint8Array(bytes.subarray(hashedFrom, hashedFrom + 8))
  return { entry: { index, term, kind, id, time, data }, prevHash, hash: new Uint8Array(hashOfEntry(bytes)) }
}

/** Scratch copy of the hash just written, with which the checksum starts. */
const written = new Uint8Array(hashBytes)

function isHashRight(record: Uint8Array): boolean {
  const digest = chainHash(record.subarray(hashedFrom))
  for (let at = 0; at < hashBytes; at += 1) if (record[hashAt + at] !== digest.charCodeAt(at)) return false
  return true
}

/** Returns one character per byte, which costs a quarter as much as a buffer. */
function chainHash(hashed: Uint8Array): string {
  return hash('sha256', hashed, 'binary')
}

const decoder = new TextDecoder()
