import type MiniSearch from 'minisearch'
import { parseObject } from '../../../mcp/protocol/json-rpc.ts'
import { sameListing, type Listing, type ListingEntry } from '../../../mcp/routing/listing.ts'
import { isObject } from '../../../std/is-object.ts'

/**
 * Ranks tools by BM25 over their names, descriptions and parameters. Roles, groups and personal servers give callers
 * different lists, so each list has its own index, which is built by its first search.
 */
export class ToolIndex {
  /** The most recently used first. */
  #built: readonly Built[] = []

  /** The matches, best first. A tool whose name is the query always leads. */
  async search(query: string, visible: Listing): Promise<ToolMatch[]> {
    const index = this.#indexOf(visible)
    const terms = [...new Set(tokenize(query))].slice(0, termsMax).join(' ')
    const matches = (await index).search(terms).flatMap(({ id, score }) => {
      const entry = visible.find(String(id))
      return entry === undefined ? [] : [{ entry, score }]
    })
    const isNamed = ({ entry }: ToolMatch): number => Number(entry.name === query || entry.own === query)
    return matches.sort((a, b) => isNamed(b) - isNamed(a))
  }

  #indexOf(listing: Listing): Promise<MiniSearch> {
    const used = this.#built.find((each) => sameListing(each.listing, listing)) ?? {
      listing,
      index: buildIndex(listing),
    }
    let tools = 0
    const others = this.#built.filter(
      (each) => each !== used && (tools += each.listing.entries.length) <= retainedToolsMax,
    )
    this.#built = [used, ...others].slice(0, indexesMax)
    return used.index
  }
}

export type ToolMatch = { readonly entry: ListingEntry; readonly score: number }

type Built = { readonly listing: Listing; readonly index: Promise<MiniSearch> }

const indexesMax = 32
/** Over all indexes but the one that was used last. */
const retainedToolsMax = 20_000
const termsMax = 64
const fieldLengthMax = 4000
const stopWords: ReadonlySet<string> = new Set('a an and are for i in is it me my of on or the to with'.split(' '))

async function buildIndex({ entries }: Listing): Promise<MiniSearch> {
  const { default: Index } = await import('minisearch')
  const index = new Index({
    fields: ['name', 'description', 'parameters'],
    tokenize,
    searchOptions: {
      boost: { name: 3, parameters: 0.5 },
      prefix: (term) => term.length >= 3,
      fuzzy: (term) => term.length >= 5 && term.length <= 30 && 0.2,
      maxFuzzy: 2,
    },
  })
  await index.addAllAsync(entries.map(documentOf), { chunkSize: 200 })
  return index
}

function documentOf({ name, server, own, text }: ListingEntry): object {
  const { title, description, inputSchema } = parseObject(text) ?? {}
  const properties = isObject(inputSchema) && isObject(inputSchema['properties']) ? inputSchema['properties'] : {}
  const parameters = Object.entries(properties).flatMap(([key, value]) => [
    key,
    isObject(value) && value['description'],
  ])
  const field = (parts: readonly unknown[]): string =>
    parts
      .filter((part) => typeof part === 'string')
      .join(' ')
      .slice(0, fieldLengthMax)
  return {
    id: name,
    name: field([server, own, title, !name.endsWith(own) && name]),
    description: field([description]),
    parameters: field(parameters),
  }
}

/** A camelCase word yields itself and its parts, so that "github" finds "GitHub" and "issue" finds "createIssue". */
function tokenize(text: string): string[] {
  const words = text.replaceAll(/\p{Ideographic}/gu, ' $& ').match(/[\p{L}\p{M}\p{N}]+/gu) ?? []
  return words
    .flatMap((word) => [...new Set([word, ...word.split(/(?<=\p{Ll})(?=\p{Lu})/u)])])
    .map((word) => word.toLowerCase())
    .filter((word) => !stopWords.has(word))
}
