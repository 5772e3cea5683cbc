/**
 * The state module of workflows: the commands that change definitions, triggers and runs. records.ts has the tables.
 *
 * The state machine does not execute a workflow. One node, the run's _owner_, evaluates the expressions and proposes
 * the result as a `RunUpdate`. The other nodes only store it. So an expression is evaluated on one node, and the engine
 * can change between releases, whereas the behaviour of a released command is frozen.
 *
 * Two nodes may both believe that they own a run. Suppose that n1 is cut off, and the leader gives its run to n2. That
 * raises the run's _epoch_ from 1 to 2. When n1 comes back, its update still says 1 and is refused. An owner acts only
 * after its commit, so n1 makes no call for that update.
 *
 * Within an epoch, updates have sequence numbers. An owner that has not heard the result of a command can propose it
 * again, and the update is still applied once.
 */
import type { RequestContext } from '../../../model/identity/principal.ts'
import { defineModule } from '../../../state/machine/module.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { limits } from '../base/limits.ts'
import { acceptKeys, changeKey, forgetKeys, prolongKeys } from './memory/keys.ts'
import { deleteMemory, forgetMemory } from './memory/values.ts'
import { blobsOf, isFinished, tables as tableSpecs } from './records.ts'
import type { Context, Incarnation, NewRun, RetryPlan, RunUpdate, Workflow } from './records.ts'
import { expireRuns } from './expire.ts'
import { startOnce } from './one-off.ts'
import { probeRuns } from './probation.ts'
import { requestRun } from './requests.ts'
import {
  admitQueued,
  countDefinitionUse,
  deleteRun,
  retainBlob,
  saveRun,
  saveTask,
  startRun,
  type StartResult,
} from './runs.ts'
import { terminateRun } from './terminate.ts'
import { signalRun } from './signals.ts'
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { collidingWorkflow } from './result-tools.ts'
import { defineWebhook, endWebhookSecret, pauseWebhook, withChosenPause, setWebhookSecret } from './triggers.ts'
import type { DeclaredWebhook, TriggerKind } from './triggers.ts'
import { recordDeclaredPause, recordVersion, type HistoryChange } from './versions.ts'
import { seedRecords } from './record/endings.ts'
import { updateRecord } from './record/record.ts'
import { recordFiring, recordLosses, recordStall, withoutStall, type FiringReport } from './record/triggers.ts'
import { keyPrefix } from './memory/tables.ts'

export const workflowState = defineModule({
  name: 'workflows',
  level: 2,
  tables: tableSpecs,
  commands: {
    define,
    defineIf,
    defineWithPause,
    undefine,
    pauseSchedule,
    pauseTriggers,
    setWebhookSecret,
    endWebhookSecret,
    fire,
    start: startRun,
    startWithTurn,
    startOnce,
    request: requestRun,
    update: (context: Context, updates: readonly RunUpdate[]) => updates.map((update) => updateRun(context, update)),
    assign,
    probe: probeRuns,
    retry: (context: Context, { run, plan }: { run: string; plan: RetryPlan }) =>
      requestRun(context, { run, request: { kind: 'retry', plan } }),
    terminate: (context: Context, id: string) => terminateRun(context, id, { freesKeys: false }),
    terminateAndFree: (context: Context, id: string) => terminateRun(context, id, { freesKeys: true }),
    expire: expireRuns,
    signal: signalRun,
    forgetMemory,
    forgetKeys,
    acceptKeys,
    seedRecords,
    recordStall,
    recordLosses,
    delete: (context: Context, ids: readonly string[]) => ids.filter((id) => deleteRun(context, id)).length,
  },
  commandLevels: {
    startWithTurn: 3,
    defineIf: 3,
    probe: 3,
    retry: 3,
    terminate: 3,
    terminateAndFree: levelOf.recordedEffects,
    expire: 3,
    signal: 3,
    startOnce: 4,
    forgetMemory: levelOf.workflowMemory,
    forgetKeys: levelOf.workflowMemory,
    acceptKeys: levelOf.workflowMemory,
    seedRecords: levelOf.workflowRecords,
    recordStall: levelOf.workflowRecords,
    recordLosses: levelOf.workflowRecords,
    pauseTriggers: levelOf.webhooks,
    setWebhookSecret: levelOf.webhooks,
    endWebhookSecret: levelOf.webhooks,
    defineWithPause: levelOf.declaredPause,
  },
  onRestore: pauseEverything,
})

export type WorkflowState = ModuleHandle<typeof workflowState>

