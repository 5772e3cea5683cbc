/** The engine's part of `once`. state/tables.ts has the design. */
import { ValueError } from '../../../../expressions/budget.ts'
import type { Draft, TaskRef } from '../../core/draft.ts'
import { effectOf } from '../../core/effect.ts'
import { evaluate, unexpected } from '../../core/evaluate.ts'
import { evaluateKey, keyExpectation, keyText } from '../../definition/key.ts'
import type { Once } from '../../definition/step.ts'
import { knownItem, type Task } from '../../state/records.ts'
import { lineageWithSteps, parseTaskKey } from '../../state/task-key.ts'
import { withKnownItem } from '../state/known-items.ts'
import type { OnceKey } from '../state/tables.ts'
import { failedTasksOf } from './remember.ts'
import { refuseMaskedValue } from '../../core/masked-data.ts'

/** Whether the task holds its key, and may start. If not, it has been skipped, or waits for the verdict on its claim. */
export function holdsKey(draft: Draft, ref: TaskRef, once: Once): boolean {
  const { memory } = draft.ports
  const { keepMs } = once
  const id = draft.get(ref.key).onceKey ?? memory.keyId(ref.step.name, keyText(keyOf(draft, ref, once)))
  const key = draft.spec.memory === undefined ? draft.unsharedKeys.get(id) : memory.key(id)
  if (key !== undefined && !isOwnKey(draft, ref.key, key)) {
    if ((key.until ?? Infinity) < draft.now + keepMs) draft.changeKey({ kind: 'renew', id, keepMs })
    skip(draft, ref)
    return false
  }
  if (key?.isOpen) return true
  const refusal = key === undefined && draft.spec.memory !== undefined ? memory.refusalOfKey() : null
  if (refusal !== null) throw new ValueError(refusal)
  draft.update(ref, { onceKey: id })
  if (draft.spec.memory === undefined) return true
  draft.changeKey({ kind: 'claim', id, task: ref.key, keepMs })
  draft.claiming.add(ref.key)
  return false
}

const isOwnKey = (draft: Draft, task: string, key: OnceKey): boolean => key.run === draft.spec.id && key.task === task

/** Throws ValueError. */
export function keyOf(draft: Draft, ref: TaskRef, once: Once): unknown {
  const { value, isValid } = evaluateKey(once, (template) => evaluate(draft, template, ref))
  if (!isValid) throw unexpected(draft, 'the key of "once"', keyExpectation, value)
  if (draft.progress.phase === 'steps') refuseMaskedValue(draft, 'the key of "once"', value)
  return value
}

function skip(draft: Draft, ref: TaskRef): void {
  if (ref.item === null || draft.tasks.has(ref.key))
    return draft.finish(ref, 'skipped', { isKnown: true, onceKey: undefined })
  const step = draft.ref(ref.path)
  const { weight } = draft
  const isCounted = draft.changed.has(step.key)
  draft.update(step, { knownItems: withKnownItem(draft.get(step.key).knownItems ?? '', ref.item) })
  // The step's record is in the update only once, however many items change it.
  if (isCounted) draft.weight = weight + 20
  draft.tasks.set(ref.key, knownItem(draft.get(step.key)))
}

/** The keys whose work was not done, and under which nothing is left in place. Call it when all tasks have ended. */
export function freeableKeys(draft: Draft): string[] {
  const { tasks, ports } = draft
  if (draft.spec.memory === undefined) return []
  const withFailures = new Set(failedTasksOf(draft).flatMap(lineageWithSteps))
  const isDone = (key: string, { status }: Task): boolean =>
    status === 'succeeded' && !withFailures.has(key) && effectOf(tasks, key) !== 'undone'
  const undone = new Map<string, string>()
  for (const [task, record] of tasks) {
    const { onceKey: id } = record
    const key = id === undefined ? undefined : ports.memory.key(id)
    if (id !== undefined && key !== undefined && isOwnKey(draft, task, key) && !key.isRepeated && !isDone(task, record))
      undone.set(task, id)
  }
  for (const task of undone.size === 0 ? [] : tasks.keys()) {
    const holders = lineageWithSteps(task).filter((each) => undone.has(each))
    if (holders.length === 0 || parseTaskKey(task).isCompensation || !ports.memory.hasWrites(tasks, task)) continue
    for (const holder of holders) undone.delete(holder)
  }
  return [...undone.values()]
}
