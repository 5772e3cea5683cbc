import { isObject } from '../../std/is-object.ts'
import { asJsonText, jsonElements, sliceJson } from '../../std/json/json-text.ts'
import type { JsonText } from '../../std/json/json-text.ts'
import type { Offer } from '../../model/server/offer.ts'
import { viewUrisOf } from '../protocol/apps.ts'
import { exceedsDepth } from '../protocol/json-depth.ts'
import type { Capabilities } from './capabilities.ts'
import type { ListKind } from './listing.ts'
import { repairEntry, type RepairedEntry } from './entry-repair.ts'

/**
 * A server's parsed listings. They are untrusted, so anything unusable (wrong types, missing or duplicate names) is
 * omitted and reported instead of thrown. Each published value is parsed once.
 */
export type ListingContents = {
  readonly capabilities: Capabilities
  readonly instructions: string | null
  /** The `initialize` result, or null if it is not an object. */
  readonly initialize: JsonText | null
  readonly lists: Readonly<Record<ListKind, readonly OwnEntry[]>>
  /** Whether one of its tools has a view (MCP Apps). */
  readonly hasViews: boolean
  readonly faults: readonly ListingFault[]
}

export type OwnEntry = {
  readonly own: string
  readonly text: JsonText
  /** The form shown on URLs that several servers share. */
  readonly shared: RepairedEntry
}

export type ListingFault = { readonly list: ListKind | 'initialize'; readonly reason: string }

const namingMember: Readonly<Record<ListKind, string>> = {
  tools: 'name',
  resources: 'uri',
  resourceTemplates: 'uriTemplate',
  prompts: 'name',
}

/** Further faults in one server's listings are not reported. */
const faultsMax = 100

// Published listings are immutable, so the parsed form is valid for as long as they exist.
const known = new WeakMap<Offer, ListingContents>()

export function listingContents(offer: Offer): ListingContents {
  let contents = known.get(offer)
  if (contents === undefined) {
    contents = parseListings(offer)
    known.set(offer, contents)
  }
  return contents
}

function parseListings(offer: Offer): ListingContents {
  const faults: ListingFault[] = []
  const report = (fault: ListingFault): void => {
    if (faults.length < faultsMax) faults.push(fault)
  }
  const parsed = parse(offer.initialize)
  // Nodes of earlier releases publish results of any depth.
  const initialize = exceedsDepth(parsed) ? undefined : parsed
  if (!isObject(initialize))
    report({
      list: 'initialize',
      reason: `the initialize result is ${isObject(parsed) ? 'nested too deeply' : 'not an object'}`,
    })
  const { capabilities, instructions } = isObject(initialize) ? initialize : {}
  const tools = ownEntries('tools', offer.tools, report)
  return {
    capabilities: isObject(capabilities) ? capabilities : {},
    hasViews: tools.some(({ text }) => viewUrisOf(text).length > 0),
    instructions: typeof instructions === 'string' ? instructions : null,
    initialize: isObject(initialize) ? offer.initialize : null,
    lists: {
      tools,
      resources: ownEntries('resources', offer.resources, report),
      resourceTemplates: ownEntries('resourceTemplates', offer.resourceTemplates, report),
      prompts: ownEntries('prompts', offer.prompts, report),
    },
    faults,
  }
}

function ownEntries(list: ListKind, text: JsonText, report: (fault: ListingFault) => void): OwnEntry[] {
  const values = parse(text)
  if (!Array.isArray(values)) {
    report({ list, reason: 'the list is not an array' })
    return []
  }
  const entries: OwnEntry[] = []
  const seen = new Set<string>()
  for (const [at, range] of jsonElements(text).entries()) {
    const value: unknown = values[at]
    const own = isObject(value) ? value[namingMember[list]] : undefined
    if (!isObject(value) || typeof own !== 'string' || own === '') {
      report({ list, reason: `entry ${at} has no ${namingMember[list]}` })
      continue
    }
    if (seen.has(own)) {
      report({ list, reason: `entry ${at} repeats ${JSON.stringify(own.slice(0, 100))}` })
      continue
    }
    const entry = sliceJson(text, range)
    const shared = repairEntry(list, value, entry)
    if (shared.repairs.length > 0)
      report({ list, reason: `${JSON.stringify(own.slice(0, 100))}: ${shared.repairs.join(', ')}` })
    seen.add(own)
    entries.push({ own, text: entry, shared })
  }
  return entries
}

function parse(text: string): unknown {
  try {
    return JSON.parse(asJsonText(text))
  } catch {
    return undefined
  }
}
