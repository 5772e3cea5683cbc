import type { JsonText } from '../../std/json-text.ts'
import type { FixedArguments } from '../../model/group.ts'
import { compareIds } from '../../model/ids.ts'
import type { ServerName } from '../../model/ids.ts'

/**
 * A listing is one immutable list (tools, resources, resource templates or prompts) of one scope. It is sorted by
 * public name or kept in its server's order, indexed by public name, and served in cached pages.
 */
export const listingPageEntries = 5000

/** Many clients read only the first page, so pages are as large as the SDK's 10 MiB stdio buffer comfortably takes. */
const pageBytesMax = 8 * 1024 * 1024

/** Whether the catalog issued the cursor. Where a server also answers lists, its cursors pass through. */
export function isCatalogCursor(cursor: unknown): boolean {
  return typeof cursor === 'string' && cursor.startsWith(cursorMark)
}

/** The prefix of all catalog cursors. */
const cursorMark = 'catalog~'

export type ListKind = 'tools' | 'resources' | 'resourceTemplates' | 'prompts'

export type ListingEntry = {
  readonly server: ServerName
  /** The name that clients use: the public name, the URI or the URI template. */
  readonly name: string
  /** An unlisted name that also finds the entry. */
  readonly alias?: string
  /** The server's original name. */
  readonly own: string
  /** The server's priority. It decides between equal URIs, and between templates that match the same URI. */
  readonly priority: number
  /** The server's object, with the public name and any repairs. */
  readonly text: JsonText
  /** Set on a tool that a group presents under `tools`. */
  readonly fixed?: FixedArguments
  readonly defaults?: FixedArguments | undefined
}

export class Listing {
  readonly kind: ListKind
  /** Names are unique. */
  readonly entries: readonly ListingEntry[]
  readonly #order: 'by-name' | 'as-given'
  readonly #byName: ReadonlyMap<string, ListingEntry>
  readonly #pages = new Map<number, JsonText>()

  /** `by-name` sorts bytewise. */
  constructor(kind: ListKind, entries: readonly ListingEntry[], order: 'by-name' | 'as-given' = 'by-name') {
    this.kind = kind
    this.#order = order
    this.entries = order === 'as-given' ? entries : [...entries].sort((a, b) => compareIds(a.name, b.name))
    const aliases = this.entries.flatMap((entry) => (entry.alias === undefined ? [] : [[entry.alias, entry] as const]))
    this.#byName = new Map([...aliases, ...this.entries.map((entry) => [entry.name, entry] as const)])
  }

  find(name: string): ListingEntry | undefined {
    return this.#byName.get(name)
  }

  filtered(isKept: (entry: ListingEntry) => boolean): Listing {
    const entries = this.entries.filter((entry) => isKept(entry))
    return entries.length === this.entries.length ? this : new Listing(this.kind, entries, this.#order)
  }

  /** The list result after the cursor, or from the start if it is null. Returns undefined for an invalid cursor. */
  page(cursor: string | null): JsonText | undefined {
    const last = cursor === null ? null : this.#decode(cursor)
    if (last === undefined) return undefined
    const start = last === null ? 0 : this.#firstAfter(last)
    let text = this.#pages.get(start)
    if (text === undefined) {
      text = this.#print(start)
      // Cursors can name any start, so only the regular ones are cached.
      if (start % listingPageEntries === 0) this.#pages.set(start, text)
    }
    return text
  }

  #print(start: number): JsonText {
    const shown: ListingEntry[] = []
    let bytes = 0
    for (const entry of this.entries.slice(start, start + listingPageEntries)) {
      bytes += Buffer.byteLength(entry.text)
      if (bytes > pageBytesMax && shown.length > 0) break
      shown.push(entry)
    }
    const last = shown.at(-1)
    const more = last !== undefined && start + shown.length < this.entries.length
    const next = more
      ? `,"nextCursor":${JSON.stringify(this.#encode({ at: start + shown.length - 1, name: last.name }))}`
      : ''
    return `{"${this.kind}":[${shown.map((entry) => entry.text).join(',')}]${next}}` as JsonText
  }

  /** A cursor names the last entry of its page, so it stays valid when the list changes. */
  #encode({ at, name }: PageEnd): string {
    return cursorMark + Buffer.from(`${this.kind}:${at}:${name}`).toString('base64url')
  }

  #decode(cursor: string): PageEnd | undefined {
    const text = Buffer.from(cursor.slice(cursorMark.length), 'base64url').toString()
    const [, at, name] = /^\w+:(\d{1,9}):(.*)$/s.exec(text) ?? []
    if (at === undefined || name === undefined) return undefined
    const end = { at: Number(at), name }
    // The round trip rejects cursors of another list and malformed ones.
    return this.#encode(end) === cursor ? end : undefined
  }

  #firstAfter({ at, name }: PageEnd): number {
    if (this.#order === 'by-name') return this.#firstAfterName(name)
    const entry = this.#byName.get(name)
    // If the entry was removed, its successor has moved to its index.
    if (entry === undefined) return Math.min(at, this.entries.length)
    return this.entries.indexOf(entry) + 1
  }

  #firstAfterName(name: string): number {
    let low = 0
    let high = this.entries.length
    while (low < high) {
      const middle = (low + high) >>> 1
      const entry = this.entries[middle]
      if (entry !== undefined && compareIds(entry.name, name) <= 0) low = middle + 1
      else high = middle
    }
    return low
  }
}

/** The last entry of a page. */
type PageEnd = { readonly at: number; readonly name: string }

/** True when clients would see the same list. */
export function sameListing(a: Listing, b: Listing): boolean {
  return (
    a === b ||
    (a.entries.length === b.entries.length && a.entries.every((entry, at) => entry.text === b.entries[at]?.text))
  )
}
