/** Keeps the list of a log's terms in step with that log, and encodes a term's id. histories.ts says what they are for. */
import { termStartsMax, type TermStart, type TermStarts } from '../../model/cluster/term-starts.ts'
import type { SnapshotMeta } from './effects.ts'
import type { Entry, Index } from './entry.ts'

export class TermList {
  /** Every term that is still in the log, and a bounded number of compacted ones. */
  #all: TermStarts = []
  #newest: TermStarts = []

  /** The list that is sent to other nodes. It is replaced and never changed. */
  get newest(): TermStarts {
    return this.#newest
  }

  upTo(lastIndex: Index): TermStarts {
    return this.#all.filter(({ index }) => index <= lastIndex).slice(-termStartsMax)
  }

  /** Begins anew for a log that continues after `base`. A snapshot from before feature level 12 has no list. */
  begin(base: Entry | SnapshotMeta, snapshot: SnapshotMeta): void {
    this.#set(snapshot.terms?.filter(({ index }) => index <= base.index) ?? [])
    this.#add({ index: base.index, term: base.term, time: base.time, id: 'kind' in base ? termIdOf(base) : null })
  }

  appended(entry: Entry): void {
    const { index, term, time } = entry
    if (term !== this.#all.at(-1)?.term) this.#add({ index, term, time, id: termIdOf(entry) })
  }

  truncatedFrom(firstIndex: Index): void {
    this.#set(this.#all.filter(({ index }) => index < firstIndex))
  }

  compactedUpTo(baseIndex: Index): void {
    if (this.#all.length > termStartsMax)
      this.#set([...this.upTo(baseIndex), ...this.#all.filter(({ index }) => index > baseIndex)])
  }

  #add(start: TermStart): void {
    if (start.term !== this.#all.at(-1)?.term) this.#set([...this.#all, start])
  }

  #set(terms: TermStarts): void {
    this.#all = terms
    this.#newest = terms.slice(-termStartsMax)
  }
}

const idBytes = 6

/** The data of a term's first entry, which is a no-op. Releases before feature level 12 ignore it. */
export function encodeTermId(id: number): Uint8Array {
  return Uint8Array.from({ length: idBytes }, (_, at) => Math.floor(id / 256 ** at) % 256)
}

function termIdOf({ kind, data }: Entry): number | null {
  if (kind !== 'noop' || data.length !== idBytes) return null
  return data.reduce((id, byte, at) => id + byte * 256 ** at, 0)
}
