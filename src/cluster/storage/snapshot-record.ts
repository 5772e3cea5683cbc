import { crc32 } from '../../std/hash.ts'
import type { SnapshotMeta } from '../raft/effects.ts'
import { checkFormat, damaged, encodeSnapshotMeta, fieldsOfSnapshot, isDamage, parseObject } from './log-record.ts'
import { sameBytes, snapshotOf } from './log-record.ts'
import type { Damage } from './log-record.ts'

/**
 * The snapshot file format, on disk and on the wire: a fixed-size head, the metadata as JSON, then the state machine's
 * bytes. The checksum covers everything after itself, so it can be computed incrementally.
 */

/** Independent of the log's format, because backups outlive log formats. */
const snapshotFormat = 1
// head: magic 4 bytes | format u8 | its complement u8 | 2 zero bytes | crc u32 of the rest | meta length u32 | data
// length u64
export const headBytes = 24
export const checkedFrom = 12
const magic = Uint8Array.of(0x51, 0x53, 0x4e, 0x50)
/** Exceeds the size of any configuration. */
const metaBytesMax = 1024 * 1024

export type SnapshotHead = { readonly checksum: number; readonly metaBytes: number; readonly dataBytes: number }

/** Encodes the head and metadata. Set the checksum with `setChecksum` once the data's is known. */
export function encodeBeginning(snapshot: SnapshotMeta, dataBytes: number): Uint8Array {
  const meta = new TextEncoder().encode(JSON.stringify(fieldsOfSnapshot(snapshot)))
  const bytes = new Uint8Array(headBytes + meta.length)
  const view = new DataView(bytes.buffer)
  bytes.set(magic)
  bytes[4] = snapshotFormat
  bytes[5] = snapshotFormat ^ 0xff
  view.setUint32(12, meta.length)
  view.setBigUint64(16, BigInt(dataBytes))
  bytes.set(meta, headBytes)
  return bytes
}

export function setChecksum(beginning: Uint8Array, checksum: number): void {
  new DataView(beginning.buffer, beginning.byteOffset).setUint32(8, checksum)
}

/** Decodes the first `headBytes` of a file, and validates them against its size. */
export function decodeHead(bytes: Uint8Array, size: number): SnapshotHead | Damage {
  if (bytes.length < magic.length || magic.some((byte, at) => bytes[at] !== byte))
    return damaged('it is not a snapshot')
  if (bytes.length < headBytes) return damaged(`it is truncated: it has ${size} bytes`)
  const wrong = checkFormat([bytes[4], bytes[5]], snapshotFormat)
  if (wrong !== undefined) return wrong
  const view = new DataView(bytes.buffer, bytes.byteOffset, headBytes)
  const metaBytes = view.getUint32(12)
  const dataBytes = Number(view.getBigUint64(16))
  // The bytes that the checksum does not cover are constant.
  if (bytes[6] !== 0 || bytes[7] !== 0 || metaBytes > metaBytesMax) return damaged('its header is corrupted')
  const stated = headBytes + metaBytes + dataBytes
  if (stated > size) return damaged(`it is truncated: it has ${size} bytes of ${stated}`)
  if (stated < size) return damaged(`it has ${size} bytes, and should have ${stated}`)
  return { checksum: view.getUint32(8), metaBytes, dataBytes }
}

/** The length of the snapshot according to its header, which is not validated here. */
export function statedLength(head: Uint8Array): number {
  const view = new DataView(head.buffer, head.byteOffset, headBytes)
  return headBytes + view.getUint32(12) + Number(view.getBigUint64(16))
}

/** Decodes the metadata between the head and the data. */
export function decodeMeta(bytes: Uint8Array): SnapshotMeta | Damage {
  const value = parseObject(bytes)
  return isDamage(value) ? value : snapshotOf(value)
}

/** Encodes a whole snapshot into one buffer. */
export function encodeSnapshot(snapshot: SnapshotMeta, data: Uint8Array): Uint8Array {
  const beginning = encodeBeginning(snapshot, data.length)
  setChecksum(beginning, crc32(data, crc32(beginning.subarray(checkedFrom))))
  const bytes = new Uint8Array(beginning.length + data.length)
  bytes.set(beginning)
  bytes.set(data, beginning.length)
  return bytes
}

export function decodeSnapshot(bytes: Uint8Array): { snapshot: SnapshotMeta; data: Uint8Array } | Damage {
  const head = decodeHead(bytes, bytes.length)
  if (isDamage(head)) return head
  if (crc32(bytes.subarray(checkedFrom)) !== head.checksum) return damaged('its checksum does not match')
  const snapshot = decodeMeta(bytes.subarray(headBytes, headBytes + head.metaBytes))
  if (isDamage(snapshot)) return snapshot
  return { snapshot, data: new Uint8Array(bytes.subarray(headBytes + head.metaBytes)) }
}

/** Two snapshots with the same index and term hold the same state. */
export function snapshotName({ index, term }: SnapshotMeta): string {
  return `${index}-${term}`
}

export function isSameSnapshot(a: SnapshotMeta, b: SnapshotMeta): boolean {
  return sameBytes(encodeSnapshotMeta(a), encodeSnapshotMeta(b))
}
