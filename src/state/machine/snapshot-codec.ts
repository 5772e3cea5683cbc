import { Packr } from 'msgpackr'
import { unpackArray } from '../../std/message-pack.ts'
import { sameValue } from '../../std/same-value.ts'
import { supportedFeatureLevel } from '../../model/cluster/feature-level.ts'
import type { Revision } from '../../model/cluster/revision.ts'
import { areChecks, checkFields, checkOf } from './checks.ts'
import type { CheckRecord } from './checks.ts'
import type { Malformed } from './command-codec.ts'
import { RecordSum } from './content-sum.ts'
import type { Sum } from './content-sum.ts'
import { isWhole } from './fields.ts'
import type { IdempotencyRecord } from './idempotency-cache.ts'
import { rowRecords } from './records.ts'
import type { RecordCodec, Sharing } from './records.ts'
import type { Row } from './table-store.ts'

/**
 * Encodes the whole state as blocks of `length (4 bytes, big endian), MessagePack list`. Each list is a section number
 * followed by records. A header comes first; record counts and the sum of all records come last. Equal states have
 * equal bytes. Both directions work in steps of about 64 KiB, so the caller can yield to the event loop.
 */
export class SnapshotCodec<Lists extends RecordLists> {
  readonly #layout: readonly (readonly [name: string, codec: RecordCodec<unknown>])[]
  /** The lists that the last block counts. Module rows are covered by the sum only. */
  readonly #counted: readonly string[]

  /** The order of `layout` is the order on disk. */
  constructor(
    layout: { readonly [Name in keyof Lists]: RecordCodec<Lists[Name][number]> } & {
      readonly answers: RecordCodec<IdempotencyRecord>
    },
  ) {
    this.#layout = [...Object.entries<RecordCodec<unknown>>(layout), ['rows', rowRecords]]
    this.#counted = [...Object.keys(layout), 'checks']
  }

