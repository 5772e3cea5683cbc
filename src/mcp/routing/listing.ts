import { largeBytesMin } from '../../std/json/json-buffer.ts'
import { LargeJson, wholeText, type Json } from '../../std/json/large-json.ts'
import type { JsonText } from '../../std/json/json-text.ts'
import type { FixedArguments } from '../../model/server/group.ts'
import { compareIds } from '../../model/ids.ts'
import type { ServerName } from '../../model/ids.ts'

/**
 * A listing is one immutable list (tools, resources, resource templates or prompts) of one endpoint. It is sorted by
 * public name or kept in its server's order, indexed by public name, and served in cached pages. A caller whose list
 * differs from the shared one gets a derived listing, which stores only the `Difference`.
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

/** The entries of `shared`, with `own` in place of those of the `replaced` servers. No name or alias is in both. */
export type Difference = { readonly shared: Listing; readonly replaced: ReadonlySet<ServerName>; readonly own: Listing }

/** At most this many of the listings that derive from one shared listing cache their pages. */
const printedDerivedMax = 8

export class Listing {
  readonly kind: ListKind
  readonly order: 'by-name' | 'as-given'
  readonly difference: Difference | null = null
  #entries: readonly ListingEntry[] | undefined
  #byName: ReadonlyMap<string, ListingEntry> | undefined
  readonly #pages = new Map<number, Json>()
  /** The listings that derive from this one and have printed a page, oldest first. */
  readonly #printed: Listing[] = []

  /** `by-name` sorts bytewise. */
  constructor(
    kind: ListKind,
    entries: readonly ListingEntry[] | Difference,
    order: 'by-name' | 'as-given' = 'by-name',
  ) {
    this.kind = kind
    this.order = order
    if ('shared' in entries) this.difference = entries
    else this.#entries = order === 'as-given' ? entries : entries.toSorted(compareNames)
  }

  /** Names are unique. */
  get entries(): readonly ListingEntry[] {
    return (this.#entries ??= this.difference === null ? [] : merged(this.difference))
  }

  find(name: string): ListingEntry | undefined {
    if (this.difference === null) return (this.#byName ??= indexOf(this.entries)).get(name)
    const { shared, replaced, own } = this.difference
    const entry = shared.find(name)
    return entry === undefined || replaced.has(entry.server) ? own.find(name) : entry
  }

  /** `ofShared` filters the shared listing in the same way, and lets all callers use one result. */
  filtered(isKept: (entry: ListingEntry) => boolean, ofShared?: (shared: Listing) => Listing): Listing {
    const { difference } = this
    if (difference !== null && ofShared !== undefined) {
      const shared = ofShared(difference.shared)
      const own = difference.own.filtered(isKept)
      return shared === difference.shared && own === difference.own
        ? this
        : new Listing(this.kind, { ...difference, shared, own })
    }
    const entries = this.entries.filter((entry) => isKept(entry))
    return entries.length === this.entries.length ? this : new Listing(this.kind, entries, this.order)
  }

  /** The list result after the cursor, or from the start if it is null. Returns undefined for an invalid cursor. */
  page(cursor: string | null): JsonText | undefined {
    const page = this.encodedPage(cursor)
    return page && wholeText(page)
  }

  /** The same, with the entries of a large page as bytes, which all responses share. */
  encodedPage(cursor: string | null): Json | undefined {
    const last = cursor === null ? null : this.#decode(cursor)
    if (last === undefined) return undefined
    const start = last === null ? 0 : this.#firstAfter(last)
    let text = this.#pages.get(start)
    if (text === undefined) {
      text = this.#print(start)
      // Cursors can name any start, so only the regular ones are cached.
      if (start % listingPageEntries === 0) this.#keep(start, text)
    }
    return text
  }

  #keep(start: number, page: Json): void {
    if (this.difference !== null && this.#pages.size === 0) {
      const printed = this.difference.shared.#printed
      const oldest = printed.push(this) > printedDerivedMax ? printed.shift() : undefined
      if (oldest !== undefined) oldest.#pages.clear()
    }
    this.#pages.set(start, page)
  }

  #print(start: number): Json {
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
    const list = `[${shown.map((entry) => entry.text).join(',')}]`
    const pieces = [`{"${this.kind}":`, list, `${next}}`]
    if (list.length < largeBytesMin || /[\r\n]/.test(list)) return pieces.join('') as JsonText
    return LargeJson.of(pieces.map((piece) => Buffer.from(piece)))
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
    if (this.order === 'by-name') return this.#firstAfterName(name)
    const entry = this.find(name)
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

function compareNames(a: ListingEntry, b: ListingEntry): number {
  return compareIds(a.name, b.name)
}

/** Both lists are already sorted, so this sort is cheap. */
function merged({ shared, replaced, own }: Difference): ListingEntry[] {
  return [...shared.entries.filter(({ server }) => !replaced.has(server)), ...own.entries].sort(compareNames)
}

function indexOf(entries: readonly ListingEntry[]): Map<string, ListingEntry> {
  const byName = new Map<string, ListingEntry>()
  for (const entry of entries) if (entry.alias !== undefined) byName.set(entry.alias, entry)
  for (const entry of entries) byName.set(entry.name, entry)
  return byName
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
