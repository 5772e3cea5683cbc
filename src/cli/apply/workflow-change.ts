/** Decides what a declared workflow changes: its definition, the principal of its triggers, or only a pause. */
import { scheduleOf, splitPause } from '../../features/workflows/definition/schedule.ts'
import type { Definition } from '../../features/workflows/definition/schema.ts'
import type { workflowShow } from '../../features/workflows/api/operations.ts'
import type { Result } from '../../operations/operation.ts'
import { sameValue } from '../../std/same-value.ts'
import { keysBetween, type KeyChange } from './change.ts'

export type WorkflowChange = {
  /** `add` and `change` store the definition, which makes the caller the principal of its triggers. */
  readonly action: 'none' | 'add' | 'change' | 'pause' | 'resume'
  readonly keys: readonly KeyChange[]
  /** Its schedule is paused, and the file does not mention that. */
  readonly staysPaused: boolean
}

/** `replacesPrincipal` stores the definition even if it is unchanged. */
export function workflowChange(
  declared: object,
  shown: Result<typeof workflowShow.output> | undefined,
  replacesPrincipal: boolean,
): WorkflowChange {
  if (shown === undefined) return { action: 'add', keys: [], staysPaused: false }
  const { definition, isPaused } = splitPause(JSON.parse(JSON.stringify(declared)) as Definition)
  const { paused: wasPaused = false, isOrphaned = false } = shown.schedule ?? {}
  const inLongForm = (each: Definition): object => ({ ...each, schedule: scheduleOf(each) })
  const isSame = sameValue(inLongForm(shown.definition as Definition), inLongForm(definition))
  const changesPause = isPaused !== undefined && isPaused !== wasPaused
  const keys = [
    ...(isSame ? [] : keysBetween(shown.definition, definition)),
    ...(changesPause ? [{ key: 'schedule.paused', from: wasPaused, to: isPaused }] : []),
  ]
  const staysPaused = definition.schedule !== undefined && wasPaused && isPaused === undefined && !isOrphaned
  // `person remove` pauses a trigger until its workflow is applied again.
  const revives = (isOrphaned && isPaused !== true) || shown.webhook?.isOrphaned === true
  if (!isSame || replacesPrincipal || revives) return { action: 'change', keys, staysPaused }
  if (!changesPause) return { action: 'none', keys, staysPaused }
  return { action: isPaused ? 'pause' : 'resume', keys, staysPaused }
}
