/**
 * Lists what workflows hold for a principal: its runs, its triggers, and the workflows that it has stored. Each source
 * says what happens to these if a key leaks or is revoked, or the principal is removed (see `HoldingSource`).
 */
import { nameOf } from '../../model/identity/caller.ts'
import { tablesOf, type Held, type HoldingPorts, type HoldingSource } from '../../state/holding-source.ts'
import { effectOf, mayBeInPlace } from './state/effect.ts'
import type { Definition } from './definition/schema.ts'
import { sourceOf } from './definition/uses.ts'
import { workflowApply } from './api/operations.ts'
import { boundsOf, isStopping } from './state/run-owner.ts'
import { workflowState } from './state/module.ts'
import { tasksOf, type RunSpec, type WorkflowTables } from './state/records.ts'
import { parseTaskKey, stepNameOf } from './base/task-key.ts'
import { allTriggers, triggerKinds } from './state/triggers.ts'
import { holdersOfSecret } from './webhooks/secrets.ts'

/** One-off runs, and the runs that a client's token has started. Their children end with them. */
export const boundRunHoldings: HoldingSource = {
  kind: 'runs',
  noun: 'unfinished run',
  tables: [],
  onLeak: 'ends',
  onRevoke: 'ends',
  onRemove: 'unlisted',
  list({ module }, principal) {
    const { unfinished, specs, runs } = module(workflowState).tables
    return unfinished.keys().flatMap((id) => {
      const spec = specs.get(id)
      const run = runs.get(id)
      if (spec === undefined || run === undefined || spec.parent !== undefined || isStopping(run)) return []
      const { principal: starter, isOneOff, grant } = boundsOf(spec)
      if (starter?.id !== principal.id || (!isOneOff && grant === undefined)) return []
      return [{ id, origin: { keyId: starter.keyId, rotations: starter.rotations ?? 0, at: spec.createdAt } }]
    })
  },
  end: cancel,
}

function cancel({ module }: HoldingPorts, { id }: Held): Promise<unknown> {
  return module(workflowState).propose('request', { run: id, request: { kind: 'cancel' } })
}

/** A principal's top-level runs that still go on, including those above. Only a removal cancels them all. */
export const activeRunHoldings: HoldingSource = {
  kind: 'runs',
  noun: 'unfinished run',
  tables: [],
  onLeak: 'unlisted',
  onRevoke: 'unlisted',
  onRemove: 'ends',
  list({ module }, principal) {
    const { unfinished, specs, runs } = module(workflowState).tables
    return unfinished.keys().flatMap((id) => {
      const spec = specs.get(id)
      const run = runs.get(id)
      if (spec === undefined || run === undefined || spec.parent !== undefined || isStopping(run)) return []
      return nameOf(spec.context) === principal.id ? [{ id, origin: { at: spec.createdAt } }] : []
    })
  },
  end: cancel,
}

/** The principal's runs that may still need compensations or `finally` steps. Those run with the principal's rights. */
export function runsToUndo(
  { module }: HoldingPorts,
  principal: string,
): { id: string; workflow: string; steps: string[] }[] {
  const { tables } = module(workflowState)
  return tables.specs.values().flatMap((spec) => {
    const steps = nameOf(spec.context) === principal ? stepsToUndo(tables, spec) : []
    return steps.length === 0 ? [] : [{ id: spec.id, workflow: spec.workflow, steps }]
  })
}

