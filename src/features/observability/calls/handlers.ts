/** Lists, shows and streams the recent calls of the cluster. */
import { callerKeys, nameOf, quotaOwnerOf } from '../../../model/identity/caller.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Permission } from '../../../operations/operation.ts'
import { pageOf } from '../../../operations/paging.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { EventStream, type StreamEvent } from '../../../operations/streams.ts'
import { quoted } from '../../../operations/validation.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { parseTime } from '../../../operations/times.ts'
import { callList, callShow, callWatch, type CallDetail, type CallFilter, type GapView } from './operations.ts'
import type { RecentCalls } from './recent-calls.ts'
import { selectRecent, shareOf, type Position, type Reader, type Share, type ShareQuery } from './share.ts'
import { Budget } from '../../../std/budget.ts'
import { cancelledCountMax, describeGaps, gapTexts, overlaps, type Gap } from './gaps.ts'
import { Selection } from './selection.ts'

export type CallsParts = {
  readonly node: NodeId
  readonly generation: number
  readonly recent: RecentCalls
  /** This node's share from memory and disk. */
  readonly search: (query: ShareQuery, signal: AbortSignal) => Promise<Share>
  /** The nodes that were removed or replaced within `calls.keepMs`, and had records. */
  readonly departures: () => readonly { readonly node: string; readonly removedAt: number }[]
  readonly rpc: Rpc
  /** Includes this node. */
  readonly members: () => readonly NodeId[]
  readonly reachable: (node: NodeId) => boolean
  readonly allows: (context: RequestContext, permission: Permission) => boolean
  readonly clock: Clock
}

type Shares = { readonly shares: ReadonlyMap<NodeId, Share>; readonly unreachable: NodeId[] }

const readShare: RpcMethod<ShareQuery, Share> = { name: 'calls.share' }
const searchShare: RpcMethod<ShareQuery, Share> = { name: 'calls.search' }
const timeoutsMs = { memory: 3000, disk: 8000 }
const watchPollMs = 500
const watchBatchMax = 1000
const watchesPerPrincipalMax = 32

/**
 * Serves the recent calls by asking each member for its share: the matching calls that it has received. It needs no
 * leader.
 */
export function handleCalls(operations: OperationRegistry, parts: CallsParts): void {
  const { recent, rpc, clock } = parts
  const watches = new Budget()
  rpc.handle(readShare, (query) => {
    const afterSeq = query.since?.generation === parts.generation ? query.since.seq : 0
    return shareOf(parts, selectRecent(recent, new Selection(parts.node, query), afterSeq), afterSeq)
  })
  rpc.handle(searchShare, (query, { signal }) => parts.search(query, signal))

  operations.register(callList, async (input, { request, signal }) => {
    const [from, to] = (['from', 'to'] as const).map((field) => {
      const given = input[field]
      return given === undefined ? undefined : parseTime(field, given, clock.now())
    })
    const query = { ...input, from, to, reader: readerOf(parts, request) }
    const { shares, unreachable } = await ask(parts, nodesOf(parts, input), () => query, signal)
    const all = [...shares.values()]
    const page = pageOf(
      all.flatMap(({ calls }) => calls),
      input,
      { key: ({ key }) => key, descending: true },
    )
    const next = page.next ?? (all.some(({ hasMore }) => hasMore) ? page.items.at(-1)?.key : undefined)
    const pageFrom = next === undefined ? query.from : page.items.at(-1)?.call.time
    const cancelled = all.reduce((sum, share) => sum + (share.cancelled ?? 0), 0)
    return {
      calls: page.items.map(({ call }) => call),
      unreachable,
      disabled: [...shares].flatMap(([node, { isEnabled }]) => (isEnabled ? [] : [node])),
      gaps: gapsOf(parts, { shares, unreachable }, input.node).filter((gap) => overlaps(gap, pageFrom, query.to)),
      cancelled: input.outcome === 'failed' ? Math.min(cancelled, cancelledCountMax) : undefined,
      next,
    }
  })

  operations.register(callShow, async ({ id }, { request, signal }) => {
    const query = { id, limit: 1, reader: readerOf(parts, request) }
    const owner = parts.members().find((node) => node === /^(.+)\.(?:\d+|audit)\.\d+$/.exec(id)?.[1])
    const nodes = owner === undefined ? parts.members() : [owner]
    let gaps: GapView[] = []
    // A trace may have many calls, and its id usually comes from an error.
    for (const outcome of owner === undefined ? (['failed', undefined] as const) : [undefined]) {
      const answers = await ask(parts, nodes, () => ({ ...query, outcome }), signal)
      const [latest] = inOrder(answers.shares).slice(-1)
      if (latest !== undefined) return latest as CallDetail
      gaps = gapsOf(parts, answers, owner)
    }
    if (owner !== undefined && gaps.some(({ reason }) => reason === 'unreachable'))
      throw new OperatingError('server-unavailable', `node ${owner}, which received call ${quoted(id)}, did not answer`)
    const notes = describeGaps(gaps, (time) => new Date(time).toISOString()).map((text) => `; ${text}`)
    throw new OperatingError(
      'not-found',
      `no recent call has the id ${quoted(id)}, among those that you may see and that calls.keepMs retains${notes.join('')}`,
    )
  })

  operations.register(callWatch, (filter, { request }) => {
    nodesOf(parts, filter)
    const holder = quotaOwnerOf(request)
    if (watches.heldBy(holder) >= watchesPerPrincipalMax)
      throw new OperatingError(
        'overloaded',
        `at most ${watchesPerPrincipalMax} call streams of one principal can be open`,
      )
    watches.charge(holder)
    return EventStream.from((closed) => {
      closed.addEventListener('abort', () => watches.release(holder))
      return watch(parts, filter, request, closed)
    })
  })
}

