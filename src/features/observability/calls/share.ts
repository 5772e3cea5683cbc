/**
 * One node's answer to a query for calls. Rights are applied here, so nothing leaves the node that the reader may not
 * see.
 */
import type { NodeId } from '../../../model/ids.ts'
import type { Gap } from './gaps.ts'
import type { CallDetail, CallFilter, CallView } from './operations.ts'
import { attemptsIn, type CallRecord, type RecentCalls } from './recent-calls.ts'
import { isOwn, targetOf, type Selection } from './selection.ts'

export type Reader = {
  readonly principal: string | null
  /** The reader's key. */
  readonly owner?: string | null
  /** What it sees of the calls of others. */
  readonly others: 'nothing' | 'summary' | 'everything'
  /** An admin also sees the calls of others that have left memory. */
  readonly isAdmin?: boolean | undefined
}

/** How far a stream has read a node's calls. `generation` identifies the node's process, and `seq` its last call. */
export type Position = { readonly generation: number; readonly seq: number }

export type ShareQuery = CallFilter & {
  readonly reader: Reader
  readonly limit: number
  readonly after?: string | undefined
  readonly from?: number | undefined
  readonly to?: number | undefined
  /** A call id or trace id. The answer then includes payloads. */
  readonly id?: string
  /** Only calls that ended after this position. That of another process selects them all. */
  readonly since?: Position | undefined
}

export type Share = {
  /** Newest first. `key` orders the calls of all nodes. */
  readonly calls: readonly { readonly key: string; readonly call: CallView | CallDetail }[]
  readonly hasMore: boolean
  /** Calls after `since` have been pushed out. */
  readonly hasGap: boolean
  readonly position: Position
  readonly isEnabled: boolean
  /** Absent if only memory was searched. */
  readonly gaps?: readonly Gap[]
  /** How many cancelled calls a query for failures leaves out. */
  readonly cancelled?: number
}

/** Offers the calls in memory that ended after `afterSeq`. */
export function selectRecent(recent: RecentCalls, selection: Selection, afterSeq = 0): Selection {
  for (const record of recent.read(selection.outcomes).toReversed()) if (record.seq > afterSeq) selection.offer(record)
  return selection
}

export function shareOf(
  { node, generation, recent }: { readonly node: NodeId; readonly generation: number; readonly recent: RecentCalls },
  selection: Selection,
  afterSeq = 0,
): Share {
  const { query, outcomes } = selection
  const found = selection.newest()
  return {
    calls: found.slice(0, query.limit).map(([key, record]) => ({ key, call: viewOf(record, node, query) })),
    hasMore: found.length > query.limit,
    hasGap: outcomes.some((outcome) => recent.evictedSeq(outcome) > afterSeq),
    position: { generation, seq: recent.lastSeq },
    isEnabled: recent.isEnabled,
  }
}

function viewOf(record: CallRecord, node: NodeId, query: ShareQuery): CallView | CallDetail {
  const { seq: _seq, owner: _owner, reason: _reason, name, payloads, ...fields } = record
  const { method, error } = record
  const isRestricted = query.reader.others !== 'everything' && !isOwn(record, query.reader)
  const attempts = attemptsIn(record)
  const view: CallView = {
    ...fields,
    node,
    tool: method === 'tools/call' ? name : null,
    target: isRestricted && method === 'resources/read' ? null : targetOf(record),
    error: isRestricted ? null : error,
    durationMs: Math.round(record.durationMs * 10) / 10,
    attempts: isRestricted ? attempts.map((attempt) => ({ ...attempt, error: null })) : attempts,
    isRestricted,
  }
  if (query.id === undefined) return view
  return { ...view, ...((isRestricted ? null : payloads) ?? { arguments: null, result: null }) }
}
