/**
 * One node's answer to a query for calls. Rights are applied here, so nothing leaves the node that the reader may not
 * see.
 */
import type { OutcomeName } from '../../../mcp/calls/outcome-name.ts'
import { publicName } from '../../../mcp/routing/public-name.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { pageOf } from '../../../operations/paging.ts'
import { matchesWildcard } from '../../../std/wildcard.ts'
import type { CallDetail, CallFilter, CallView } from './operations.ts'
import type { CallRecord, RecentCalls } from './recent-calls.ts'

export type Reader = {
  readonly principal: string | null
  /** The reader's key. A node of an older release sends none. */
  readonly owner?: string | null
  /** What it sees of the calls of others. */
  readonly others: 'nothing' | 'summary' | 'everything'
}

/** A place in the record of one process. */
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
}

const failures: readonly OutcomeName[] = ['error', 'unknown', 'denied', 'rate-limited']

export function shareOf(recent: RecentCalls, self: { node: NodeId; generation: number }, query: ShareQuery): Share {
  const { node, generation } = self
  const { outcome, since, reader } = query
  const outcomes: readonly OutcomeName[] =
    outcome === undefined ? [...failures, 'ok', 'cancelled'] : outcome === 'failed' ? failures : [outcome]
  const { records, evictedSeq } = recent.read(outcomes)
  const afterSeq = since?.generation === generation ? since.seq : 0
  const found = records.filter(
    (record) =>
      record.seq > afterSeq && outcomes.includes(record.outcome) && isVisible(record, reader) && matches(record, query),
  )
  const key = ({ time, seq }: CallRecord): string => `${padded(time)}.${node}.${padded(seq)}`
  const { items, next } = pageOf(found, query, { key, descending: true })
  return {
    calls: items.map((record) => ({ key: key(record), call: viewOf(record, node, query) })),
    hasMore: next !== undefined,
    hasGap: evictedSeq > afterSeq,
    position: { generation, seq: recent.lastSeq },
    isEnabled: recent.isEnabled,
  }
}

const padded = (value: number): string => String(Math.floor(value)).padStart(15, '0')

const isOwn = ({ principal, owner }: CallRecord, reader: Reader): boolean =>
  principal !== null && principal === reader.principal && owner === (reader.owner ?? owner)

function isVisible(record: CallRecord, reader: Reader): boolean {
  if (reader.others !== 'nothing') return true
  // The record of a refused read names its server, which would reveal that a forbidden resource exists.
  const isConcealed =
    record.method === 'resources/read' && (record.outcome === 'denied' || record.outcome === 'rate-limited')
  return isOwn(record, reader) && !isConcealed
}

function matches(record: CallRecord, { id, server, tool, principal, run, traceId, from, to }: ShareQuery): boolean {
  const fits = (pattern: string | undefined, text: string | null): boolean =>
    pattern === undefined || (text !== null && matchesWildcard(pattern, text))
  const isTool = record.method === 'tools/call'
  return (
    (id === undefined || id === record.id || id === record.traceId) &&
    (run === undefined || run === record.run) &&
    (traceId === undefined || traceId === record.traceId) &&
    record.time >= (from ?? 0) &&
    record.time <= (to ?? Infinity) &&
    fits(server, record.server) &&
    fits(principal, record.principal) &&
    (tool === undefined || (isTool && (fits(tool, record.name) || fits(tool, targetOf(record)))))
  )
}

function targetOf({ server, method, name }: CallRecord): string | null {
  return name === null || server === '' || method === 'resources/read' ? name : publicName(server as ServerName, name)
}

function viewOf(record: CallRecord, node: NodeId, query: ShareQuery): CallView | CallDetail {
  const { seq: _seq, owner: _owner, name, payloads, ...fields } = record
  const { method, replica, outcome, code, error } = record
  const isRestricted = query.reader.others !== 'everything' && !isOwn(record, query.reader)
  const attempts = record.attempts ?? (replica === null ? [] : [{ replica, outcome, code, error: null }])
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
