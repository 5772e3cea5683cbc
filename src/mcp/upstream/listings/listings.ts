import { OperatingError } from '../../../model/operating-error.ts'
import type { Offer } from '../../../model/server/offer.ts'
import {
  asJsonText,
  sliceJson,
  type JsonText,
  detachJson,
  jsonElements,
  jsonKind,
  jsonMember,
  jsonScalar,
  jsonScalarAt,
  toJsonText,
} from '../../../std/json/json-text.ts'
import { exceededLimit, jsonBudget, measureJson, type JsonLimitError } from '../../../std/json/json-budget.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { headerParamProblem } from '../../protocol/modern-headers.ts'
import type { UpstreamLimits } from '../limits.ts'

/**
 * Fetches a server's lists, keeping each entry's text. Whatever is usable is kept, and whatever is omitted is reported.
 */
export type ListKind = 'tools' | 'resources' | 'resourceTemplates' | 'prompts'

type List = { readonly capability: string; readonly method: string; readonly naming: string }

const lists: Readonly<Record<ListKind, List>> = {
  tools: { capability: 'tools', method: 'tools/list', naming: 'name' },
  resources: { capability: 'resources', method: 'resources/list', naming: 'uri' },
  resourceTemplates: { capability: 'resources', method: 'resources/templates/list', naming: 'uriTemplate' },
  prompts: { capability: 'prompts', method: 'prompts/list', naming: 'name' },
}

export const allLists: readonly ListKind[] = ['tools', 'resources', 'resourceTemplates', 'prompts']

/** The list that a method requests, if any. */
export function listAskedBy(method: string): ListKind | undefined {
  return kindByMethod.get(method)
}

const kindByMethod: ReadonlyMap<string, ListKind> = new Map(allLists.map((kind) => [lists[kind].method, kind]))

/** The member that identifies an entry of the list. */
export function namingOf(kind: ListKind): string {
  return lists[kind].naming
}

/** How long a client's list request waits for the list of the client's own connection. */
export const ownListWaitMs = 1000

/** The notification method that announces a change to the list. */
export function changeOf(kind: ListKind): string {
  return `notifications/${lists[kind].capability}/list_changed`
}

export function capabilityOf(kind: ListKind): string {
  return lists[kind].capability
}

/** Which lists a list_changed notification makes stale. */
export function listsChangedBy(method: string): readonly ListKind[] {
  switch (method) {
    case 'notifications/tools/list_changed':
      return ['tools']
    case 'notifications/resources/list_changed':
      return ['resources', 'resourceTemplates']
    case 'notifications/prompts/list_changed':
      return ['prompts']
    default:
      return []
  }
}

/** A sessionless call with this method and `{ list }` refreshes that list. It is answered locally. */
export const refreshListMethod = 'quorate/refreshList'

/**
 * Asks for `{ list }` as the caller's own connection has it. The result holds that list, or nothing if the caller has
 * no such connection or sees what everybody sees. It opens nothing.
 */
export const ownListMethod = 'quorate/ownList'

export type ListReply = { readonly kind: 'result'; readonly text: JsonText } | { readonly kind: 'unsupported' }

export type ListSource = {
  readonly server: string
  readonly limits: UpstreamLimits
  /** The server's allow and deny rules. Limits count only the entries that pass. */
  isListed(kind: ListKind, name: string): boolean
  /** Requests one page. Rejects with an OperatingError. */
  ask(method: string, params: JsonText): Promise<ListReply>
}

export type FetchedList = {
  readonly entries: readonly JsonText[]
  /** Why a page could not be fetched. A retry may help. */
  readonly failure: OperatingError | null
  /** Why entries were omitted. */
  readonly problems: readonly OperatingError[]
}

/** Entries examined in one list, including those that the filter removes. */
const examinedMax = 200_000
const namedProblemsMax = 10

export async function fetchList(source: ListSource, kind: ListKind): Promise<FetchedList> {
  const { method, naming } = lists[kind]
  const { server, limits } = source
  const entries = new Set<JsonText>()
  const problems = new Map<string, OperatingError>()
  const report = (code: 'too-large' | 'server-failed', text: string): void => {
    if (!problems.has(text)) problems.set(text, new OperatingError(code, `server ${server}: ${method} ${text}`))
  }
  let bytes = 0
  let examined = 0
  let failure: OperatingError | null = null
  try {
    for await (const page of pagesOf(source, kind, () =>
      report('server-failed', 'does not end; later pages are omitted'),
    )) {
      let isFull = false
      for (const range of jsonElements(page, 0, examinedMax + 1 - examined)) {
        examined += 1
        const name = jsonScalar(page, jsonMember(page, naming, range.start))
        if (typeof name !== 'string') report('server-failed', `has entries without a ${naming}, which are omitted`)
        if (typeof name !== 'string' || !source.isListed(kind, name)) continue
        const entry = sliceJson(page, range)
        const problem = kind === 'tools' ? headerParamProblem(entry) : null
        if (problem !== null) {
          const tool = problems.size < namedProblemsMax ? `the tool ${JSON.stringify(name.slice(0, 100))}` : 'a tool'
          report('server-failed', `has ${tool} with an x-mcp-header that ${problem}, so it is omitted`)
          continue
        }
        const size = Buffer.byteLength(entry)
        if (entries.size < limits.offerItemsMax && bytes + size <= limits.offerBytesMax) {
          entries.add(detachJson(entry))
          bytes += size
        } else if (size > limits.offerBytesMax) report('too-large', overLimit(limits))
        else isFull = true
      }
      if (!isFull && examined <= examinedMax) continue
      report('too-large', overLimit(limits))
      break
    }
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error
    failure = error
  }
  return { entries: [...entries], failure, problems: [...problems.values()] }
}

