import { decodeTermStarts, encodeTermStarts } from '../../model/cluster/term-starts.ts'
import { crc32 } from '../../std/hash.ts'
import { decodeConfiguration, encodeConfiguration } from '../raft/configuration.ts'
import type { SnapshotMeta } from '../raft/effects.ts'
import type { HardState, Index } from '../raft/entry.ts'
import type { ClusterId, DirectoryId, NodeId } from '../../model/ids.ts'
import { isDirectoryId, isNodeId } from '../../model/ids.ts'
import type { BootstrapPromise, Quarantine } from './log-store.ts'

/**
 * Encodes the log's records other than entries (entry-record.ts): meta (the node's identity), head (hard state and log
 * bounds) and snapshot (what covers the compacted entries). Each starts with its format version and a CRC. Decoding
 * never throws, but returns a description of the damage.
 */

/**
 * The format of the log's records and the vote file. Future formats must also start with the version and its
 * complement.
 */
export const formatVersion = 3

export type Meta = {
  readonly nodeId: NodeId
  /** Absent if a release before 0.11.0 wrote the record. */
  readonly directory?: DirectoryId | undefined
  readonly generation: number
  readonly promise: BootstrapPromise | null
  readonly joined: ClusterId | null
  readonly quarantine: StoredQuarantine | null
}

/** The meta record of an open store. */
export type OpenMeta = Meta & { readonly directory: DirectoryId }

/** `lostHash` is the chain hash at `lostUpTo`, or null if the new log does not share the old one's chain. */
export type StoredQuarantine = Quarantine & { readonly lostHash: Uint8Array | null }

/** Rewritten in every batch, so that it always states where the log must start and end. */
export type Head = {
  /** Counts the batches over the directory's lifetime. */
  readonly seq: number
  readonly hardState: HardState
  /** Earlier entries are compacted, even if their keys still exist. */
  readonly firstIndex: Index
  /** `firstIndex - 1` while the log is empty. */
  readonly lastIndex: Index
  /** The index in the snapshot record, or 0 if there is none. */
  readonly snapshotIndex: Index
  /** The hash that the first entry is chained to: its predecessor's, or `chainStart`. */
  readonly anchor: Uint8Array
  /** Chain hash of the last entry; the anchor while the log is empty. */
  readonly lastHash: Uint8Array
}

/** Why bytes are unreadable. `isForeign` means that they are intact, but written by another version. */
export type Damage = { readonly damage: string; readonly isForeign: boolean }

/** The anchor of entry 1, and of the first entry after an installed snapshot. */
export const chainStart: Uint8Array = new Uint8Array(8)

export function isDamage(value: object): value is Damage {
  return 'damage' in value && 'isForeign' in value
}

export const metaKey = Uint8Array.of(0x00)
export const headKey = Uint8Array.of(0x01)
export const entryPrefix = 0x02
export const entryKeyBytes = 9
export const snapshotKey = Uint8Array.of(0x03)
/**
 * A further copy of the directory id. Releases before 0.11.0 rewrite the meta record and the vote file without that id,
 * even in a start that then fails. They leave this record alone, so the node keeps its id and stays a member.
 */
export const directoryKey = Uint8Array.of(0x04)

export function encodeDirectory(directory: DirectoryId): Uint8Array {
  return encodeJson({ directory })
}

/** Undefined if the record is damaged. */
export function decodeDirectory(bytes: Uint8Array): DirectoryId | undefined {
  const value = decodeJson(bytes)
  return !isDamage(value) && isDirectoryId(value['directory']) ? value['directory'] : undefined
}

/** Pass `key` to reuse a buffer. */
export function entryKey(index: Index, key: Uint8Array = new Uint8Array(entryKeyBytes)): Uint8Array {
  key[0] = entryPrefix
  const high = Math.floor(index / 2 ** 32)
  const low = index >>> 0
  for (let at = 0; at < 4; at += 1) {
    key[4 - at] = high >>> (8 * at)
    key[8 - at] = low >>> (8 * at)
  }
  return key
}

/** Returns undefined for a key that is not an entry's. */
export function indexOfKey(key: Uint8Array): Index | undefined {
  if (key.length !== entryKeyBytes || key[0] !== entryPrefix) return undefined
  return readUint64(viewOf(key), 1)
}

export function encodeMeta(meta: Meta): Uint8Array {
  const { nodeId, directory, generation, promise, joined, quarantine } = meta
  const lostHash = quarantine?.lostHash ?? null
  const kept = quarantine === null ? null : { ...quarantine, lostHash: lostHash === null ? null : toHex(lostHash) }
  return encodeJson({ nodeId, generation, promise, joined, quarantine: kept, directory })
}

