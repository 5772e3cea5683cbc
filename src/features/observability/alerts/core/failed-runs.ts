/** The `run_failed` alert rule. */
import type { AlertRules } from '../../../../config/sections/alerts.ts'
import type { Run, WorkflowTables } from '../../../workflows/state/records.ts'
import { retentionClasses } from '../../../workflows/state/runs.ts'
import type { Condition } from './tracker.ts'

type Rule = Pick<AlertRules['run_failed'], 'enabled' | 'windowMs' | 'failuresMin'>
type Streak = { readonly id: string; readonly run: Run; failures: number }

/** One condition for each workflow whose latest runs failed. A cancelled run does not count either way. */
export class FailedRuns {
  readonly #tables: WorkflowTables
  #last = { at: 0, pauseMs: 0, conditions: [] as Condition[] }

  constructor(tables: WorkflowTables) {
    this.#tables = tables
  }

  conditions(now: number, { enabled, windowMs, failuresMin }: Rule): Condition[] {
    if (!enabled) return []
    if (Math.abs(now - this.#last.at) < this.#last.pauseMs) return this.#last.conditions
    const { streaks, scanned } = this.#scan(now - windowMs)
    const conditions = [...streaks]
      .filter(([workflow, { failures }]) => failures >= failuresMin && this.#tables.workflows.has(workflow))
      .slice(0, conditionsMax)
      .map(([workflow, streak]) => conditionOf(workflow, streak))
    this.#last = { at: now, pauseMs: scanned * pauseMsPerRun, conditions }
    return conditions
  }

  /** Reads the finished top-level runs, newest first. */
  #scan(since: number): { streaks: Map<string, Streak>; scanned: number } {
    const { finished, runs, specs } = this.#tables
    const prefix = retentionClasses.normal
    const ids = finished.values({ prefix, after: `${prefix}${String(Math.max(0, since)).padStart(15, '0')}` })
    const streaks = new Map<string, Streak>()
    const recovered = new Set<string>()
    for (const id of ids.toReversed()) {
      const [run, workflow] = [runs.get(id), specs.get(id)?.workflow]
      if (run === undefined || workflow === undefined || recovered.has(workflow)) continue
      const { status, stop } = run.progress
      if (status === 'succeeded') recovered.add(workflow)
      else if (status === 'failed' || (status === 'compensated' && stop !== 'cancelled')) {
        const streak = streaks.get(workflow) ?? { id, run, failures: 0 }
        streak.failures += 1
        streaks.set(workflow, streak)
      }
    }
    return { streaks, scanned: ids.length }
  }
}

const conditionsMax = 100
/** Keeps the cost of scanning constant: 10,000 recent runs are read every 5 s. */
const pauseMsPerRun = 0.5

/** The error's message is left out, because it may quote the run's data. */
function conditionOf(workflow: string, { id, run, failures }: Streak): Condition {
  const { error } = run.progress
  const runs = failures === 1 ? 'run' : `${failures} runs`
  const cause = `${error?.step === undefined ? '' : ` at step ${error.step}`}${error ? ` (${error.code})` : ''}`
  const message = `the last ${runs} of workflow ${workflow} failed${failures === 1 || cause === '' ? '' : ', the latest'}${cause}; see "quorate run show ${id}"`
  return { rule: 'run_failed', subject: workflow, message }
}