function stepsToUndo(tables: WorkflowTables, { id, digest, isReversible, finallySteps }: RunSpec): string[] {
  const { phase, status, stop, isTerminated } = tables.runs.get(id)?.progress ?? {}
  if (!isReversible && finallySteps.length === 0) return []
  const tasks = tasksOf(tables, id)
  const isDenied = (key: string): boolean => tasks.get(key)?.error?.code === 'denied'
  const { steps } = JSON.parse(tables.definitions.get(digest) ?? '{"steps":{}}') as Pick<Definition, 'steps'>
  const needsRollback =
    phase === 'steps' ||
    (stop !== undefined && (phase !== 'done' || isTerminated === true || status === 'compensation-failed'))
  const uncompensated = [...tasks].flatMap(([key, task]) => {
    const { step, isCompensation } = parseTaskKey(key)
    if (
      !needsRollback ||
      isCompensation ||
      task.items !== undefined ||
      sourceOf({ steps }, stepNameOf(key))?.compensate === undefined
    )
      return []
    return mayBeInPlace(effectOf(tasks, key)) ? [step] : []
  })
  const cleanups = finallySteps.filter((step) =>
    phase === 'done'
      ? isDenied(step)
      : tasks.size > 0 && !['succeeded', 'skipped'].includes(tasks.get(step)?.status ?? ''),
  )
  return [...new Set([...uncompensated, ...cleanups])]
}

export const runHoldings: HoldingSource = {
  kind: 'runs',
  noun: 'run',
  tables: tablesOf(workflowState, 'specs', 'runs', 'tasks', 'blobs', 'files', 'runKeys', 'expiredRuns'),
  onLeak: 'stays',
  onRevoke: 'passes',
  onRemove: 'stays',
  list: ({ module }, principal) =>
    module(workflowState)
      .tables.specs.values()
      .flatMap(({ id, workflow, context }) => (nameOf(context) === principal.id ? [{ id, name: workflow }] : [])),
}

export const triggerHoldings = triggerKinds.map((kind): HoldingSource => ({
  kind: `${kind}s`,
  noun: kind,
  tables: tablesOf(workflowState, `${kind}s`),
  onLeak: 'stays',
  onRevoke: 'passes',
  onRemove: 'pauses',
  list: ({ module }, principal) =>
    module(workflowState)
      .tables[`${kind}s`].entries()
      .flatMap(([id, { context }]) => (nameOf(context) === principal.id ? [{ id }] : [])),
}))

/** Pauses the schedules and webhooks that run as this principal. Returns the workflows of those that were not paused. */
export async function pauseTriggersOf({ module }: HoldingPorts, principal: string): Promise<string[]> {
  const state = module(workflowState)
  const active = allTriggers(state.tables).filter(({ context, isPaused }) => !isPaused && nameOf(context) === principal)
  await Promise.all(
    active.map(({ workflow, kind }) =>
      state.propose('pauseTriggers', { name: workflow, isPaused: true, kinds: [kind] }),
    ),
  )
  return [...new Set(active.map(({ workflow }) => workflow))]
}

/** The id of a secret is its revision. */
export const webhookSecretHoldings: HoldingSource = {
  kind: 'webhooks',
  noun: 'webhook secret',
  tables: [],
  onLeak: 'ends',
  onRevoke: 'ends',
  onRemove: 'ends',
  outlivesExpiry: true,
  list: ({ module }, { id }) =>
    module(workflowState)
      .tables.webhooks.entries()
      .flatMap(([name, webhook]) => {
        const { origin } = holdersOfSecret(webhook).find(({ principal }) => principal.id === id) ?? {}
        return origin && typeof webhook.secret === 'object' ? { id: String(webhook.secret.revision), name, origin } : []
      }),
  end: ({ module }, { id, name = '' }) =>
    module(workflowState).propose('endWebhookSecret', { name, revision: Number(id) }),
}

export const workflowHoldings: HoldingSource = {
  kind: 'workflows',
  noun: 'workflow',
  tables: tablesOf(workflowState, 'workflows', 'definitions'),
  onLeak: 'stays',
  onRevoke: 'stays',
  onRemove: 'stays',
  authored: {
    operation: workflowApply.name,
    written: ({ name, digest }: { name: string; digest: string }) => ({ id: name, version: digest }),
    all: ({ module }) =>
      module(workflowState)
        .tables.workflows.values()
        .map(({ name, digest }) => ({ id: name, version: digest })),
  },
}
