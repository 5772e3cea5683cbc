import {
  editJson,
  jsonElements,
  jsonMember,
  jsonScalar,
  sliceJson,
  type JsonText,
} from '../../../std/json/json-text.ts'

/** Filters the tasks of a `tasks/list` result by id. The rest of the result is unchanged. */
export function withTasks(result: JsonText, isShown: (taskId: unknown) => boolean): JsonText {
  const range = jsonMember(result, 'tasks')
  if (range === undefined) return result
  const tasks = jsonElements(result, range.start)
  const kept = tasks.filter(({ start }) => isShown(jsonScalar(result, jsonMember(result, 'taskId', start))))
  if (kept.length === tasks.length) return result
  return editJson(result, [{ ...range, text: `[${kept.map((element) => sliceJson(result, element)).join(',')}]` }])
}
