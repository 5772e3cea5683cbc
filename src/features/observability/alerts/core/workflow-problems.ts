/** The alert rules that read the records of workflows. */
import type { AlertRules } from '../../../../config/sections/alerts.ts'
import { problemsOf } from '../../../workflows/views/record/problems.ts'
import { recordsFromRuns } from '../../../workflows/state/record/endings.ts'
import type { WorkflowRecord } from '../../../workflows/state/record/record.ts'
import type { WorkflowTables } from '../../../workflows/state/records.ts'
import { alertKey, type Condition } from './tracker.ts'

/** For each rule. */
const conditionsMax = 100
/** Keeps the cost of scanning constant: 10,000 runs are read every 5 s. */
const pauseMsPerRun = 0.5

export class WorkflowProblems {
  readonly #tables: WorkflowTables
  #scan = { at: -Infinity, records: new Map<string, WorkflowRecord>() }

  constructor(tables: WorkflowTables) {
    this.#tables = tables
  }

  conditions(now: number, rules: AlertRules, open: readonly Pick<Condition, 'rule' | 'subject'>[]): Condition[] {
    const tables = this.#tables
    const all = [...tables.records.entries(), ...this.#unrecorded(now)].flatMap(([name, record]) =>
      problemsOf({ tables, name, record, now }, rules).map((problem) => ({ ...problem, subject: name })),
    )
    // Open alerts come first, so that the limit resolves none.
    const openKeys = new Set(open.map(alertKey))
    const rank = (condition: Condition): number => (openKeys.has(alertKey(condition)) ? 0 : 1)
    const counts = new Map<string, number>()
    return all
      .sort((a, b) => rank(a) - rank(b))
      .filter(({ rule }) => {
        const count = (counts.get(rule) ?? 0) + 1
        counts.set(rule, count)
        return count <= conditionsMax
      })
  }

  /** Data from below feature level 8 has no records until the leader seeds them. The retained runs stand in. */
  #unrecorded(now: number): [string, WorkflowRecord][] {
    const { workflows, records, finished } = this.#tables
    if (records.size === workflows.size) return []
    if (Math.abs(now - this.#scan.at) >= finished.size * pauseMsPerRun)
      this.#scan = { at: now, records: recordsFromRuns(this.#tables) }
    return [...this.#scan.records].filter(([name]) => workflows.has(name) && !records.has(name))
  }
}
