/**
 * Tells from its calls whether something keeps failing. A node sends no request of its own, because it cannot know which
 * one is harmless.
 *
 * All replicas of a server may depend on the same service, and perhaps only one gets calls. So a node that sees only
 * failures gossips a _report_, and any node that has had a success since then gossips that, which disproves the report.
 * `reporter.ts` writes these entries, and this file reads them. They inform the status and alerts, and never routing.
 */
import type { NodeId } from '../../../model/ids.ts'
import type { GossipSource } from '../../cluster/drain/draining-members.ts'

export type OutageRule = {
  /** The value of this key is a JSON list of entries, of which the oldest are left out beyond the limit of a value. */
  readonly gossipKey: string
  /** An outage has this many failures in a row, over this long. */
  readonly failuresMin: number
  readonly durationMinMs: number
  /** A success on another node prevents a report for at least this long. */
  readonly successKeptMs: number
  /**
   * Whether the failures on all nodes add up. A node then reports even a single failure, and the readers apply the rule.
   * Otherwise it reports only a whole outage.
   */
  readonly addsUp: boolean
  /** A report ends this long after the latest failure. */
  readonly lapseMs: number
}

/** Times are wall times. */
export type Report = {
  readonly kind: 'report'
  readonly subject: string
  /** A success on any node after this time disproves the report. */
  readonly since: number
  readonly expiresAt: number
  readonly reason: string
  /** Only if the rule adds up: when the node began to report, and how many failures it has seen, up to `failuresMin`. */
  readonly share?: { readonly reportedAt: number; readonly failures: number } | undefined
}
export type Success = { readonly kind: 'success'; readonly subject: string; readonly at: number }
export type Entry = Report | Success

export type OutageGossip = Pick<GossipSource, 'published'> & { members(): readonly { node: NodeId; status: string }[] }

/** A node's view of the cluster. */
export type Observer = { readonly gossip: OutageGossip; readonly self: NodeId }

/**
 * The name under which a server is reported. It includes the revision of its definition, so that old reports do not
 * apply after a change, which may have corrected a URL or a password.
 */
export const outageSubject = (server: string, revision = 0): string => `${server}@${revision}`

/** The reports that have neither expired nor been disproved. */
export function standingReports(rule: OutageRule, observer: Observer, now: number): Report[] {
  const entries = gossipedEntries(rule, observer)
  return unexpiredReports(entries, now).filter((report) => !entries.some((entry) => disproves(entry, report)))
}

export function disproves(entry: Entry, report: Report): boolean {
  return entry.kind === 'success' && entry.subject === report.subject && entry.at > report.since
}

export function unexpiredReports(entries: readonly Entry[], now: number): Report[] {
  return entries.filter((entry): entry is Report => entry.kind === 'report' && entry.expiresAt > now)
}

/** The entries of this node, and of all others that may be up. */
export function gossipedEntries({ gossipKey }: OutageRule, { gossip, self }: Observer): Entry[] {
  const others = gossip.members().filter(({ status }) => status === 'alive' || status === 'suspect')
  return [...new Set([self, ...others.map(({ node }) => node)])].flatMap((node) => {
    const text = gossip.published(node).state.get(gossipKey)
    return text === undefined ? [] : (JSON.parse(text) as Tuple[]).map(fromTuple)
  })
}

export function encodeEntries(entries: readonly Entry[]): string {
  return JSON.stringify(entries.map(toTuple))
}

/** Earlier releases read the reports on APIs, and accept only those with four elements. */
type Tuple =
  | readonly [subject: string, at: number]
  | readonly [subject: string, since: number, expiresAt: number, reason: string]
  | readonly [subject: string, since: number, expiresAt: number, reason: string, reportedAt: number, failures: number]

function toTuple(entry: Entry): Tuple {
  if (entry.kind === 'success') return [entry.subject, entry.at]
  const { subject, since, expiresAt, reason, share } = entry
  const common = [subject, since, expiresAt, reason] as const
  return share === undefined ? common : [...common, share.reportedAt, share.failures]
}

function fromTuple(tuple: Tuple): Entry {
  if (tuple.length === 2) return { kind: 'success', subject: tuple[0], at: tuple[1] }
  const [subject, since, expiresAt, reason] = tuple
  const share = tuple.length === 6 ? { reportedAt: tuple[4], failures: tuple[5] } : undefined
  return { kind: 'report', subject, since, expiresAt, reason, share }
}