async function* watch(
  parts: CallsParts,
  filter: CallFilter,
  request: RequestContext,
  signal: AbortSignal,
): AsyncGenerator<StreamEvent> {
  const { clock } = parts
  const startedAt = clock.now()
  const positions = new Map<NodeId, Position>()
  let silent: readonly NodeId[] = []
  for (let isFirst = true; !signal.aborted; isFirst = false) {
    // Roles may change while the stream is open.
    const common = { ...filter, reader: readerOf(parts, request), limit: isFirst ? 1 : watchBatchMax }
    const queryOf = (node: NodeId): ShareQuery => ({
      ...common,
      since: positions.get(node),
      from: positions.has(node) ? undefined : startedAt,
    })
    const { shares, unreachable } = await ask(parts, nodesOf(parts, filter), queryOf, signal, 'memory')
    if (isFirst) yield { event: 'open', data: { nodes: [...shares.keys()] } }
    else for (const data of inOrder(shares)) yield { event: 'call', data }
    for (const [node, { position, hasGap, hasMore, isEnabled }] of shares) {
      if (isFirst ? !isEnabled : hasMore || (hasGap && positions.has(node)))
        yield { event: 'gap', data: { node, reason: isEnabled ? 'overflow' : 'disabled' } }
      positions.set(node, position)
    }
    for (const node of unreachable)
      if (!silent.includes(node)) yield { event: 'gap', data: { node, reason: 'unreachable' } }
    silent = unreachable
    await pause(watchPollMs, { clock, signal })
  }
}

function gapsOf({ departures }: CallsParts, { shares, unreachable }: Shares, only: string | undefined): GapView[] {
  const at = (node: string, gap: Gap): GapView => ({ node, ...gap, message: gapTexts[gap.reason] })
  return [
    ...unreachable.map((node) => at(node, { reason: 'unreachable' })),
    ...[...shares].flatMap(([node, { isEnabled, gaps }]) => {
      if (!isEnabled) return at(node, { reason: 'disabled' })
      return gaps?.map((gap) => at(node, gap)) ?? []
    }),
    ...departures()
      .filter(({ node }) => node === (only ?? node))
      .map(({ node, removedAt }) => at(node, { reason: 'removed', to: removedAt })),
  ]
}

/** Oldest first. */
function inOrder(shares: Shares['shares']): Share['calls'][number]['call'][] {
  const entries = [...shares.values()].flatMap(({ calls }) => calls)
  return entries.toSorted((left, right) => (left.key < right.key ? -1 : 1)).map(({ call }) => call)
}

function readerOf({ allows }: CallsParts, request: RequestContext): Reader {
  const others = allows(request, 'operate') ? 'everything' : allows(request, 'read') ? 'summary' : 'nothing'
  return {
    principal: nameOf(request),
    owner: callerKeys.recentCall(request),
    others,
    isAdmin: allows(request, 'admin'),
  }
}

function nodesOf({ members }: CallsParts, { node }: CallFilter): NodeId[] {
  const nodes = members().filter((each) => node === undefined || each === node)
  if (nodes.length === 0) throw new OperatingError('not-found', `node ${node} is not a member of the cluster`)
  return nodes
}

async function ask(
  { rpc, reachable }: CallsParts,
  nodes: readonly NodeId[],
  queryOf: (node: NodeId) => ShareQuery,
  signal: AbortSignal,
  reach: keyof typeof timeoutsMs = 'disk',
): Promise<Shares> {
  const method = reach === 'disk' ? searchShare : readShare
  const request = (node: NodeId): Promise<Share> =>
    rpc.request(node, method, queryOf(node), { timeoutMs: timeoutsMs[reach], signal })
  const answers = await Promise.all(
    nodes.filter(reachable).map((node) => request(node).then((share) => [[node, share] as const], skipNode)),
  )
  const shares = new Map(answers.flat())
  return { shares, unreachable: nodes.filter((node) => !shares.has(node)) }
}

/** A failed node is reported as unreachable, unless the query itself is at fault. */
function skipNode(error: unknown): [] {
  if (!(error instanceof OperatingError) || error.code !== 'too-large') return []
  throw new OperatingError('bad-request', 'the result is too large; lower "limit" or add a filter', { cause: error })
}
