/** Handles the audit operations by asking every node about its own log. */
import { z } from 'zod'
import type { NodeId } from '../../../model/ids.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import type { AuditLog } from './audit-log.ts'
import { lossText } from './departures.ts'
import type { AuditFiles } from './files.ts'
import { auditList, auditVerify, type AuditRecord, type LostLog, type Verdict } from './operations.ts'
import { search, type Search } from './search.ts'

export type AuditParts = {
  readonly auditLog: AuditLog
  readonly files: AuditFiles
  readonly isEnabled: () => boolean
  readonly members: () => readonly NodeId[]
  readonly lostLogs: () => readonly LostLog[]
  readonly catchUp: () => Promise<void>
  /** Resolves when this node has loaded its checkpoints. */
  readonly ready: Promise<void>
  readonly rpc: Rpc
}

const searchLog: RpcMethod<Search, AuditRecord[]> = { name: 'audit.search' }
const verifyLog: RpcMethod<null, Verdict> = { name: 'audit.verify' }
const searchMs = 30_000
const verifyMs = 600_000

export function handleAudit(operations: OperationRegistry, parts: AuditParts): void {
  const { auditLog, files, isEnabled, members, ready, rpc } = parts
  rpc.handle(verifyLog, () => ready.then(() => auditLog.verify()))
  rpc.handle(searchLog, async (query, { signal }) => {
    await ready
    await auditLog.flush()
    return search(files, query, signal, auditLog.start)
  })
  const selected = (node: NodeId | undefined): readonly NodeId[] => {
    if (node === undefined) return members()
    if (members().includes(node)) return [node]
    throw new OperatingError('not-found', `node ${node} is not a member; see "quorate node list"`)
  }

  operations.register(auditList, async ({ node: only, limit, after, ...filter }, { signal }) => {
    const cursor = readCursor(after)
    const unreachable: string[] = []
    const lists = await Promise.all(
      selected(only).map((node) => {
        const query = { filter, limit: limit + 1, before: cursor.get(node) ?? Number.MAX_SAFE_INTEGER }
        return rpc.request(node, searchLog, query, { timeoutMs: searchMs, signal }).catch(() => {
          unreachable.push(node)
          return []
        })
      }),
    )
    const records = takeNewest(lists, limit)
    for (const { node, seq } of records) cursor.set(node, seq)
    for (const [first] of lists) if (first !== undefined) cursor.set(first.node, first.seq + 1)
    const hasMore = lists.some((list) => list.length > 0)
    const next = hasMore ? Buffer.from(JSON.stringify([...cursor])).toString('base64url') : undefined
    return { enabled: isEnabled(), records, unreachable: unreachable.sort(), next }
  })

  operations.register(auditVerify, async ({ node: only }, { signal }) => {
    const lost = (): readonly LostLog[] => parts.lostLogs().filter(({ node }) => node === (only ?? node))
    const isGone = only !== undefined && !members().includes(only) && lost().length > 0
    const nodes = await Promise.all(
      (isGone ? [] : selected(only)).map(async (node) => {
        const verdict = await rpc
          .request(node, verifyLog, null, { timeoutMs: verifyMs, signal })
          .catch((error: unknown): Verdict => ({ status: 'unreachable', records: 0, message: describeError(error) }))
        return { node, ...verdict }
      }),
    )
    // A node that has returned with its files may have said so just now.
    if (lost().some(({ node }) => members().includes(node as NodeId))) await parts.catchUp().catch(() => undefined)
    const lostLogs = lost().map((each) => ({ ...each, message: lossText(each) }))
    return { ok: nodes.every(({ status }) => status === 'ok'), nodes, lostLogs }
  })
}

/** Merges by time, but keeps each node's own order even if its clock jumped. Removes what it takes from the lists. */
function takeNewest(lists: readonly AuditRecord[][], limit: number): AuditRecord[] {
  const records: AuditRecord[] = []
  while (records.length < limit) {
    const record = lists
      .reduce((best, list) => ((list[0]?.time ?? -1) > (best[0]?.time ?? -1) ? list : best), [])
      .shift()
    if (record === undefined) break
    records.push(record)
  }
  return records
}

/** For each node, the sequence number below which the next page continues. */
function readCursor(after: string | undefined): Map<string, number> {
  if (after === undefined) return new Map()
  try {
    return new Map(
      z.array(z.tuple([z.string(), z.int()])).parse(JSON.parse(Buffer.from(after, 'base64url').toString())),
    )
  } catch {
    throw new OperatingError('bad-request', 'after: expected the "next" value of the previous page')
  }
}
