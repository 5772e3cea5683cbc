/** A principal's runs and schedules, and the workflows that it has stored. */
import { nameOf } from '../../model/caller.ts'
import { tablesOf, type HoldingSource } from '../../state/holding-source.ts'
import { workflowApply } from './operations.ts'
import { boundsOf, isStopping } from './run-owner.ts'
import { workflowState } from './state/module.ts'

/** One-off runs, and the runs that a client's token has started. Their children end with them. */
export const boundRunHoldings: HoldingSource = {
  kind: 'runs',
  noun: 'unfinished run',
  tables: [],
  onLeak: 'ends',
  onRevoke: 'ends',
  list({ module }, principal) {
    const { unfinished, specs, runs } = module(workflowState).tables
    return unfinished.keys().flatMap((id) => {
      const [spec, run] = [specs.get(id), runs.get(id)]
      if (spec === undefined || run === undefined || spec.parent !== undefined || isStopping(run)) return []
      const { principal: starter, isOneOff, grant } = boundsOf(spec)
      if (starter?.id !== principal.id || (!isOneOff && grant === undefined)) return []
      return [{ id, origin: { keyId: starter.keyId, rotations: starter.rotations ?? 0, at: spec.createdAt } }]
    })
  },
  end: ({ module }, { id }) => module(workflowState).propose('request', { run: id, request: { kind: 'cancel' } }),
}

export const runHoldings: HoldingSource = {
  kind: 'runs',
  noun: 'run',
  tables: tablesOf(workflowState, 'specs', 'runs', 'tasks', 'blobs', 'files', 'runKeys', 'expiredRuns'),
  onLeak: 'stays',
  onRevoke: 'passes',
  list: ({ module }, principal) =>
    module(workflowState)
      .tables.specs.values()
      .flatMap(({ id, workflow, context }) => (nameOf(context) === principal.id ? [{ id, name: workflow }] : [])),
}

export const scheduleHoldings: HoldingSource = {
  kind: 'schedules',
  noun: 'schedule',
  tables: tablesOf(workflowState, 'schedules'),
  onLeak: 'stays',
  onRevoke: 'passes',
  list: ({ module }, principal) =>
    module(workflowState)
      .tables.schedules.entries()
      .flatMap(([id, { context }]) => (nameOf(context) === principal.id ? [{ id }] : [])),
}

export const workflowHoldings: HoldingSource = {
  kind: 'workflows',
  noun: 'workflow',
  tables: tablesOf(workflowState, 'workflows', 'definitions'),
  onLeak: 'stays',
  onRevoke: 'stays',
  authored: {
    operation: workflowApply.name,
    written: ({ name, digest }: { name: string; digest: string }) => ({ id: name, version: digest }),
    all: ({ module }) =>
      module(workflowState)
        .tables.workflows.values()
        .map(({ name, digest }) => ({ id: name, version: digest })),
  },
}
