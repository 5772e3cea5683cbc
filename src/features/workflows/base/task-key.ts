/**
 * A _task_ is the unit of work in a run: a step, one item of a `forEach` step, or the compensation that undoes either.
 * Its key says which: `upload`, `upload[3]`, `upload:compensate` or `upload[3]:compensate`.
 *
 * A task can have _parts_: the steps of a block, pages, or a model's requests and tool calls.
 * Their keys extend its own, as in `each[2].save[0]`. There, `each[2].save` is the step's _path_ in the run, and
 * `each.save` is its _name_ in the definition.
 */
export type TaskId = { readonly step: string; readonly item: number | null; readonly isCompensation: boolean }

const suffix = ':compensate'

export function taskKey(step: string, item: number | null, isCompensation = false): string {
  return `${step}${item === null ? '' : `[${item}]`}${isCompensation ? suffix : ''}`
}

export function parseTaskKey(key: string): TaskId {
  const isCompensation = key.endsWith(suffix)
  const name = isCompensation ? key.slice(0, -suffix.length) : key
  const bracket = name.endsWith(']') ? name.lastIndexOf('[') : -1
  if (bracket === -1) return { step: name, item: null, isCompensation }
  return { step: name.slice(0, bracket), item: Number(name.slice(bracket + 1, -1)), isCompensation }
}

/** The name in the definition of the step that a key or a path belongs to. */
export function stepNameOf(key: string): string {
  const { step } = parseTaskKey(key)
  return step.includes('[') ? step.replaceAll(/\[\d+\]/g, '') : step
}

/** The task or block around this one: `each[2]` for `each[2].save[0]`. Empty at the top level. */
export const enclosingOf = (key: string): string => key.slice(0, Math.max(0, key.lastIndexOf('.')))

/** A step's name within its block: `save` for `each.save`. */
export const localNameOf = (name: string): string => name.slice(name.lastIndexOf('.') + 1)

export const pathIn = (enclosing: string, name: string): string => (enclosing === '' ? name : `${enclosing}.${name}`)

/** The key, and then those of the tasks around it: `each[2].save[0]`, `each[2]`. */
export function lineageOf(key: string): string[] {
  return key === '' ? [] : [key, ...lineageOf(enclosingOf(key))]
}

/** The lineage, and after each key the same key without its item: `each[2]`, `each`. */
export function lineageWithSteps(task: string): string[] {
  return lineageOf(task).flatMap((key) => [key, parseTaskKey(key).step])
}

/** The calls that a step with `pages` or a `model` step makes one after another. */
export type PartName = 'page' | 'turn' | 'call'

export const partKey = (enclosing: string, part: PartName, index: number): string =>
  taskKey(pathIn(enclosing, part), index)

/** Whether a command that names `given` means this task: by its key, its step, or a task or step around it. */
export function isAddressedBy(given: string, key: string): boolean {
  return lineageOf(key).some((each) => [each, parseTaskKey(each).step, stepNameOf(each)].includes(given))
}