export function decodeMeta(bytes: Uint8Array): Meta | Damage {
  const value = decodeJson(bytes)
  if (isDamage(value)) return value
  const identity = identityOf(value)
  const quarantine = quarantineOf(value['quarantine'])
  if (identity === undefined || quarantine === undefined) return damaged('its content is not a meta record')
  return { ...identity, quarantine }
}

/** The part of a meta record that the vote file duplicates. */
export function identityOf(value: Record<string, unknown>): Omit<Meta, 'quarantine'> | undefined {
  const { nodeId, directory, generation, promise, joined } = value
  if (typeof nodeId !== 'string' || !isNodeId(nodeId)) return undefined
  if (!isCount(generation)) return undefined
  if (joined !== null && !isClusterId(joined)) return undefined
  const common = { nodeId, generation, joined, ...(isDirectoryId(directory) && { directory }) }
  if (promise === null) return { ...common, promise }
  if (typeof promise !== 'object') return undefined
  const { clusterId, voters } = promise as Record<string, unknown>
  if (!isClusterId(clusterId) || !Array.isArray(voters)) return undefined
  if (!voters.every((id: unknown): id is NodeId => typeof id === 'string' && isNodeId(id))) return undefined
  return { ...common, promise: { clusterId, voters } }
}

function quarantineOf(value: unknown): StoredQuarantine | null | undefined {
  if (value === null) return null
  if (typeof value !== 'object') return undefined
  const { why, lostUpTo, verified, lostHash } = value as Record<string, unknown>
  if (typeof why !== 'string' || !isCount(lostUpTo)) return undefined
  if (verified !== null && typeof verified !== 'boolean') return undefined
  if (lostHash === null) return { why, lostUpTo, verified, lostHash }
  const hash = hashOf(lostHash)
  return hash === undefined ? undefined : { why, lostUpTo, verified, lostHash: hash }
}

function isClusterId(value: unknown): value is ClusterId {
  return typeof value === 'string' && value !== ''
}

export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

export function encodeSnapshotMeta(snapshot: SnapshotMeta): Uint8Array {
  return encodeJson(fieldsOfSnapshot(snapshot))
}

export function decodeSnapshotMeta(bytes: Uint8Array): SnapshotMeta | Damage {
  const value = decodeJson(bytes)
  return isDamage(value) ? value : snapshotOf(value)
}

/** The JSON form of snapshot metadata. */
export function fieldsOfSnapshot({ index, term, time, configuration, terms }: SnapshotMeta): Record<string, unknown> {
  const members = decoder.decode(encodeConfiguration(configuration))
  return { index, term, time, configuration: members, ...(terms && { terms: encodeTermStarts(terms) }) }
}

export function snapshotOf(value: Record<string, unknown>): SnapshotMeta | Damage {
  const { index, term, time } = value
  const configuration =
    typeof value['configuration'] === 'string' ? decodeConfiguration(encoder.encode(value['configuration'])) : undefined
  if (!isCount(index) || !isCount(term) || !isCount(time) || index === 0 || term === 0 || configuration === undefined)
    return damaged('its content does not describe a snapshot')
  const terms = decodeTermStarts(value['terms'])
  return { index, term, time, configuration, ...(terms && { terms }) }
}

// A JSON record: version u8 | its complement u8 | 2 zero bytes | crc u32 of the rest | JSON
const jsonFrom = 8

export function encodeJson(value: Record<string, unknown>): Uint8Array {
  const json = encoder.encode(JSON.stringify(value))
  const bytes = new Uint8Array(jsonFrom + json.length)
  bytes.set(json, jsonFrom)
  return seal(bytes)
}

export function decodeJson(bytes: Uint8Array): Record<string, unknown> | Damage {
  const early = unseal(bytes, jsonFrom)
  if (early !== undefined) return isFirstFormats(bytes) ? foreign(bytes[0] ?? 0, formatVersion) : early
  return parseObject(bytes.subarray(jsonFrom))
}

/** Parses a JSON object. */
export function parseObject(json: Uint8Array): Record<string, unknown> | Damage {
  let value: unknown
  try {
    value = JSON.parse(decoder.decode(json))
  } catch {
    value = null
  }
  if (typeof value !== 'object' || value === null) return damaged('its content is not an object')
  return value as Record<string, unknown>
}

/** Formats 1 and 2 had no complement byte. Such a directory is intact but unsupported. */
function isFirstFormats(bytes: Uint8Array): boolean {
  if (bytes.length < jsonFrom || bytes[1] !== 0 || bytes[2] !== 0 || bytes[3] !== 0) return false
  return (bytes[0] === 1 || bytes[0] === 2) && viewOf(bytes).getUint32(4) === crc32(bytes.subarray(jsonFrom))
}

