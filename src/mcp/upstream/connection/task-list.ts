import { editJson, jsonElements, jsonMember, jsonScalar, sliceJson, type JsonText } from '../../../std/json-text.ts'

/** A result of `tasks/list` with only those tasks in it whose id may be shown; everything else stays as it is. */
export function withTasks(result: JsonText, isShown: (taskId: unknown) => boolean): JsonText {
  const range = jsonMember(result, 'tasks')
  if (range === undefined) return result
  const tasks = jsonElements(result, range.start)
  const kept = tasks.filter(({ start }) => isShown(jsonScalar(result, jsonMember(result, 'taskId', start))))
  if (kept.length === tasks.length) return result
  return editJson(result, [{ ...range, text: `[${kept.map((element) => sliceJson(result, element)).join(',')}]` }])
}
