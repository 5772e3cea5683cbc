/** Searches one node's memory, failure files and audit log for calls, and works out what the answer lacks. */
import type { NodeId } from '../../../../model/ids.ts'
import type { Clock } from '../../../../std/clock.ts'
import type { Log } from '../../../../std/log/log.ts'
import { TimeSlice } from '../../../../std/time-slice.ts'
import { matchesWildcard } from '../../../../std/text/wildcard.ts'
import type { AuditLog } from '../../../security/audit/audit-log.ts'
import type { AuditFiles } from '../../../security/audit/files.ts'
import type { AuditEvent } from '../../../security/audit/operations.ts'
import { TimeScan } from '../../../security/audit/time-scan.ts'
import { cancelledCountMax, overlaps, type Gap } from '../gaps.ts'
import type { RecentCalls } from '../recent-calls.ts'
import { Selection } from '../selection.ts'
import { selectRecent, shareOf, type Share, type ShareQuery } from '../share.ts'
import { callOf, prefilterText } from './audit-calls.ts'
import type { CallStore } from './call-store.ts'
import type { Loss } from './coverage.ts'
import type { FailureFile } from './failure-files.ts'

export type SearchParts = {
  readonly node: NodeId
  readonly generation: number
  readonly recent: RecentCalls
  readonly store: CallStore
  readonly auditLog: Pick<AuditLog, 'start' | 'queued'>
  readonly auditFiles: AuditFiles
  readonly clock: Clock
  readonly log: Log
}

const searchMs = 6000
const gapsMax = 100

export class CallSearch {
  readonly #parts: SearchParts
  readonly #audit: TimeScan
  /** The latest search of each reader. A reader's searches take turns, so that nobody can occupy the disk. */
  readonly #turns = new Map<string | null, Promise<unknown>>()

  constructor(parts: SearchParts) {
    this.#parts = parts
    this.#audit = new TimeScan(parts.auditFiles)
  }