// The head record has the same header, followed by: seq u64 | term u64 | commit u64 | firstIndex u64 | lastIndex u64 |
// snapshotIndex u64 | lastHash 8 bytes | anchor 8 bytes | recovering u8 | vote
const headFixedBytes = 73

export function encodeHead(head: Head): Uint8Array {
  const { seq, hardState, firstIndex, lastIndex, snapshotIndex, lastHash, anchor } = head
  const vote = hardState.vote ?? ''
  const bytes = new Uint8Array(headFixedBytes + vote.length)
  const view = viewOf(bytes)
  writeUint64(view, 8, seq)
  writeUint64(view, 16, hardState.term)
  writeUint64(view, 24, hardState.commit)
  writeUint64(view, 32, firstIndex)
  writeUint64(view, 40, lastIndex)
  writeUint64(view, 48, snapshotIndex)
  bytes.set(lastHash, 56)
  bytes.set(anchor, 64)
  bytes[72] = hardState.isRecovering ? 1 : 0
  // Node ids are ASCII.
  for (let at = 0; at < vote.length; at += 1) bytes[headFixedBytes + at] = vote.charCodeAt(at)
  return seal(bytes)
}

export function decodeHead(bytes: Uint8Array): Head | Damage {
  const early = unseal(bytes, headFixedBytes)
  if (early !== undefined) return early
  const view = viewOf(bytes)
  const numbers = [8, 16, 24, 32, 40, 48].map((at) => readUint64(view, at))
  const [seq, term, commit, firstIndex, lastIndex, snapshotIndex] = numbers
  const vote = decoder.decode(bytes.subarray(headFixedBytes))
  if (seq === undefined || term === undefined || commit === undefined) return damaged('a number in it is out of range')
  if (firstIndex === undefined || lastIndex === undefined || snapshotIndex === undefined)
    return damaged('a number in it is out of range')
  if (vote !== '' && !isNodeId(vote)) return damaged('its vote is not a valid node id')
  return {
    seq,
    hardState: { term, vote: vote === '' ? null : vote, commit, isRecovering: bytes[72] !== 0 },
    firstIndex,
    lastIndex,
    snapshotIndex,
    lastHash: new Uint8Array(bytes.subarray(56, 64)),
    anchor: new Uint8Array(bytes.subarray(64, 72)),
  }
}

/** Writes the record header: version, complement, and the checksum of the rest. */
export function seal(bytes: Uint8Array): Uint8Array {
  writeVersion(bytes, 0)
  viewOf(bytes).setUint32(4, crc32(bytes.subarray(8)))
  return bytes
}

/** Validates the record header and checksum. Returns undefined if they are intact. */
export function unseal(bytes: Uint8Array, atLeast: number): Damage | undefined {
  if (bytes.length < atLeast || bytes[2] !== 0 || bytes[3] !== 0) return damaged('it is truncated or not a record')
  const wrong = checkVersion(bytes, 0)
  if (wrong !== undefined) return wrong
  return viewOf(bytes).getUint32(4) === crc32(bytes.subarray(8)) ? undefined : damaged('its checksum does not match')
}

/** The complement keeps a corrupt version byte from being mistaken for another format. */
export function writeVersion(bytes: Uint8Array, at: number): void {
  bytes[at] = formatVersion
  bytes[at + 1] = formatVersion ^ 0xff
}

export function checkVersion(bytes: Uint8Array, at: number): Damage | undefined {
  return checkFormat([bytes[at], bytes[at + 1]], formatVersion)
}

export function checkFormat(
  [version = 0, complement = 0]: readonly (number | undefined)[],
  known: number,
): Damage | undefined {
  if ((complement ^ 0xff) !== version) return damaged('its record header is invalid')
  return version === known ? undefined : foreign(version, known)
}

function foreign(version: number, known: number): Damage {
  return { damage: `it has format ${version}; this version of quorate reads ${known}`, isForeign: true }
}

export function damaged(damage: string): Damage {
  return { damage, isForeign: false }
}

export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, at) => byte === b[at])
}

export function toHex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex')
}

/** Parses a chain hash written by `toHex`. */
export function hashOf(text: unknown): Uint8Array | undefined {
  if (typeof text !== 'string' || !/^[0-9a-f]{16}$/.test(text)) return undefined
  return new Uint8Array(Buffer.from(text, 'hex'))
}

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export function readUint64(view: DataView, at: number): number | undefined {
  const value = view.getUint32(at) * 2 ** 32 + view.getUint32(at + 4)
  return Number.isSafeInteger(value) ? value : undefined
}

export function writeUint64(view: DataView, at: number, value: number): void {
  view.setUint32(at, Math.floor(value / 2 ** 32))
  view.setUint32(at + 4, value >>> 0)
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}
