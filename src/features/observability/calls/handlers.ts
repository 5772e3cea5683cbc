/** Lists, shows and streams the recent calls of the cluster. */
import { callerKeys, nameOf, holderOf } from '../../../model/caller.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/principal.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Permission } from '../../../operations/operation.ts'
import { pageOf } from '../../../operations/paging.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { EventStream, type StreamEvent } from '../../../operations/streams.ts'
import { quoted } from '../../../operations/validation.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { parseTime } from '../../../operations/times.ts'
import { callList, callShow, callWatch, type CallDetail, type CallFilter } from './operations.ts'
import type { RecentCalls } from './recent-calls.ts'
import { shareOf, type Position, type Reader, type Share, type ShareQuery } from './share.ts'
import { Budget } from '../../../std/budget.ts'

export type CallsParts = {
  readonly node: NodeId
  readonly generation: number
  readonly recent: RecentCalls
  readonly rpc: Rpc
  /** Includes this node. */
  readonly members: () => readonly NodeId[]
  readonly reachable: (node: NodeId) => boolean
  readonly allows: (context: RequestContext, permission: Permission) => boolean
  readonly clock: Clock
}

type Shares = { readonly shares: ReadonlyMap<NodeId, Share>; readonly unreachable: NodeId[] }

const readShare: RpcMethod<ShareQuery, Share> = { name: 'calls.share' }
const timeoutMs = 3000
const watchPollMs = 500
const watchBatchMax = 1000
const watchesPerPrincipalMax = 32

/** Serves the recent calls by asking each member for its share. It needs no leader. */
export function handleCalls(operations: OperationRegistry, parts: CallsParts): void {
  const { recent, rpc, clock } = parts
  const watches = new Budget()
  rpc.handle(readShare, (query) => shareOf(recent, parts, query))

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
    return {
      calls: page.items.map(({ call }) => call),
      unreachable,
      disabled: [...shares].flatMap(([node, { isEnabled }]) => (isEnabled ? [] : [node])),
      next: page.next ?? (all.some(({ hasMore }) => hasMore) ? page.items.at(-1)?.key : undefined),
    }
  })

  operations.register(callShow, async ({ id }, { request, signal }) => {
    const query = { id, limit: 1, reader: readerOf(parts, request) }
    const owner = parts.members().find((node) => node === /^(.+)\.\d+\.\d+$/.exec(id)?.[1])
    const nodes = owner === undefined ? parts.members() : [owner]
    const missing = new Set<NodeId>()
    // A trace may have many calls, and its id usually comes from an error.
    for (const outcome of ['failed', undefined] as const) {
      const { shares, unreachable } = await ask(parts, nodes, () => ({ ...query, outcome }), signal)
      const [latest] = inOrder(shares).slice(-1)
      if (latest !== undefined) return latest as CallDetail
      for (const node of unreachable) missing.add(node)
    }
    if (owner !== undefined && missing.has(owner))
      throw new OperatingError('server-unavailable', `node ${owner}, which received call ${quoted(id)}, did not answer`)
    const note = missing.size === 0 ? '' : `, and ${[...missing].join(', ')} did not answer`
    throw new OperatingError(
      'not-found',
      `no recent call has the id ${quoted(id)}; a node keeps only its latest calls, until it restarts${note}`,
    )
  })

  operations.register(callWatch, (filter, { request }) => {
    nodesOf(parts, filter)
    const holder = holderOf(request)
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
    const { shares, unreachable } = await ask(parts, nodesOf(parts, filter), queryOf, signal)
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

/** Oldest first. */
function inOrder(shares: Shares['shares']): Share['calls'][number]['call'][] {
  const entries = [...shares.values()].flatMap(({ calls }) => calls)
  return entries.toSorted((left, right) => (left.key < right.key ? -1 : 1)).map(({ call }) => call)
}

function readerOf({ allows }: CallsParts, request: RequestContext): Reader {
  const others = allows(request, 'operate') ? 'everything' : allows(request, 'read') ? 'summary' : 'nothing'
  return { principal: nameOf(request), owner: callerKeys.recentCall(request), others }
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
): Promise<Shares> {
  const answers = await Promise.all(
    nodes
      .filter(reachable)
      .map((node) =>
        rpc
          .request(node, readShare, queryOf(node), { timeoutMs, signal })
          .then((share) => [[node, share] as const], skipNode),
      ),
  )
  const shares = new Map(answers.flat())
  return { shares, unreachable: nodes.filter((node) => !shares.has(node)) }
}

/** A failed node is reported as unreachable, unless the query itself is at fault. */
function skipNode(error: unknown): [] {
  if (!(error instanceof OperatingError) || error.code !== 'too-large') return []
  throw new OperatingError('bad-request', 'the result is too large; lower "limit" or add a filter', { cause: error })
}
