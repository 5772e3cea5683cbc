/** Summarizes a run as text (timeline, table and verdicts) and as JSON. Pure functions of the run and its checks. */
import { starvationLines } from '../lib/starvation.ts'
import { tableLines } from '../lib/table.ts'
import { deedsOf, isMismatch, type Deed } from './deeds.ts'
import {
  availabilityOf,
  gapsOf,
  leaderCount,
  ofKind,
  okTimes,
  operationKinds,
  recoveryMs,
  windowOf,
  type Window,
} from './measures.ts'
import {
  conditionPeriods,
  endedWithin,
  endUsOf,
  faultPeriods,
  hasFaults,
  leaderPeriods,
  nodeIds,
  requestsTo,
  resultsByNode,
  shownKinds,
  tallyOf,
} from './node-results.ts'
import type { Availability, Operation, Run, Summarize, Summary, Tally, TimelineEntry } from './types.ts'

/** The shortest gap between acknowledged writes that the timeline shows. */
const toldGapUs = 500_000
/** How many failure reasons are shown, most frequent first. */
const reasonsShown = 8

const names: Readonly<Record<Operation['kind'], string>> = {
  'kv-put': 'writes',
  'kv-get': 'reads',
  'kv-stale-get': 'stale reads',
  call: 'calls',
}

export const summarize: Summarize = (run, checks) => {
  const deeds = deedsOf(run.history)
  const window = windowOf(run)
  const available = (kind: Operation['kind']): Availability => availabilityOf(ofKind(deeds, kind), window)
  return {
    scenario: run.scenario,
    seed: run.seed,
    isOk: checks.every(({ isOk }) => isOk),
    checks,
    byKind: {
      'kv-put': available('kv-put'),
      'kv-get': available('kv-get'),
      'kv-stale-get': available('kv-stale-get'),
      call: available('call'),
    },
    recoveryMs: recoveryMs({ ...run, members: run.finals.map(({ id }) => id) }),
    convergenceMs: run.convergence.isReached ? run.convergence.tookMs : null,
    leaders: leaderCount(run.timeline),
    durationMs: (run.timeline.at(-1)?.atUs ?? 0) / 1000,
    byNode: resultsByNode(run),
    machine: run.machine,
  }
}

export function printSummary(run: Run, summary: Summary): string {
  const deeds = deedsOf(run.history)
  const weakened = run.weaken === null ? '' : `, weakened: ${run.weaken}`
  const recovery = hasFaults(run.timeline)
    ? `recovered ${after(summary.recoveryMs)}; converged ${after(summary.convergenceMs)}`
    : 'no faults'
  return [
    `${run.scenario}: ${run.about.trim()} (seed ${run.seed}${weakened})`,
    '',
    ...timelineLines(run, deeds),
    '',
    'Operations in the whole run, each counted once however often it was retried:',
    ...clientLines(summary),
    ...reasonLines(deeds),
    'Conflicts are conditional writes that rightly lost to a newer write.',
    'Time served is the share of quarter seconds with a success on any node.',
    '',
    ...checkLines(summary),
    '',
    ...nodeLines(run),
    '',
    `${recovery}; ${summary.leaders} ${summary.leaders === 1 ? 'leader' : 'leaders'}`,
    ...starvationLines(run.machine),
    `${run.scenario} ${summary.isOk ? 'passed' : 'FAILED'} in ${seconds(summary.durationMs * 1000)}`,
  ].join('\n')
}

function timelineLines(run: Run, deeds: readonly Deed[]): string[] {
  const gaps = gapsOf(okTimes(ofKind(deeds, 'kv-put')), windowOf(run))
  const told = gaps.flatMap(({ fromUs, toUs }) =>
    toUs - fromUs < toldGapUs
      ? []
      : [{ atUs: fromUs, line: timed(fromUs, `  no write is acknowledged for ${seconds(toUs - fromUs)}`) }],
  )
  const lineOf = eventPrinter()
  const events = run.timeline.map((entry) => ({ atUs: entry.atUs, line: lineOf(entry) }))
  return [...events, ...told].toSorted((a, b) => a.atUs - b.atUs).flatMap(({ line }) => line ?? [])
}

/**
 * Returns a function that gives each entry's line, or null for one that is not shown. An event seen by several nodes is
 * shown once, at its first sighting. A member's event repeats only after a different one.
 */
export function eventPrinter(): (entry: TimelineEntry) => string | null {
  const seen = new Set<string>()
  const lastOfMember = new Map<string, string>()
  return (entry) => {
    if (entry.kind === 'faults') return null
    const text = textOf(entry)
    if (entry.kind === 'member') {
      if (lastOfMember.get(entry.node) === entry.event) return null
      lastOfMember.set(entry.node, entry.event)
    } else if (entry.kind === 'leader' || entry.kind === 'configuration') {
      if (seen.has(text) || (entry.kind === 'leader' && entry.leader === null)) return null
      seen.add(text)
    }
    return timed(entry.atUs, text)
  }
}

