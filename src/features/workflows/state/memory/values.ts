/** Gives a run the remembered values, and stores those that it leaves. */
import type { Context, Run, RunSpec } from '../records.ts'
import { forgetKeys } from './keys.ts'
import { emptyMemory, keyPrefix } from './tables.ts'

/**
 * Call it when a run is admitted. A retry keeps what the run read at first, because its finished steps have used it.
 */
export function withRecalledValues({ tables }: Context, spec: RunSpec, run: Run): Run {
  if (spec.memory !== 'values' || run.recalled !== undefined || run.hasLostMemory) return run
  return { ...run, recalled: tables.memories.get(spec.workflow) ?? emptyMemory }
}

/** Call it when a run ends, before the next one is admitted. Returns the run as it must be saved. */
export function storeValues({ tables, time, index }: Context, { id, workflow }: RunSpec, run: Run): Run {
  const { recalled, progress } = run
  const { status, remembered } = progress
  const current = tables.memories.get(workflow) ?? emptyMemory
  if (recalled === undefined || run.hasLostMemory) return run
  if (status !== 'succeeded' || remembered === undefined) {
    // A parent has rolled this run back, so the next one must not pass over its items.
    if (current.run === id) tables.memories.set(workflow, recalled)
    return { ...run, hasStored: undefined }
  }
  if (!('text' in remembered) || current.revision !== recalled.revision) return run
  tables.memories.set(workflow, { ...remembered, revision: index, run: id, at: time })
  return { ...run, hasStored: true }
}

/** The new revision keeps a run that is under way from storing what it has derived from the old values. */
export function forgetMemory(context: Context, workflow: string): ReturnType<typeof forgetKeys> {
  const { tables, index } = context
  if (tables.memories.has(workflow)) tables.memories.set(workflow, { ...emptyMemory, revision: index })
  return forgetKeys(context, { prefix: keyPrefix(workflow) })
}

/** The runs of a deleted workflow continue and can be retried. They must not take its lost memory for an empty one. */
export function deleteMemory(context: Context, workflow: string): void {
  const { memories, specs, runs } = context.tables
  memories.delete(workflow)
  forgetKeys(context, { prefix: keyPrefix(workflow) })
  for (const [id, spec] of specs.entries())
    if (spec.workflow === workflow && spec.memory !== undefined)
      runs.set(id, { ...(runs.get(id) as Run), hasLostMemory: true })
}
