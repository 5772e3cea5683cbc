/** Gossips this node's reports and successes for one rule. `reports.ts` explains them. */
import { stateValueBytesMax } from '../../../cluster/gossip/limits.ts'
import {
  disproves,
  encodeEntries,
  gossipedEntries,
  unexpiredReports,
  type Entry,
  type Observer,
  type OutageRule,
  type Report,
} from './reports.ts'
import { Streak } from './streak.ts'

/** A report is renewed at most this often. */
const refreshMs = 10_000
const reasonLengthMax = 60

type ReporterPorts = Observer & {
  readonly gossip: { setState(key: string, value: string): unknown }
  readonly now: () => number
}

export class OutageReporter {
  readonly #rule: OutageRule
  readonly #ports: ReporterPorts
  readonly #streaks = new Map<string, Streak>()
  readonly #succeededAt = new Map<string, number>()
  /** The reports of all nodes that nobody has disproved, by subject. */
  #standing: ReadonlyMap<string, readonly Report[]> = new Map()
  /** Newest first. */
  #own: readonly Entry[] = []

  constructor(rule: OutageRule, ports: ReporterPorts) {
    this.#rule = rule
    this.#ports = ports
  }

  succeeded(subject: string): void {
    const now = this.#now()
    this.#streaks.delete(subject)
    if (!this.#succeededAt.has(subject)) this.#forgetOld(now)
    this.#succeededAt.set(subject, now)
    this.#dispute(subject)
  }

  /** All members get the reason, so it must hold nobody's data. */
  failed(subject: string, reason = ''): void {
    const { lapseMs, addsUp } = this.#rule
    const now = this.#now()
    const streak = this.#streakOf(subject, now)
    streak.add(now)
    // A busy server that fails only some calls must cause no gossip.
    const isWorthReporting = addsUp ? now - (this.#succeededAt.get(subject) ?? -Infinity) >= refreshMs : streak.isOutage
    if (!isWorthReporting) return
    const earlier = unexpiredReports(this.#own, now).find((report) => report.subject === subject)
    const report: Report = {
      kind: 'report',
      subject,
      since: streak.since,
      expiresAt: now + lapseMs,
      reason: reason.slice(0, reasonLengthMax),
      share: addsUp ? { reportedAt: earlier?.share?.reportedAt ?? now, failures: streak.failures } : undefined,
    }
    const isFresh = earlier !== undefined && report.expiresAt - earlier.expiresAt < refreshMs
    const isKnown = isFresh && earlier.share?.failures === report.share?.failures
    if (isKnown || this.#own.some((entry) => disproves(entry, report))) return
    this.#publish(report)
    this.review()
  }

  /** Call it when a node's entries have changed. */
  review(): void {
    const now = this.#now()
    const entries = gossipedEntries(this.#rule, this.#ports)
    // A report would count again if the node that has disproved it stopped.
    for (const report of unexpiredReports(this.#own, now)) {
      const success = entries.find((entry) => disproves(entry, report))
      if (success !== undefined) this.#publish(success)
    }
    const standing = new Map<string, Report[]>()
    for (const report of unexpiredReports(entries, now))
      if (!entries.some((entry) => disproves(entry, report)))
        standing.set(report.subject, [...(standing.get(report.subject) ?? []), report])
    this.#standing = standing
    for (const subject of standing.keys()) this.#dispute(subject)
  }

  /** Publishes this node's latest success, if it is the first to disprove a report. */
  #dispute(subject: string): void {
    const reports = this.#standing.get(subject)
    if (reports === undefined) return
    const success: Entry = { kind: 'success', subject, at: this.#succeededAt.get(subject) ?? 0 }
    const isNews = (report: Report): boolean =>
      disproves(success, report) && !this.#own.some((entry) => disproves(entry, report))
    if (reports.some(isNews)) this.#publish(success)
  }

  #streakOf(subject: string, now: number): Streak {
    const current = this.#streaks.get(subject)
    if (current !== undefined && now - current.lastAt <= this.#rule.lapseMs) return current
    this.#forgetOld(now)
    const streak = new Streak(this.#rule)
    this.#streaks.set(subject, streak)
    return streak
  }

  #forgetOld(now: number): void {
    const { lapseMs } = this.#rule
    for (const [subject, { lastAt }] of this.#streaks) if (now - lastAt > lapseMs) this.#streaks.delete(subject)
    for (const [subject, at] of this.#succeededAt) if (now - at > lapseMs) this.#succeededAt.delete(subject)
  }

  #publish(entry: Entry): void {
    const isReplaced = (old: Entry): boolean =>
      old.subject === entry.subject && (old.kind === entry.kind || (old.kind === 'report' && disproves(entry, old)))
    const others = this.#own.filter((old) => !isReplaced(old))
    while (Buffer.byteLength(encodeEntries([entry, ...others])) > stateValueBytesMax) {
      const oldestMinor = others.findLastIndex((old) => !this.#isOutage(old))
      if (oldestMinor === -1) others.pop()
      else others.splice(oldestMinor, 1)
    }
    this.#own = [entry, ...others]
    this.#ports.gossip.setState(this.#rule.gossipKey, encodeEntries(this.#own))
  }

  #isOutage(entry: Entry): boolean {
    const { failuresMin } = this.#rule
    if (entry.kind === 'success' || entry.expiresAt <= this.#now()) return false
    return (entry.share?.failures ?? failuresMin) >= failuresMin
  }

  #now(): number {
    return Math.round(this.#ports.now())
  }
}
