/** The engine's part of `remember`. state/tables.ts has the design. */
import { ValueError } from '../../../../expressions/budget.ts'
import { stringifyExact } from '../../../../std/exact-json.ts'
import type { Draft } from '../../core/draft.ts'
import { evaluate } from '../../core/evaluate.ts'
import { limits } from '../../limits.ts'
import { isGroup, sizeOf, type Progress } from '../../state/records.ts'
import { parseTaskKey } from '../../state/task-key.ts'
import { isFailedWork } from '../../state/tolerated.ts'
import { refuseMaskedValue } from '../../core/masked-data.ts'

/** What the run stores if it succeeds. Throws ValueError. */
export function evaluateRemembered(draft: Draft): Progress['remembered'] {
  const { remember } = draft.workflow
  if (remember === null) return undefined
  const [failed] = failedTasksOf(draft).filter((key) => !draft.ref(key).step.isFinally)
  if (failed !== undefined) return { failed }
  const values = evaluate(draft, remember, null) as Record<string, unknown>
  refuseMaskedValue(draft, 'the memory', values)
  const bytes = sizeOf(stringifyExact(values))
  if (bytes > limits.memoryBytes)
    throw new ValueError(
      `the values take ${bytes} bytes, and the limit is ${limits.memoryBytes}; remember a cursor, and use "once" instead of a list of ids`,
    )
  return draft.ports.memory.remembered(values)
}

/** The tasks whose work was not done, also within a child run that has succeeded. */
export function failedTasksOf(
  draft: Pick<Draft, 'tasks'> & { readonly ports: Pick<Draft['ports'], 'memory'> },
): string[] {
  const { tasks, ports } = draft
  const failed = [...tasks].filter(([key, task]) => {
    if (task.status === 'succeeded' && task.child !== undefined && !parseTaskKey(key).isCompensation)
      return failedTasksOf({ tasks: ports.memory.tasksOfChild(task.child), ports }).length > 0
    return isFailedWork(task)
  })
  // The first one is shown, and a single call says more than its group.
  return failed.sort(([, a], [, b]) => Number(isGroup(a)) - Number(isGroup(b))).map(([key]) => key)
}
