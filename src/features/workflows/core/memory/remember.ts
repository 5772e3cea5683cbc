/** The engine's part of `remember`. state/memory/tables.ts has the design. */
import { ValueError } from '../../../../expressions/budget.ts'
import { stringifyExact } from '../../../../std/json/exact-json.ts'
import type { Draft } from '../draft.ts'
import { evaluate } from '../evaluate.ts'
import { limits } from '../../base/limits.ts'
import { sizeOf, type Progress } from '../../state/records.ts'
import { failedTasksOf } from '../../state/tolerated.ts'
import { maskingOf, placeholderNoteOf } from '../redacted-data/masked-data.ts'

/** What the run stores if it succeeds. Throws ValueError. */
export function evaluateRemembered(draft: Draft): Progress['remembered'] {
  const { remember } = draft.workflow
  if (remember === null) return undefined
  const [failed] = failedTasksOf(draft.tasks, draft.ports.memory).filter((key) => !draft.ref(key).step.isFinally)
  if (failed !== undefined) return { failed }
  const values = evaluate(draft, remember, null) as Record<string, unknown>
  const bytes = sizeOf(stringifyExact(values))
  if (bytes > limits.memoryBytes)
    throw new ValueError(
      `the values take ${bytes} bytes, and the limit is ${limits.memoryBytes}; remember a cursor, and use "once" instead of a list of ids`,
    )
  return {
    ...draft.ports.memory.remembered(values),
    ...maskingOf(draft, remember, values),
    ...placeholderNoteOf(values),
  }
}
