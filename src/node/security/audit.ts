import { join } from 'node:path'
import type { Metrics } from '../../std/metrics.ts'
import { AuditLog } from '../../features/security/audit/audit-log.ts'
import { closeDepartedChains, lostLogs } from '../../features/security/audit/departures.ts'
import { AuditFiles } from '../../features/security/audit/files.ts'
import { handleAudit, type AuditParts } from '../../features/security/audit/handlers.ts'
import { AuditRecorder } from '../../features/security/audit/recorder.ts'
import { auditState } from '../../features/security/audit/state.ts'
import { auditFailingKey } from '../../features/security/audit/warnings.ts'
import type { NodeId } from '../../model/ids.ts'
import { systemContext } from '../../model/identity/principal.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import { StdoutLines } from '../../std/os/stdout-lines.ts'
import { memberIdsOf } from '../../cluster/raft/quorum.ts'
import { auditFinding } from '../../features/observability/status/core/findings.ts'
import type { Parts } from '../parts.ts'
import { secretArgumentsOf } from './secret-arguments.ts'

/** A node's audit log, for the features that write to it or read it. */
export type Audit = Pick<AuditParts, 'auditLog' | 'files' | 'isEnabled' | 'lostLogs'> & {
  readonly recorder: AuditRecorder
}

/** Wires the audit log. It starts before the gateway, and so stops after the last call has ended. */
export function startAudit(
  parts: Parts<
    | 'consensus'
    | 'cluster'
    | 'reloader'
    | 'metrics'
    | 'operations'
    | 'access'
    | 'peers'
    | 'selfChecks'
    | 'newDisk'
    | 'isLeader'
    | 'storedCredentials'
    | 'storedSettings'
  >,
): Audit {
  const { node, access, consensus, cluster, operations, peers, reloader, metrics, stops, clock, random, log } = parts
  let settings = parts.config.audit
  const config = (): typeof settings => settings
  const isEnabled = (): boolean => settings.enabled ?? (access.isEnabled || settings.stdout)
  const files = new AuditFiles(parts.disk.files, join(parts.config.node.dataDir, 'audit'))
  const onFailing = (isFailing: boolean): void => peers.gossip.setState(auditFailingKey, String(isFailing))
  const state = cluster.module(auditState)
  const stdout = makeStdout(parts)
  const auditLog = new AuditLog({
    node,
    files,
    onFailing,
    onWritten: (text) => settings.stdout && stdout.write(text),
    isNewDisk: () => parts.newDisk.kind === 'empty',
    state,
    config,
    clock,
    random,
    log,
  })
  parts.selfChecks.add('audit', () =>
    auditLog.isFailing && settings.onFailure === 'block' && isEnabled() ? auditFinding(node) : null,
  )
  const onDenial = registerMetrics(metrics, auditLog)
  const isWatching = (): boolean => isEnabled() || access.isEnabled
  const { withoutDeclared } = secretArgumentsOf(parts)
  const recorder = new AuditRecorder({
    auditLog,
    withoutDeclared,
    operations,
    config: () => (parts.storedSettings.get('audit.arguments') ? { ...settings, arguments: true } : settings),
    isEnabled,
    isWatching,
    onDenial,
    clock,
  })

  const listed = (): NodeId[] => [node, ...cluster.state.members().map((member) => member.node)]
  const isListed = (id: string): boolean => listed().includes(id as NodeId)
  const lost = (): ReturnType<typeof lostLogs> => lostLogs(state, isListed)
  // A node that is being replaced is in the Raft configuration before it is listed again.
  const awaited = (): NodeId[] =>
    memberIdsOf(cluster.position?.configuration).filter((id) => lost().some((each) => each.node === id))
  const members = (): NodeId[] => [...new Set([...listed(), ...awaited()])].sort()
  const closing = new ReconcileLoop(async () => {
    if (parts.isLeader()) await closeDepartedChains(state, isListed)
  }, parts)
  consensus.onNews(() => closing.runNow())
  handleAudit(operations, {
    auditLog,
    files,
    isEnabled,
    members,
    lostLogs: lost,
    catchUp: () => state.barrier(1000),
    ready: consensus.regained,
    rpc: peers.rpc,
  })

  // Reports a broken folder, and records what an earlier process lost, without waiting for a request.
  void consensus.regained.then(async () => {
    if (!isEnabled() || stops.isRunning) return
    await auditLog.check()
    if (!stops.isRunning) await auditLog.flush()
  })

  // A signal or a file watch reloads without an operation.
  const recordReload = (target: string): void =>
    recorder.record(systemContext, { kind: 'change', action: 'config.apply', target, outcome: 'ok' })
  for (const section of ['auth', 'policies', 'mcpServers'])
    reloader.handle([section], () => () => recordReload(section))
  reloader.handle(['audit'], (next) => () => {
    recordReload('audit')
    settings = next.audit
  })
  stops.add('audit', () => {
    closing.stop()
    recorder.stop()
    return auditLog.stop().finally(() => stdout.stop())
  })
  return { recorder, auditLog, files, isEnabled, lostLogs: lost }
}

/** Records bypass the logger, because operators can read a node's log and only admins the audit log. */
function makeStdout({ metrics, clock, log }: Parts<'metrics'>): StdoutLines {
  const lost = metrics.eventCounter('quorate_audit_stdout_lost_total', 'Audit records that stdout did not take.', [])
  let [total, warnedAt] = [0, -Infinity]
  const onLost = (lines: number): void => {
    lost.inc({}, lines)
    total += lines
    if (clock.monotonic() - warnedAt < 60_000) return
    warnedAt = clock.monotonic()
    log.warn('audit-stdout-lines-lost', { total })
  }
  return new StdoutLines({ onLost, clock })
}

/** Returns the function that counts a denial. */
function registerMetrics(metrics: Metrics, auditLog: AuditLog): (code: string) => void {
  metrics.counter(
    'quorate_audit_records_total',
    'Audit records that were written or dropped.',
    'result',
    () => auditLog.counters,
  )
  metrics.gauge('quorate_audit_failing', '1 while the audit log cannot be written.', () => auditLog.isFailing)
  const denials = metrics.eventCounter(
    'quorate_access_denials_total',
    'Requests refused by authentication, roles or rate limits.',
    ['code'],
  )
  return (code) => denials.inc({ code })
}