  /** Returns the sum of what was written. If it differs from the image's, a record was corrupted in memory. */
  *encode(image: MachineImage & Lists): Generator<Uint8Array, Sum, void> {
    const content = new RecordSum()
    yield block([sections.head, formatBase + image.featureLevel, image.appliedIndex, image.time])
    for (const [name, codec] of this.#layout)
      yield* blocks(codec, image[name] ?? [], content, codec.sharing?.(image.featureLevel))
    if (image.checks.length > 0) yield block([sections.checks, ...image.checks.map(checkFields)])
    yield block([sections.end, ...this.#trailer(image, content.value)])
    return content.value
  }

  *decoding(bytes: Uint8Array): Generator<void, (MachineImage & Lists) | Malformed, void> {
    const content = new RecordSum()
    const checks: CheckRecord[] = []
    const found = this.#layout.map(([name, codec]): Found => ({ name, codec, items: [], keys: new Set() }))
    let head: Head | Malformed | null = null
    for (let at = 0; at < bytes.length; yield) {
      const next = blockAt(bytes, at)
      if (next === undefined) return { malformed: `no block begins at byte ${at}` }
      const [section, ...records] = next.list
      at = next.end
      if (head === null) {
        head = headOf(next.list)
        if ('malformed' in head) return head
        for (const each of found) each.sharing = each.codec.sharing?.(head.featureLevel)
      } else if (section === sections.end) {
        const lists = { ...Object.fromEntries(found.map(({ name, items }) => [name, items])), checks }
        if (at !== bytes.length || !sameValue(records, this.#trailer(lists, content.value)))
          return { malformed: 'record count or checksum mismatch' }
        return { ...head, ...lists, sum: content.value } as unknown as MachineImage & Lists
      } else {
        const into = found.find(({ codec }) => codec.section === section)
        const isValid =
          section === sections.checks
            ? takeAll(records, checks, checkOf) && areChecks(checks)
            : into !== undefined && takeRecords(records, into, content)
        if (!isValid) return { malformed: `a record before byte ${at} is invalid` }
      }
    }
    return { malformed: 'the snapshot is truncated' }
  }

  #trailer(lists: RecordLists, { low, high }: Sum): number[] {
    return [...this.#counted.map((name) => lists[name]?.length ?? 0), low, high]
  }
}

export type RecordLists = Readonly<Record<string, readonly unknown[]>>

/** The part of a snapshot that belongs to no feature. */
export type MachineImage = Head & {
  /** Oldest first. */
  readonly answers: readonly IdempotencyRecord[]
  readonly rows: readonly Row[]
  /** Oldest index first. */
  readonly checks: readonly CheckRecord[]
  /** The sum of all records except the checks, as they were when applied. */
  readonly sum: Sum
}

/** `time` is the log time of the entry at `appliedIndex`. */
type Head = { readonly featureLevel: number; readonly appliedIndex: Revision; readonly time: number }
type Found = {
  readonly name: string
  readonly codec: RecordCodec<unknown>
  readonly items: unknown[]
  readonly keys: Set<string>
  sharing?: Sharing | undefined
}

const packr = new Packr({ useRecords: false, mapsAsObjects: true, moreTypes: false })

/** Level 1 writes format 5, and each level adds one, so a release refuses the snapshots of a level that it lacks. */
const formatBase = 4
const sections = { head: 0, end: 5, checks: 6 } as const
/** Approximate text per block, in UTF-16 units. The last record may exceed it. */
const blockLengthMax = 64 * 1024

/** Exceeds the number of values in any valid block. */
const valuesMax = 65_536

function headOf([section, format, appliedIndex, time]: readonly unknown[]): Head | Malformed {
  if (section !== sections.head || !isWhole(format) || format <= formatBase)
    return { malformed: 'unknown snapshot format' }
  const featureLevel = format - formatBase
  if (featureLevel > supportedFeatureLevel)
    return {
      malformed: `it needs feature level ${featureLevel}, but this release supports level ${supportedFeatureLevel}; upgrade Quorate`,
    }
  if (!isWhole(appliedIndex) || !isWhole(time)) return { malformed: 'the header lacks an index or a time' }
  return { featureLevel, appliedIndex, time }
}

function takeRecords(records: readonly unknown[], { codec, items, keys, sharing }: Found, content: RecordSum): boolean {
  const before = items.length
  if (!takeAll(records, items, (fields) => codec.parse(sharing?.expand(fields) ?? fields))) return false
  for (const item of items.slice(before)) {
    keys.add(codec.key(item))
    content.add(codec.seed, codec.fields(item))
  }
  return keys.size === items.length
}

function* blocks(
  codec: RecordCodec<unknown>,
  records: readonly unknown[],
  content: RecordSum,
  sharing: Sharing | undefined,
): Generator<Uint8Array, void, void> {
  let list: unknown[] = [codec.section]
  let length = 0
  for (const record of records) {
    const fields = codec.fields(record)
    list.push(sharing?.shorten(fields) ?? fields)
    content.add(codec.seed, fields)
    length += lengthOf(fields)
    if (length < blockLengthMax) continue
    yield block(list)
    list = [codec.section]
    length = 0
  }
  if (list.length > 1) yield block(list)
}

function lengthOf(fields: readonly unknown[]): number {
  let length = 16
  for (const field of fields) {
    if (typeof field === 'string') length += field.length
    else if (Array.isArray(field)) length += lengthOf(field)
  }
  return length
}

function block(list: readonly unknown[]): Uint8Array {
  const packed = packr.pack(list)
  const bytes = new Uint8Array(4 + packed.length)
  new DataView(bytes.buffer).setUint32(0, packed.length)
  bytes.set(packed, 4)
  return bytes
}

function blockAt(bytes: Uint8Array, at: number): { list: readonly unknown[]; end: number } | undefined {
  if (at + 4 > bytes.length) return undefined
  const end = at + 4 + new DataView(bytes.buffer, bytes.byteOffset).getUint32(at)
  if (end > bytes.length) return undefined
  const unpacked = unpackArray(bytes.subarray(at + 4, end), { depthMax: 4, valuesMax })
  return 'flaw' in unpacked ? undefined : { list: unpacked.values, end }
}

function takeAll<Item>(
  records: readonly unknown[],
  into: Item[],
  itemOf: (fields: readonly unknown[]) => Item | undefined,
): boolean {
  for (const fields of records) {
    const item = Array.isArray(fields) ? itemOf(fields) : undefined
    if (item === undefined) return false
    into.push(item)
  }
  return true
}
