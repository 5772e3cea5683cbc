/**
 * The list of a log's terms, by which two nodes tell whether their logs are of one history. cluster/raft/histories.ts
 * says why that is needed.
 */

/** The entries from `index` on are of this term, up to the next item of the list. The last item has no end. */
export type TermStart = {
  /** The term's first index. If that was compacted before a list was kept, the first index that is known. */
  readonly index: number
  readonly term: number
  /** Log time at `index`. */
  readonly time: number
  /** The random id that the term's leader drew. Null if it is unknown, or if that leader's release drew none. */
  readonly id: number | null
}

/** Ascending, and without a gap between the first and the last item. */
export type TermStarts = readonly TermStart[]

/** A list holds this many terms, the newest ones. */
export const termStartsMax = 256

/** Undefined before the first item. */
export function termAt(terms: TermStarts, index: number): TermStart | undefined {
  return terms.findLast((start) => start.index <= index)
}

/** Whether the two logs are known to have different entries at this index. What is unknown counts as equal. */
export function differAt(a: TermStarts, b: TermStarts, index: number): boolean {
  const [ofA, ofB] = [termAt(a, index), termAt(b, index)]
  if (ofA === undefined || ofB === undefined) return false
  return ofA.term !== ofB.term || (ofA.id !== null && ofB.id !== null && ofA.id !== ofB.id)
}

/** The first index up to `lastIndex` at which the two logs are known to differ, or null. */
export function firstDifference(a: TermStarts, b: TermStarts, lastIndex: number): number | null {
  const starts = [...a, ...b].map(({ index }) => index).filter((index) => index <= lastIndex)
  return starts.sort((x, y) => x - y).find((index) => differAt(a, b, index)) ?? null
}

type Row = readonly [index: number, term: number, time: number, id: number | null]

/** The form in messages and files. */
export function encodeTermStarts(terms: TermStarts): Row[] {
  return terms.map(({ index, term, time, id }) => [index, term, time, id])
}

/** Undefined unless the value is a valid list. */
export function decodeTermStarts(value: unknown): TermStarts | undefined {
  if (!Array.isArray(value) || value.length > termStartsMax) return undefined
  const terms: TermStart[] = []
  for (const row of value) {
    const [index, term, time, id]: readonly unknown[] = Array.isArray(row) ? row : []
    if (!isCount(index) || !isCount(term) || !isCount(time) || !(id === null || isCount(id))) return undefined
    const previous = terms.at(-1)
    if (previous !== undefined && (index <= previous.index || term <= previous.term)) return undefined
    terms.push({ index, term, time, id })
  }
  return terms
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}
