/**
 * When an HTTP API counts as down; see ../outages/reports.ts. A report lasts until the next answer: a pause in the calls
 * is no recovery.
 */
import { standingReports, type Observer, type OutageRule } from '../outages/reports.ts'

export const apiOutageRule: OutageRule = {
  gossipKey: 'apis.outages',
  failuresMin: 3,
  durationMinMs: 30_000,
  successKeptMs: 300_000,
  addsUp: false,
  // An API without a call for this long is out of use. A daily schedule stays within it.
  lapseMs: 26 * 3_600_000,
}

/** `failedAt` is up to 10 s before the latest failure. */
export type ApiOutage = { readonly reason: string; readonly failedAt: number }

/** The latest failure of the API with this subject, if it counts as down. */
export function apiOutage(observer: Observer, subject: string, now: number): ApiOutage | undefined {
  const [latest] = standingReports(apiOutageRule, observer, now)
    .filter((report) => report.subject === subject)
    .toSorted((a, b) => b.expiresAt - a.expiresAt)
  return latest && { reason: latest.reason, failedAt: latest.expiresAt - apiOutageRule.lapseMs }
}

export function describeOutage({ reason }: ApiOutage): string {
  return `its latest calls have all failed: ${reason}; call it to see whether it has recovered`
}