  async share(query: ShareQuery, signal: AbortSignal): Promise<Share> {
    const { clock } = this.#parts
    const { principal } = query.reader
    const deadline = clock.monotonic() + searchMs
    const search = (): Promise<Share> => this.#share(query, () => signal.aborted || clock.monotonic() > deadline)
    const turn = this.#turns.get(principal)?.then(search, search) ?? search()
    this.#turns.set(principal, turn)
    try {
      return await turn
    } finally {
      if (this.#turns.get(principal) === turn) this.#turns.delete(principal)
    }
  }

  async #share(query: ShareQuery, isLate: () => boolean): Promise<Share> {
    const { selection, gaps } = await this.#search(query, isLate)
    const share = { ...shareOf(this.#parts, selection), gaps }
    if (query.outcome !== 'failed' || query.id !== undefined) return share
    const counting = { ...query, outcome: 'cancelled', after: undefined, limit: cancelledCountMax } as const
    return { ...share, cancelled: (await this.#search(counting, isLate)).selection.newest().length }
  }

  async #search(query: ShareQuery, isLate: () => boolean): Promise<{ selection: Selection; gaps: Gap[] }> {
    const { node, recent, store, clock, log } = this.#parts
    const { keepMs, expiredUntil } = store
    const isExpired = keepMs > 0 && (query.from ?? query.to ?? Infinity) < expiredUntil
    const keptFrom = keepMs === 0 ? 0 : clock.now() - keepMs
    const from = isExpired ? keptFrom : (query.from ?? keptFrom)
    const selection = selectRecent(recent, new Selection(node, { ...query, from }))
    if (!recent.isEnabled || selection.newest().some(([, { id }]) => id === query.id)) return { selection, gaps: [] }

    // Memory has every call after these times, so a gap ends there. Read them now, before more records are evicted.
    const forgotten = new Map(selection.outcomes.map((outcome) => [outcome, recent.forgottenUntil(outcome)]))
    const forgottenUntil = Math.max(...forgotten.values())
    const gaps: Gap[] = []
    const report: Report = ({ reason, outcome, ...period }) => {
      const to = Math.min(period.to ?? Infinity, outcome ? (forgotten.get(outcome) ?? -1) : forgottenUntil)
      const gap = { reason, from: period.from, to }
      if (overlaps(gap, from, query.to)) gaps.push(gap)
    }
    try {
      if (keepMs === 0) report({ reason: 'not-stored' })
      else if (forgottenUntil >= selection.from) await this.#searchDisk(selection, report, isLate)
      const coverage = isExpired ? (await store.open()).coverage : undefined
      if (coverage && (coverage.hasEarlier || coverage.since < keptFrom)) gaps.push({ reason: 'expired', to: keptFrom })
    } catch (error) {
      log.warn('call-store-failed', { error })
      report({ reason: 'storage-failed' })
    }
    return { selection, gaps: gaps.length > gapsMax ? oneForEachReason(gaps) : gaps }
  }

  async #searchDisk(selection: Selection, report: Report, isLate: () => boolean): Promise<void> {
    const { store, auditLog, clock } = this.#parts
    const { reader, principal } = selection.query
    const slice = new TimeSlice(clock)
    for (const record of store.queued().toReversed()) {
      selection.offerStored(record)
      await slice.yieldIfDue()
    }
    const { coverage } = await store.open()
    await this.#searchFailures(selection, report, isLate)
    const unstoredUntil = coverage.hasEarlier ? coverage.since : -1
    await this.#searchAudit(selection, unstoredUntil, report, isLate)

    // Last, to include what was deleted during the search.
    report({ reason: 'not-stored', to: unstoredUntil })
    for (const loss of coverage.losses) if (concerns(loss, selection)) report(loss)
    report({ reason: 'audit-rotated', outcome: 'ok', to: (await this.#audit.rotatedUntil(auditLog.start)) ?? -1 })
    // This does not depend on what others have called, which it would reveal.
    if (!reader.isAdmin && reader.others !== 'nothing' && principal !== reader.principal)
      report({ reason: 'others-need-admin', from: coverage.hasEarlier ? undefined : coverage.since })
  }

  async #searchFailures(selection: Selection, report: Report, isLate: () => boolean): Promise<void> {
    const { failures } = await this.#parts.store.open()
    const files = failures.list().filter((file) => concerns(file, selection) && file.from <= selection.to)
    const prefilter = prefilterText(selection.query)
    for (const file of files.sort((left, right) => right.to - left.to)) {
      if (file.to < selection.from) continue
      if (isLate()) return report({ reason: 'timed-out', to: file.to })
      try {
        for (const record of (await failures.read(file, prefilter)).toReversed()) selection.offerStored(record)
      } catch (error) {
        this.#parts.log.warn('call-store-failed', { error })
        report({ ...file, reason: 'storage-failed' })
      }
    }
  }

  /**
   * Reads successful calls from the audit log. It also takes failures, without their error texts, but only from the
   * time in which the node did not store them itself.
   */
  async #searchAudit(
    selection: Selection,
    unstoredUntil: number,
    report: Report,
    isLate: () => boolean,
  ): Promise<void> {
    const { node, auditLog, clock } = this.#parts
    const { query, outcomes } = selection
    const to = outcomes.includes('ok') ? selection.to : Math.min(selection.to, unstoredUntil)
    const isFound = (): boolean => query.id !== undefined && selection.newest()[0]?.[1].id === query.id
    if (to < selection.from || isFound()) return
    const offer = (event: AuditEvent): void => {
      const call = callOf(event, node)
      if (call !== null && (call.outcome === 'ok' || call.time <= unstoredUntil)) selection.offerStored(call)
    }
    const slice = new TimeSlice(clock)
    for (const event of auditLog.queued.toReversed()) {
      offer(event)
      await slice.yieldIfDue()
    }
    const scan = {
      from: () => selection.from,
      to,
      prefilter: prefilterText(query),
      skipsSuccesses: !outcomes.includes('ok'),
    }
    for await (const { records, reached } of this.#audit.scan(auditLog.start, scan)) {
      for (const record of records) offer(record)
      if (isFound()) return
      if (isLate()) return report({ reason: 'timed-out', to: reached })
    }
  }
}

/** Reports a gap in the stored calls of one outcome, or of all. */
type Report = (gap: Gap & { readonly outcome?: Loss['outcome'] }) => void

/** Whether the reader asks for such calls, and may see them. */
function concerns({ owner, principal, outcome }: Loss | FailureFile, { query, outcomes }: Selection): boolean {
  const { reader, principal: pattern = '*' } = query
  if (outcome !== undefined && !outcomes.includes(outcome)) return false
  if (owner === undefined) return true
  return (reader.isAdmin === true || owner === reader.owner) && (!principal || matchesWildcard(pattern, principal))
}

function oneForEachReason(gaps: readonly Gap[]): Gap[] {
  const spans = new Map<Gap['reason'], Required<Gap>>()
  for (const { reason, from = 0, to = 0 } of gaps) {
    const span = spans.get(reason)
    spans.set(reason, { reason, from: Math.min(from, span?.from ?? from), to: Math.max(to, span?.to ?? to) })
  }
  return [...spans.values()]
}
