import { assert } from '../../../std/assert.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { Revision } from '../../../model/cluster/revision.ts'
import { byName } from '../../../state/machine/by-name.ts'
import type { Position } from '../../../state/machine/module-store.ts'
import type { RecordObserver } from '../../../state/machine/records.ts'
import type { CommandResult } from '../../../state/machine/result.ts'
import type { KvCommand, KvEntry } from './codec.ts'
import { SortedKeys, compareBytewise, lowerBound } from './sorted-keys.ts'

/** The key-value pairs, and their changes since `takeEvents`. The size limit of the log bounds them. */
export class KeyValues {
  #entries = new Map<string, KvEntry>()
  #keys = new SortedKeys()
  #events: KvEvent[] = []
  #bytes = 0
  readonly #changing: RecordObserver<KvEntry>

  constructor(changing: RecordObserver<KvEntry>) {
    this.#changing = changing
  }

  /** The approximate size of all entries. */
  get bytes(): number {
    return this.#bytes
  }

  find(key: string): KvEntry | undefined {
    return this.#entries.get(key)
  }

  /** In order of creation. */
  all(): KvEntry[] {
    return [...this.#entries.values()]
  }

  list({ prefix, after, limit }: { prefix: string; after: string | null; limit: number }): {
    readonly entries: readonly KvEntry[]
    readonly next: string | null
  } {
    assert(limit >= 1, 'kvList: limit is at least 1')
    const keys = this.#keys.all()
    let at = lowerBound(keys, after !== null && compareBytewise(after, prefix) >= 0 ? after : prefix)
    if (keys[at] === after) at += 1
    const entries: KvEntry[] = []
    for (; entries.length < limit; at += 1) {
      const key = keys[at]
      if (key === undefined || !key.startsWith(prefix)) return { entries, next: null }
      const found = this.#entries.get(key)
      assert(found !== undefined, () => `state: key ${at} is listed but not held`)
      entries.push(found)
    }
    const more = keys[at]?.startsWith(prefix) ?? false
    return { entries, next: more ? (entries.at(-1)?.key ?? null) : null }
  }

  apply(command: KvCommand, { index }: Position): CommandResult {
    return command.kind === 'kv-set' ? this.#set(command, index) : this.#delete(command, index)
  }

  #set(command: KvCommand & { kind: 'kv-set' }, index: Revision): CommandResult {
    const { key, value, expect } = command
    const known = this.#entries.get(key)
    const current = revisionOf(known)
    if (expect !== null && expect !== current) return { kind: 'revision-mismatch', revision: current }
    if (known === undefined) this.#keys.add(key)
    const entry = { key, value, revision: index }
    this.#changing(key, { before: known, after: entry })
    this.#bytes += known === undefined ? bytesOf(entry) : Buffer.byteLength(value) - Buffer.byteLength(known.value)
    this.#entries.set(key, entry)
    this.#events.push({ kind: 'put', key, value, revision: index })
    return { kind: 'done', revision: index }
  }

  /** The comparison comes first: an absent key has revision 0. */
  #delete(command: KvCommand & { kind: 'kv-delete' }, index: Revision): CommandResult {
    const { key, expect } = command
    const known = this.#entries.get(key)
    const current = revisionOf(known)
    if (expect !== null && expect !== current) return { kind: 'revision-mismatch', revision: current }
    if (known === undefined) return { kind: 'not-found' }
    this.#changing(key, { before: known, after: undefined })
    this.#bytes -= bytesOf(known)
    this.#entries.delete(key)
    this.#keys.remove(key)
    this.#events.push({ kind: 'delete', key, revision: index })
    return { kind: 'done', revision: index }
  }

  /** Every change since the last call, in the order applied. */
  takeEvents(): KvEvent[] {
    const events = this.#events
    this.#events = []
    return events
  }

  /**
   * Prepares to replace all entries, in the given order; the returned `commit` applies the change. The caller may yield
   * between steps. Events that were not taken are lost.
   */
  *restoring(entries: readonly KvEntry[]): Generator<void, { commit: () => void }, void> {
    const named = yield* byName(entries, ({ key }) => key)
    const keys = yield* SortedKeys.sorting([...named.keys()])
    const bytes = yield* bytesOfAll(entries)
    const commit = (): void => {
      this.#entries = named
      this.#keys = keys
      this.#bytes = bytes
      this.#events = []
    }
    return { commit }
  }
}

/** 0 for a missing key. Like log indexes, revisions begin at 1. */
function revisionOf(entry: KvEntry | undefined): Revision {
  return entry?.revision ?? 0
}

function bytesOf(entry: KvEntry | undefined): number {
  return entry === undefined ? 0 : Buffer.byteLength(entry.key) + Buffer.byteLength(entry.value) + entryOverheadBytes
}

/** The size of a snapshot record apart from its key and value. */
const entryOverheadBytes = 32

function* bytesOfAll(entries: readonly KvEntry[]): Generator<void, number, void> {
  let bytes = 0
  for (const [at, entry] of entries.entries()) {
    bytes += bytesOf(entry)
    if (at % countedAtOnce === 0) yield
  }
  return bytes
}

const countedAtOnce = 1024

/** One change of one key; `revision` is the index of the entry that made it, and no two share one. */
export type KvEvent =
  | { readonly kind: 'put'; readonly key: string; readonly value: JsonText; readonly revision: Revision }
  | { readonly kind: 'delete'; readonly key: string; readonly revision: Revision }
