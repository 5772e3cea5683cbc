import type { Call, Outcome } from '../../calls/call.ts'
import {
  asJsonText,
  editJson,
  isUnambiguous,
  jsonElements,
  jsonMember,
  jsonScalar,
  jsonScalarAt,
  sliceJson,
  toJsonText,
} from '../../../std/json/json-text.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { Offer } from '../../../model/server/offer.ts'
import { rpcError } from '../../protocol/json-rpc.ts'
import { allLists, listAskedBy, namingOf, type ListKind } from './listings.ts'
import type { OfferedNames } from '../../../model/server/configured-server.ts'
import type { ToolPinFilter } from './pin-filter.ts'
import { wildcardMatcher } from '../../../std/text/wildcard.ts'

/**
 * Applies a server's `allow` and `deny` patterns. Hidden entries are left out of the published listings, and a call
 * that names one gets the same error as for an entry that does not exist.
 */
type Kind = keyof OfferedNames

export class ListingFilter {
  readonly #rules: Readonly<Record<Kind, Rules>>
  readonly #allowsAll: boolean
  readonly #toolPins: ToolPinFilter | undefined

  constructor({ allow, deny }: { readonly allow: OfferedNames; readonly deny: OfferedNames }, pins?: ToolPinFilter) {
    this.#toolPins = pins
    const matchers = (kind: Kind, patterns: readonly string[]): Matcher[] =>
      patterns.flatMap((pattern) => readingsOf(kind, pattern)).map(wildcardMatcher)
    const rules = (kind: Kind): Rules => ({
      allow: matchers(kind, allow[kind]),
      deny: matchers(kind, deny[kind]),
    })
    this.#rules = { tools: rules('tools'), resources: rules('resources'), prompts: rules('prompts') }
    this.#allowsAll =
      pins === undefined && Object.values(this.#rules).every((each) => each.allow.length + each.deny.length === 0)
  }

  allows(kind: Kind, name: string): boolean {
    const { allow, deny } = this.#rules[kind]
    if (allow.length + deny.length === 0) return true
    return readingsOf(kind, name).every((reading) => {
      // A URL parser percent-encodes characters that patterns spell literally, such as `{id}` and `é`.
      const spellings = kind === 'resources' ? [reading, decoded(reading)] : [reading]
      const isIn = (rules: readonly Matcher[]): boolean =>
        rules.some((matches) => spellings.some((spelling) => matches(spelling)))
      return (allow.length === 0 || isIn(allow)) && !isIn(deny)
    })
  }

  /** False for the update of a resource that is hidden. A client may have subscribed to it under earlier patterns. */
  passes(notification: JsonText): boolean {
    const { allow, deny } = this.#rules.resources
    if (allow.length + deny.length === 0) return true
    if (jsonScalarAt(notification, 'method') !== 'notifications/resources/updated') return true
    return this.allows('resources', String(jsonScalarAt(notification, 'params', 'uri')))
  }

  isListed(list: ListKind, name: string): boolean {
    return this.allows(kindOf(list), name)
  }

  offered(offer: Offer): Offer {
    if (this.#allowsAll) return offer
    const seen = { ...offer }
    for (const list of allLists) seen[list] = this.#filtered(offer[list], kindOf(list), namingOf(list))
    seen.tools = this.#toolPins?.filter(seen.tools) ?? seen.tools
    return allLists.every((list) => seen[list] === offer[list]) ? offer : seen
  }

  /** Filters a list that was fetched for one client. */
  listed(list: ListKind, items: JsonText): JsonText {
    if (this.#allowsAll) return items
    const allowed = this.#filtered(items, kindOf(list), namingOf(list))
    if (list !== 'tools' || this.#toolPins === undefined) return allowed
    this.#toolPins.observeSession(allowed)
    return this.#toolPins.filter(allowed)
  }

  /** Filters the result of a list request. Other outcomes pass through unchanged. */
  answered(method: string, outcome: Promise<Outcome>): Promise<Outcome> {
    const list = this.#allowsAll ? undefined : listAskedBy(method)
    return list === undefined ? outcome : this.#answeredList(list, outcome)
  }

  /** Returns null if the call may proceed. Rejects ambiguous names, which the server might read differently. */
  refusal({ method, params }: Pick<Call, 'method' | 'params'>): Outcome | null {
    const named = this.#allowsAll ? undefined : namedBy.get(method)?.(params)
    if (named === undefined) return null
    const { kind, path, beside = path } = named
    const isClear = isUnambiguous(params, path) && isUnambiguous(params, beside)
    const name = jsonScalarAt(params, ...path)
    // Let the server report a missing name with its own error.
    if (isClear && name === undefined) return null
    if (!isClear || typeof name !== 'string')
      return { kind: 'error', error: rpcError(invalidParams, `params.${path.join('.')} must be a single string`) }
    const isWithheld = kind === 'tools' && this.#toolPins?.mayCall(name) === false
    return this.allows(kind, name) && !isWithheld ? null : { kind: 'error', error: unknownError(kind, name) }
  }

  async #answeredList(list: ListKind, asked: Promise<Outcome>): Promise<Outcome> {
    const outcome = await asked
    const range = outcome.kind === 'result' ? jsonMember(outcome.result, list) : undefined
    if (outcome.kind !== 'result' || range === undefined) return outcome
    const text = this.listed(list, sliceJson(outcome.result, range))
    return { kind: 'result', result: editJson(outcome.result, [{ ...range, text }]) }
  }

  #filtered(list: JsonText, kind: Kind, naming: string): JsonText {
    const items = jsonElements(list)
    const seen = items.filter(({ start }) => {
      const name = jsonScalar(list, jsonMember(list, naming, start))
      return typeof name === 'string' && this.allows(kind, name)
    })
    if (seen.length === items.length) return list
    return asJsonText(`[${seen.map((range) => sliceJson(list, range)).join(',')}]`)
  }
}

/**
 * The ways in which a server may interpret a name or pattern. Many servers, including the official SDK, normalize URIs,
 * and file servers decode them. So `x:/a/../b`, `X:/b` and `x:/%62` may all mean `x:/b`.
 */
export function readingsOf(kind: Kind, name: string): readonly string[] {
  return kind === 'resources' ? [...new Set([name, hrefOf(name), hrefOf(decoded(name))])] : [name]
}

function kindOf(list: ListKind): Kind {
  return list === 'resourceTemplates' ? 'resources' : list
}

function hrefOf(uri: string): string {
  return URL.canParse(uri) ? new URL(uri).href : uri
}

/** Percent-decodes everything except `*`, which would become a wildcard in a pattern. */
function decoded(uri: string): string {
  if (!uri.includes('%')) return uri
  try {
    return decodeURIComponent(uri.replaceAll(/%2a/gi, '%252A'))
  } catch {
    return uri
  }
}

type Rules = { readonly allow: readonly Matcher[]; readonly deny: readonly Matcher[] }
type Matcher = (name: string) => boolean

/** Where the params name their target. `beside` is the path of a member that determines the target's kind. */
type Named = { readonly kind: Kind; readonly path: readonly string[]; readonly beside?: readonly string[] }

const tool: Named = { kind: 'tools', path: ['name'] }
const prompt: Named = { kind: 'prompts', path: ['name'] }
const resource: Named = { kind: 'resources', path: ['uri'] }

/** The methods that name a tool, prompt or resource. */
const namedBy = new Map<string, (params: JsonText) => Named>([
  ['tools/call', () => tool],
  ['prompts/get', () => prompt],
  ['resources/read', () => resource],
  ['resources/subscribe', () => resource],
  ['resources/unsubscribe', () => resource],
  [
    'completion/complete',
    (params) => completed(jsonScalarAt(params, 'ref', 'type') === 'ref/prompt' ? prompt : resource),
  ],
])

function completed({ kind, path }: Named): Named {
  return { kind, path: ['ref', ...path], beside: ['ref', 'type'] }
}

const invalidParams = -32_602
const nameShownMax = 200

function unknownError(kind: Kind, name: string): JsonText {
  const shown = name.slice(0, nameShownMax)
  if (kind === 'resources') return toJsonText({ code: -32_002, message: 'Resource not found', data: { uri: shown } })
  return rpcError(invalidParams, `Unknown ${kind === 'tools' ? 'tool' : 'prompt'}: ${shown}`)
}
