/** Labels the items of a run. The lists come from `run.step`, so a label shows nothing that the reader may not see. */
import { useEffect, useMemo, useState } from 'preact/hooks'
import { call } from '../../client/api.ts'
import type { Run } from '../../client/operations.ts'
import { itemsAround, labelOf } from '../../core/items.ts'
import { urgencyOf, type RunTask } from '../../core/tasks.ts'

/** Each list costs a request, and nested blocks have one for each outer item. Urgent tasks get theirs first. */
const listsMax = 20

export function useLabelledTasks(run: Run, tasks: readonly RunTask[]): RunTask[] {
  const labels = useMemo(() => new Map<string, readonly string[]>(), [run.id])
  const [, setLoaded] = useState(0)
  // A retry of the run starts the step again, perhaps with another list.
  const versionOf = (list: string): string => `${list} ${run.steps[list.replace(/[[.].*/, '')]?.startedAt}`
  const urgentFirst = tasks.toSorted((a, b) => urgencyOf(a) - urgencyOf(b))
  const lists = [...new Set(urgentFirst.flatMap(({ key }) => itemsAround(run, key).map(({ list }) => list)))]

  async function load(list: string): Promise<void> {
    labels.set(versionOf(list), [])
    // Without its label, an item still has its number.
    const step = await call('run.step', { id: run.id, step: list, consistency: 'stale' }).catch(() => null)
    if (!Array.isArray(step?.input)) return
    labels.set(versionOf(list), step.input.map(labelOf))
    setLoaded((count) => count + 1)
  }
  useEffect(() => {
    for (const list of lists.slice(0, listsMax)) if (!labels.has(versionOf(list))) void load(list)
  })

  return tasks.map((task) => {
    const parts = itemsAround(run, task.key).flatMap(({ list, index }) => labels.get(versionOf(list))?.[index] ?? [])
    return { ...task, label: parts.join(' › ') }
  })
}