export type Define = {
  readonly workflow: Omit<Workflow, 'version' | 'updatedAt'>
  readonly text: string
  /** Since feature level 7. */
  readonly history?: HistoryChange | undefined
  /** Whose permissions scheduled runs have. Null: there is no schedule. */
  readonly scheduledBy: RequestContext | null
  /** Since feature level 7. */
  readonly webhook?: DeclaredWebhook | undefined
  /** Since feature level 8. */
  readonly hasRecord?: true | undefined
  /** Since feature level 9. The `keepMs` of each step with `once`. */
  readonly keepTimes?: readonly (readonly [step: string, keepMs: number])[] | undefined
  /** Since feature level 10. A scheduled time that is due stays due, if the schedule's times are unchanged. */
  readonly keepsDueFiring?: true | undefined
}

/** Returns null if there are too many workflows or, from level 7, if another workflow has one of its tools. */
function define(
  context: Context,
  { workflow, text, scheduledBy, webhook, history, hasRecord, keepTimes = [], keepsDueFiring }: Define,
): Workflow | null {
  const { tables, time } = context
  const { name, digest } = workflow
  const before = tables.workflows.get(name)
  if (before === undefined && tables.workflows.size >= limits.workflows) return null
  if (collidingWorkflow(tables, workflow) !== undefined) return null
  defineWebhook(context, name, webhook)
  for (const [step, keepMs] of keepTimes) prolongKeys(context, keyPrefix(name, step), keepMs)
  if (hasRecord && before === undefined) tables.records.set(name, {})
  if (scheduledBy === null || tables.records.get(name)?.stall?.reason === 'orphaned')
    updateRecord(context, name, withoutStall)
  const schedule = tables.schedules.get(name) ?? { firedUntil: time, isPaused: false, lastRun: null }
  const hasSameTimes =
    before?.digest === digest ||
    (keepsDueFiring && scheduledBy !== null && timesOf(tables.definitions.get(before?.digest ?? '')) === timesOf(text))
  const firedUntil = hasSameTimes ? schedule.firedUntil : Math.max(time, schedule.firedUntil)
  if (scheduledBy === null) tables.schedules.delete(name)
  else tables.schedules.set(name, { ...schedule, firedUntil, context: scheduledBy })
  if (before?.digest === digest) {
    recordDeclaredPause(context, before, history)
    return before
  }

  const after = { ...workflow, version: (before?.version ?? 0) + 1, updatedAt: time }
  if (history !== undefined) recordVersion(context, after, history)
  recordDeclaredPause(context, after, history)
  tables.workflows.set(name, after)
  tables.definitions.set(digest, text)
  countDefinitionUse(context, digest, 1)
  if (before !== undefined) countDefinitionUse(context, before.digest, -1)
  admitQueued(context, name)
  return after
}

/** The part of a definition that says when its schedule fires. */
function timesOf(text = '{}'): string {
  const { schedule } = JSON.parse(text) as { schedule?: string | { cron: string; timezone?: string } }
  const { cron = '', timezone = 'UTC' } = typeof schedule === 'object' ? schedule : { cron: schedule }
  return `${cron} ${timezone}`
}

/** `define`, if the stored workflow has `ifDigest`. `none` matches a workflow that does not exist. */
function defineIf(context: Context, input: Define & { readonly ifDigest: string }): Workflow | null | 'stale' {
  const digest = context.tables.workflows.get(input.workflow.name)?.digest ?? 'none'
  return digest === input.ifDigest ? define(context, input) : 'stale'
}

/** One entry does both, so that a schedule that is declared as paused never fires. */
function defineWithPause(
  context: Context,
  { ifDigest, isPaused, ...input }: Define & { readonly ifDigest: string | null; readonly isPaused: boolean },
): Workflow | null | 'stale' {
  const stored = ifDigest === null ? define(context, input) : defineIf(context, { ...input, ifDigest })
  if (stored !== null && stored !== 'stale') pauseSchedule(context, { name: stored.name, isPaused })
  return stored
}

function undefine(context: Context, name: string): boolean {
  const workflow = context.tables.workflows.get(name)
  if (workflow === undefined) return false
  context.tables.versions.clear({ prefix: `${name}/` })
  context.tables.workflows.delete(name)
  context.tables.schedules.delete(name)
  context.tables.webhooks.delete(name)
  context.tables.records.delete(name)
  deleteMemory(context, name)
  countDefinitionUse(context, workflow.digest, -1)
  return true
}

function pauseSchedule(context: Context, { name, isPaused }: { name: string; isPaused: boolean }): boolean {
  const { tables, time } = context
  const schedule = tables.schedules.get(name)
  if (schedule === undefined) return false
  if (schedule.isPaused === isPaused && schedule.isPausedByRestore === undefined) return true
  updateRecord(context, name, withoutStall)
  tables.schedules.set(name, {
    ...withChosenPause(schedule, isPaused),
    firedUntil: Math.max(time, schedule.firedUntil),
  })
  return true
}

