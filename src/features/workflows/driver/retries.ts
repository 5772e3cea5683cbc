/**
 * Builds the plan of a retry from the replicated state, for an operator's request and for a parent that retries its
 * child.
 */
import { planRetry } from '../core/retry-plan.ts'
import { isOneOff, tasksOf, type Payload, type RetryPlan, type Run, type RunSpec } from '../state/records.ts'
import type { RunServices } from './owned-run.ts'

export type RetryOptions = {
  readonly keep: readonly string[]
  /** Null: the run stays on its definition. Otherwise its inputs, which the latest definition checks and completes. */
  readonly latest: { readonly inputs: unknown } | null
}

export type PreparedRetry = {
  readonly rerun: readonly string[]
  /** The inputs under the latest definition, which the caller stores. Undefined: the definition stays. */
  readonly inputs: unknown
  readonly plan: (inputs: Payload | undefined) => RetryPlan
}

/** Throws `bad-request`, `not-found` or `conflict`. */
export function prepareRetry(
  { definitions, tables }: Pick<RunServices, 'definitions' | 'tables'>,
  { spec, run }: { spec: RunSpec; run: Run },
  { keep, latest }: RetryOptions,
): PreparedRetry {
  const isNewer = latest !== null && !isOneOff(spec) && definitions.find(spec.workflow).digest !== spec.digest
  const prepared = isNewer ? definitions.prepareRun(spec.workflow, latest.inputs) : undefined
  const before = definitions.compiled(spec)
  const after = prepared === undefined ? before : definitions.compiled(prepared.spec)
  const { rerun, ...steps } = planRetry({
    progress: run.progress,
    tasks: tasksOf(tables, spec.id),
    before,
    after,
    keep,
  })
  return {
    rerun,
    inputs: prepared?.inputs,
    plan(inputs = spec.inputs) {
      return {
        ...steps,
        epoch: run.epoch,
        followsLatest: latest !== null || undefined,
        definition: prepared && { ...prepared.spec, id: spec.id, createdAt: spec.createdAt, inputs },
      }
    },
  }
}