/** Yields the array of each page. An empty or null cursor ends the list. */
async function* pagesOf(source: ListSource, kind: ListKind, onEndless: () => void): AsyncGenerator<JsonText> {
  const { method } = lists[kind]
  const seen = new Set<string>()
  let params = asJsonText('{}')
  for (;;) {
    const reply = await source.ask(method, params)
    if (reply.kind === 'unsupported') return
    const range = jsonMember(reply.text, kind)
    const page = range && sliceJson(reply.text, range)
    // Go serializes an empty list as null.
    if (page === undefined || (page !== 'null' && jsonKind(page) !== 'array'))
      throw new OperatingError('server-failed', `server ${source.server} answered ${method} without a "${kind}" array`)
    yield page
    const cursor = jsonScalarAt(reply.text, 'nextCursor')
    if (typeof cursor !== 'string' || cursor === '') return
    const digest = sha256Hex(cursor)
    if (seen.has(digest) || seen.add(digest).size >= source.limits.offerPagesMax) return onEndless()
    params = toJsonText({ cursor })
  }
}

/** Fits the lists into one size budget. Tools come first and resources last, since unlisted resources stay readable. */
export function composeListings(
  { server, limits }: Pick<ListSource, 'server' | 'limits'>,
  initialize: JsonText,
  fetched: ReadonlyMap<ListKind, FetchedList>,
): { readonly offer: Offer; readonly problems: readonly OperatingError[] } {
  const problems = [...fetched.values()].flatMap((list) => list.failure ?? list.problems)
  let bytesLeft = limits.offerBytesMax - Buffer.byteLength(initialize)
  const fit = (kind: ListKind): JsonText => {
    const entries = fetched.get(kind)?.entries ?? []
    let isFull = false
    const kept = withinBudget(entries, (error) => problems.push(overBudget(server, kind, error))).filter((entry) => {
      const size = Buffer.byteLength(entry) + 1
      isFull ||= size > bytesLeft
      if (size > bytesLeft) return false
      bytesLeft -= size
      return true
    })
    const message = `server ${server}: ${lists[kind].method} ${overLimit(limits)}`
    if (isFull && !problems.some((known) => known.message === message))
      problems.push(new OperatingError('too-large', message))
    return asJsonText(`[${kept.join(',')}]`)
  }
  const offer = {
    initialize,
    tools: fit('tools'),
    prompts: fit('prompts'),
    resourceTemplates: fit('resourceTemplates'),
    resources: fit('resources'),
  }
  return { offer, problems }
}

/** Every node parses the lists of every server, so they get a smaller share than a single value does. */
const listBudget = { ...jsonBudget, values: 500_000, depth: 100_000 }

/** Leaves out the entries that take a list over the budget, starting with the largest. */
function withinBudget(entries: readonly JsonText[], report: (error: JsonLimitError) => void): readonly JsonText[] {
  const exceeded = exceededLimit(`[${entries.join()}]`, { ...listBudget, bytes: Infinity })
  if (exceeded === null) return entries
  report(exceeded)
  const weightOf = (entry: JsonText): number =>
    exceededLimit(entry, listBudget) === null ? measureJson(entry, listBudget) : Infinity
  let left = listBudget.values
  const lightest = entries.map((entry) => ({ entry, weight: weightOf(entry) })).sort((a, b) => a.weight - b.weight)
  const kept = new Set(lightest.filter(({ weight }) => (left -= weight) >= 0).map(({ entry }) => entry))
  return entries.filter((entry) => kept.has(entry))
}

function overBudget(server: string, kind: ListKind, { message }: JsonLimitError): OperatingError {
  const text = `server ${server}: ${lists[kind].method} ${message}, so entries are omitted; narrow it with allow or deny`
  return new OperatingError('too-large', text)
}

function overLimit({ offerItemsMax, offerBytesMax }: UpstreamLimits): string {
  return `exceeds ${offerItemsMax} entries or the server's ${offerBytesMax} bytes, so entries are omitted; narrow it with allow or deny`
}

export function listingsTooLarge(server: string, { offerBytesMax }: UpstreamLimits): OperatingError {
  return new OperatingError(
    'too-large',
    `server ${server} sent capabilities or a list of more than ${offerBytesMax} bytes`,
  )
}
