/** The values that expressions and API clients see of a step. */
import { isObject } from '../../../std/is-object.ts'
import type { Step } from '../definition/compile-step.ts'
import type { Task, TaskStatus } from '../state/records.ts'
import { taskKey } from '../state/task-key.ts'
import type { StoredValues } from './ports.ts'
import { ValueReader } from './value-reader.ts'

export type TaskSource = StoredValues & { readonly tasks: ReadonlyMap<string, Task> }

export function textOf(result: unknown): string {
  const content: unknown[] = isObject(result) && Array.isArray(result.content) ? result.content : []
  const texts = content.map((part) => isObject(part) && part.text)
  return texts.filter((text) => typeof text === 'string').join('\n')
}

/** A tool result's `structuredContent`, else its text parsed as JSON, else the text. Throws ValueError. */
export function outputOf(result: unknown, reader = new ValueReader()): unknown {
  if (!isObject(result)) return null
  if (result.structuredContent !== undefined && result.structuredContent !== null) return result.structuredContent
  const text = textOf(result)
  if (!/^\s*(?:[[{"\d-]|true|false|null)/.test(text)) return text
  try {
    return reader.parse(text)
  } catch (error) {
    if (error instanceof SyntaxError) return text
    throw error
  }
}

/** Null until there is a result. A `forEach` step has a list with one entry per item. */
export function valueOf(field: 'output' | 'result', source: TaskSource, step: Step, item: number | null): unknown {
  const task = source.tasks.get(taskKey(step.name, item))
  if (task?.items !== undefined)
    return Array.from({ length: task.items }, (_, index) => valueOf(field, source, step, index))
  if (task?.result === undefined) return null
  // Later steps must not take the text of an error for the step's output. A polled step holds its last good result.
  if (field === 'output' && step.continueOnError && task.status === 'failed' && task.polls === undefined) return null
  return field === 'output' && step.action.kind === 'tool' ? source.output(task.result) : source.read(task.result)
}

export type StepStatus = Exclude<TaskStatus, 'delayed'> | 'compensating' | 'compensated' | 'compensation-failed'

export function publicStatus(task: Task | undefined, compensation?: Task): StepStatus {
  const status = task?.status ?? 'pending'
  if (status !== 'succeeded' || compensation === undefined || compensation.status === 'skipped')
    return status === 'delayed' ? 'waiting' : status
  if (compensation.status === 'succeeded') return 'compensated'
  return compensation.status === 'failed' ? 'compensation-failed' : 'compensating'
}
