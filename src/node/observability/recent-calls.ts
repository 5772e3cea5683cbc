/** Wires the record of recent calls and the reading of a node's log. */
import { join } from 'node:path'
import { ClientNames } from '../../features/observability/calls/client-names.ts'
import { CallStore } from '../../features/observability/calls/stored/call-store.ts'
import type { CallSearch } from '../../features/observability/calls/stored/search.ts'
import { handleCalls } from '../../features/observability/calls/handlers.ts'
import { UnroutedCalls } from '../../features/observability/calls/unrouted-calls.ts'
import { PayloadCapture } from '../../features/observability/calls/payloads.ts'
import { attemptsIn, RecentCalls, type CallRecord } from '../../features/observability/calls/recent-calls.ts'
import { handleNodeLogs } from '../../features/observability/logs/handlers.ts'
import { isConcealedDenial } from '../../features/security/access/enforcement.ts'
import type { CallEnd, Receive } from '../../mcp/calls/stages.ts'
import { builtinServerName } from '../../model/server/builtin-server.ts'
import type { NodeId } from '../../model/ids.ts'
import { isGuardCall, type RequestContext } from '../../model/identity/principal.ts'
import type { Permission } from '../../operations/operation.ts'
import { memberIds } from './history.ts'
import type { Parts } from '../parts.ts'
import type { Audit } from '../security/audit.ts'
import { withoutQuotes } from '../../features/observability/calls/stored/quotes.ts'
import { isWork } from '../../mcp/routing/demand.ts'
import type { Stage } from '../../std/stage.ts'
import { secretArgumentsOf } from '../security/secret-arguments.ts'
import { callShow } from '../../features/observability/calls/operations.ts'
import { routeText } from '../../model/call-route.ts'

export type CallRecords = {
  /** Records a call of the pipeline, in the list of calls and in the audit log. */
  readonly callEnded: (end: CallEnd) => void
  readonly noteBeginning: Stage<Receive>
  readonly noteClient: ClientNames['note']
  readonly unrouted: UnroutedCalls
}

/** Must start before the gateway: parts stop in reverse order, so it can then record the last call. */
export function startRecentCalls(
  parts: Parts<
    | 'access'
    | 'storedCredentials'
    | 'cluster'
    | 'consensus'
    | 'nextCallId'
    | 'operations'
    | 'peers'
    | 'reloader'
    | 'servers'
    | 'sessions'
  >,
  audit: Audit,
): CallRecords {
  const { node, generation, config, access, operations, peers, reloader, servers, clock, log } = parts
  const { hasRunSecrets, hasWriteOnlyArgument, writeOnlyValues } = secretArgumentsOf(parts)
  const whyWithheld = (end: CallEnd): string | null => {
    const { call } = end
    // They carry keys, server definitions and other data that `operate` does not give access to.
    if (call.server === builtinServerName) return 'a built-in tool'
    // A guard receives other calls' arguments and results before they are redacted.
    if (isGuardCall(call.context)) return "a policy's check"
    if (hasRunSecrets(call) || call.startsRun) return 'the run may have secret inputs'
    return hasWriteOnlyArgument(end) ? 'the tool has a writeOnly argument' : null
  }
  const payloads = new PayloadCapture({
    rpc: peers.rpc,
    secretsOf: (server, principal) =>
      servers.upstreams.masksOf(server, principal)?.flatMap((mask) => mask.inMessages?.() ?? []) ?? null,
    whyWithheld,
  })
  const { auditLog } = audit
  const hasEarlier = parts.consensus.hadState
  const folder = join(config.node.dataDir, 'calls')
  const store = new CallStore(config.calls, {
    files: parts.disk.files,
    folder,
    hasEarlier,
    clock,
    random: parts.random,
    log,
  })
  parts.stops.add('call-store', () => {
    // The records that a failing audit log still holds end with this process.
    if (auditLog.isFailing)
      for (const { time, call, outcome } of auditLog.queued)
        if (call !== undefined && outcome === 'ok') store.noteSuccess(time, 'audit-failed')
    return store.stop()
  })
  const recent = new RecentCalls(config.calls, {
    hasEarlier,
    hasWriteOnlyArgument,
    writeOnlyValues,
    onFailure: (record, end) => {
      if (store.keepMs > 0) store.addFailure(withoutQuotes(record, end))
    },
    hasRunSecrets,
    capture: (end, keep) => payloads.capture(end, keep),
    clock,
  })
  reloader.handle(['calls'], (next) => () => {
    recent.configure(next.calls)
    store.configure(next.calls)
  })

  const common = {
    generation,
    rpc: peers.rpc,
    members: () => memberIds(parts),
    allows: (context: RequestContext, permission: Permission) => access.allows(context, permission),
  }
  const reachable = (other: NodeId): boolean => other === node || peers.reachable(other)
  let searcher: CallSearch | undefined
  handleCalls(operations, {
    ...common,
    node,
    recent,
    reachable,
    clock,
    async search(query, signal) {
      const loaded = await import('../../features/observability/calls/stored/search.ts')
      searcher ??= new loaded.CallSearch({
        node,
        generation,
        recent,
        store,
        auditLog,
        auditFiles: audit.files,
        clock,
        log,
      })
      return searcher.share(query, signal)
    },
    departures: () =>
      audit
        .lostLogs()
        .flatMap(({ node: gone, removedAt }) =>
          removedAt !== null && removedAt > store.expiredUntil ? [{ node: gone, removedAt }] : [],
        ),
  })
  handleNodeLogs(operations, { ...common, lines: log.recent })
  const clients = new ClientNames((session) => parts.sessions.find(session)?.clientInfo)
  return {
    callEnded(end) {
      const record = recordCall(end, recent, audit, store)
      const { onRoute, call } = end
      if (onRoute === undefined || record === undefined || call.context === undefined) return
      if (!access.isEnabled || access.mayInvoke(call.context, callShow))
        onRoute(attemptsIn(record).map((attempt) => routeText(node, attempt)))
    },
    noteBeginning: (next) => (call, caller, delivery) => {
      if (isWork(call.method)) store.activity.callBegan()
      return next(call, caller, delivery)
    },
    noteClient: clients.note,
    unrouted: new UnroutedCalls({ recent, clients, nextCallId: parts.nextCallId, isConcealed: isConcealedDenial }),
  }
}

function recordCall(end: CallEnd, recent: RecentCalls, audit: Audit, store: CallStore): CallRecord | undefined {
  if (isWork(end.call.method)) store.activity.callEnded()
  const { counters } = audit.auditLog
  const { dropped } = counters
  let record: CallRecord | undefined
  try {
    record = recent.callEnded(end)
  } finally {
    audit.recorder.callEnded(end, record, record?.outcome === 'ok' ? (record.code ?? undefined) : undefined)
  }
  if (record?.outcome !== 'ok') return record
  if (audit.isEnabled()) store.noteSuccess(record.time, counters.dropped > dropped ? 'audit-failed' : null)
  else store.noteSuccess(record.time, 'audit-off')
  return record
}