/** Returns whether the workflow has any of these triggers. */
function pauseTriggers(
  context: Context,
  input: { name: string; isPaused: boolean; kinds: readonly TriggerKind[] },
): boolean {
  return input.kinds.map((kind) => (kind === 'schedule' ? pauseSchedule : pauseWebhook)(context, input)).includes(true)
}

type Firing = {
  readonly name: string
  readonly at: number
  readonly run: NewRun | null
  /** Since feature level 8. */
  readonly report?: FiringReport | undefined
}

/** Two leaders may propose the same firing, and only the first counts. Firings that were missed collapse into one. */
function fire(context: Context, { name, at, run, report }: Firing): void {
  const { tables, time } = context
  const schedule = tables.schedules.get(name)
  if (schedule === undefined || schedule.isPaused || at <= schedule.firedUntil) return
  const started = run === null ? null : startRun(context, run)
  // The firing stays due, and the leader proposes it again.
  if (started !== null && 'refused' in started) return
  const lastRun = started !== null && 'id' in started ? started.id : schedule.lastRun
  tables.schedules.set(name, { ...schedule, firedUntil: Math.max(at, time), lastRun })
  if (report !== undefined) recordFiring(context, name, at, report)
}

/** An epoch has a single writer, so an update with a known sequence number is a repeat of one that was applied. */
function updateRun(context: Context, update: RunUpdate): boolean {
  const { tables, time } = context
  const { run: id, sequence, progress } = update
  const spec = tables.specs.get(id)
  const run = tables.runs.get(id)
  if (spec === undefined || run?.epoch !== update.epoch) return false
  if (sequence !== run.sequence + 1) return sequence <= run.sequence

  for (const [key, task] of update.tasks) saveTask(context, id, key, task)
  for (const change of update.keys ?? []) changeKey(context, id, change)
  for (const blob of blobsOf(update)) retainBlob(context, id, blob)
  const handled = progress.phase === 'done' ? run.controls.length : update.controlsHandled
  const controls = handled === 0 ? run.controls : run.controls.slice(handled)
  saveRun(context, spec, { ...run, progress, sequence, controls, updatedAt: time }, update.wantsSlot)
  for (const action of update.children) {
    if ('spec' in action) startRun(context, action)
    else requestRun(context, action)
  }
  return true
}

/**
 * `start`, together with the run's first update. The update is dropped unless the run is new and gets a slot at once.
 */
function startWithTurn(context: Context, { update, ...run }: NewRun & { readonly update: RunUpdate }): StartResult {
  const result = startRun(context, run)
  if (context.tables.runs.get(run.spec.id)?.hasSlot === true) updateRun(context, update)
  return result
}

export type Assignment = { readonly run: string; readonly epoch: number; readonly owner: Incarnation }

function assign({ tables }: Context, assignments: readonly Assignment[]): void {
  for (const { run: id, epoch, owner } of assignments) {
    const run = tables.runs.get(id)
    if (run?.epoch === epoch && !isFinished(run)) tables.runs.set(id, { ...run, owner, epoch: epoch + 1 })
  }
}

/** The original cluster may have gone on after the backup, so nothing continues until an operator says so. */
function pauseEverything({ tables }: Context, featureLevel: number): void {
  const pauseOf = ({ isPaused }: { readonly isPaused: boolean }) =>
    isPaused || featureLevel < levelOf.restorePauses
      ? { isPaused: true }
      : { isPaused: true, isPausedByRestore: true as const }
  for (const [name, schedule] of tables.schedules.entries())
    tables.schedules.set(name, { ...schedule, ...pauseOf(schedule) })
  for (const [name, webhook] of tables.webhooks.entries())
    tables.webhooks.set(name, { ...webhook, ...pauseOf(webhook) })
  tables.slots.clear()
  tables.queue.clear()
  tables.groupQueue.clear()
  for (const [id, run] of tables.runs.entries()) {
    if (isFinished(run)) continue
    const progress = { ...run.progress, status: 'paused', isPaused: true } as const
    const quarantine = run.quarantine && { ...run.quarantine, controls: 0 }
    tables.runs.set(id, {
      ...run,
      progress,
      owner: null,
      epoch: run.epoch + 1,
      hasSlot: false,
      // The sender of an acknowledged signal does not repeat it.
      controls: run.controls.filter(({ kind }) => kind === 'signal'),
      quarantine,
    })
    // No process of the new cluster knows what became of these attempts.
    for (const [key, task] of tables.tasks.entries({ prefix: `${id}/` }))
      if (task.attempt !== undefined) tables.tasks.set(key, { ...task, attempt: { ...task.attempt, generation: -1 } })
  }
}