function timed(atUs: number, text: string): string {
  return `${seconds(atUs).padStart(9)}  ${text}`
}

function textOf(entry: Exclude<TimelineEntry, { kind: 'faults' }>): string {
  switch (entry.kind) {
    case 'phase':
      return `-- ${entry.phase.replaceAll('-', ' ')}`
    case 'step':
      return entry.resolved === entry.text ? `> ${entry.text}` : `> ${entry.text} (${entry.resolved})`
    case 'step-failed':
      return `! ${entry.problem}`
    case 'leader':
      return `  ${entry.leader ?? 'nobody'} leads in term ${entry.term}`
    case 'configuration': {
      const learners = entry.learners.length === 0 ? '' : `, learners ${entry.learners.join(', ')}`
      return `  voters ${entry.voters.join(', ')}${learners}`
    }
    case 'member':
      return `  ${entry.node} is ${entry.event} for ${entry.seenBy}`
    case 'process': {
      const how = entry.how === null ? '' : ` (${entry.how})`
      return `  process of ${entry.node} ${entry.what}${how}${entry.isExpected ? '' : ', and no step had asked for it'}`
    }
  }
}

/** A table for each period of faults, because a sum would show a node as both cut off and serving. */
function nodeLines(run: Run): string[] {
  const table = (window: Window, when: string): string[] => [
    `Requests served / refused / unknown ${when}:`,
    ...tableLines(
      ['node', ...shownKinds.map(({ title }) => title), ''],
      nodeIds(run).map((id) => nodeRow(run, id, window)),
    ),
  ]
  const faults = faultPeriods(run)
  const tables = faults.flatMap((fault) => {
    const from = faults.length > 1 ? `, from ${seconds(fault.fromUs)}` : ''
    return table(fault, `during ${seconds(fault.toUs - fault.fromUs)} of faults${from}`)
  })
  return [
    ...(faults.length > 0 ? tables : table({ fromUs: 0, toUs: endUsOf(run) }, 'in the whole run')),
    'A refused request had no effect. An unknown one got no definite answer, and may have had effect.',
  ]
}

function nodeRow(run: Run, id: string, window: Window): string[] {
  const requests = endedWithin(requestsTo(run, id), [window])
  const tallies = shownKinds.map(({ kind }) => tallyText(tallyOf(requests.filter((request) => request.kind === kind))))
  const overlapUs = ({ fromUs, toUs }: Window): number => Math.min(toUs, window.toUs) - Math.max(fromUs, window.fromUs)
  const conditions = conditionPeriods(run, id).map((period) => {
    const heldThroughout = overlapUs(period) === window.toUs - window.fromUs
    return heldThroughout ? period : { ...period, label: `${period.label} for ${seconds(overlapUs(period))}` }
  })
  const labels = [...leaderPeriods(run, id), ...conditions]
    .filter((period) => overlapUs(period) > 0)
    .toSorted((a, b) => a.fromUs - b.fromUs)
    .map(({ label }) => label)
  return [id, ...tallies, labels.join('; ')]
}

export function tallyText({ served, refused, unknown }: Tally): string {
  return `${String(served).padStart(3)} / ${String(refused).padStart(2)} / ${String(unknown).padEnd(3)}`
}

function clientLines({ byKind }: Summary): string[] {
  const head = ['clients', 'ok', 'refused', 'unknown', 'conflicts', 'time served %', 'longest gap ms']
  const rows = operationKinds.map((kind) => {
    const { ok, refused, unknown, mismatched, availability, longestGapMs } = byKind[kind]
    const counts = [ok, refused, unknown, mismatched].map(String)
    return [names[kind], ...counts, (availability * 100).toFixed(1), longestGapMs.toFixed(0)]
  })
  return tableLines(head, rows)
}

function reasonLines(deeds: readonly Deed[]): string[] {
  const counts = new Map<string, number>()
  for (const deed of deeds) {
    if (deed.outcome === 'ok' || isMismatch(deed)) continue
    const reason = `${names[deed.kind]} ${deed.outcome}: ${deed.why}`
    counts.set(reason, (counts.get(reason) ?? 0) + 1)
  }
  const sorted = [...counts].toSorted(([, a], [, b]) => b - a)
  return sorted.slice(0, reasonsShown).map(([reason, count]) => `  ${count} ${reason}`)
}

export function checkLines({ checks }: Pick<Summary, 'checks'>): string[] {
  const width = Math.max(...checks.map(({ check }) => check.length))
  return checks.map(({ check, isOk, detail }) => {
    const indented = detail.replaceAll('\n', `\n${' '.repeat(width + 10)}`)
    return `${isOk ? 'ok    ' : 'FAILED'}  ${check.padEnd(width)}  ${indented}`
  })
}

function after(ms: number | null): string {
  return ms === null ? 'never' : `${seconds(ms * 1000)} after healing`
}

function seconds(us: number): string {
  return `${(us / 1_000_000).toFixed(2)} s`
}
