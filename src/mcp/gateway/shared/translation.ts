import {
  asJsonText,
  editJson,
  jsonAt,
  jsonElements,
  sliceJson,
  toJsonText,
  mayContain,
} from '../../../std/json/json-text.ts'
import type { JsonEdit, JsonRange, JsonText } from '../../../std/json/json-text.ts'
import type { ServerName } from '../../../model/ids.ts'
import { withQualifiedContents } from './result-links.ts'
import { skillsToClient } from './skills.ts'

/**
 * On an endpoint with several servers, task ids become `{server}:{id}`, because two servers may use the same id. They
 * are rewritten wherever the protocol puts them, and every other byte is preserved. Client-owned tasks keep their ids.
 */
const relatedTask = 'io.modelcontextprotocol/related-task'

/** Returns undefined if the id has no server prefix. */
export function splitTaskId(id: string): { readonly server: string; readonly own: string } | undefined {
  const at = id.indexOf(':')
  return at <= 0 ? undefined : { server: id.slice(0, at), own: id.slice(at + 1) }
}

/** Translates a server's notification or request. `tasks/*` requests concern the client's tasks and are left alone. */
export function messageToClient(server: ServerName, message: JsonText): JsonText {
  if (!mayContain(message, 'taskId')) return message
  const method = stringAt(message, ['method'])?.value ?? ''
  if (method.startsWith('tasks/')) return message
  return withPrefix(server, message, [
    ...(method === 'notifications/tasks/status' ? [['params', 'taskId']] : []),
    ['params', '_meta', relatedTask, 'taskId'],
  ])
}

/**
 * Where a result holds task ids outside `_meta`: nowhere, in a created task, at its top level, or in a list. A `linked`
 * result answers the read of a qualified URI, with contents or with a created task. A `skills` result has URIs to
 * qualify.
 */
export const resultKinds = ['plain', 'task-made', 'task', 'task-list', 'linked', 'skills'] as const
export type ResultKind = (typeof resultKinds)[number]

export function isResultKind(text: string): text is ResultKind {
  return resultKinds.some((kind) => kind === text)
}

export function resultToClient(server: ServerName, kind: ResultKind, result: JsonText): JsonText {
  if (kind === 'linked') return resultToClient(server, 'task-made', withQualifiedContents(server, result))
  if (kind === 'skills') return skillsToClient(server, result)
  if (!mayContain(result, 'taskId')) return result
  if (kind === 'task-list') return editJson(result, taskListEdits(server, result))
  return withPrefix(server, result, [...pathsOfTask[kind], ['_meta', relatedTask, 'taskId']])
}

const pathsOfTask = { plain: [], 'task-made': [['task', 'taskId']], task: [['taskId']] } as const

/** Translates the params of a request to the server. */
export function paramsToServer(
  server: ServerName,
  params: JsonText,
  { method }: { readonly method: string },
): JsonText {
  if (!mayContain(params, 'taskId')) return params
  const paths = [['_meta', relatedTask, 'taskId'], ...(method.startsWith('tasks/') ? [['taskId']] : [])]
  return withoutPrefix(params, paths, (name) => name === server)
}

/** Translates a client's result for a server-initiated request. */
export function answerToServer(result: JsonText, isServer: (name: string) => boolean): JsonText {
  return mayContain(result, 'taskId') ? withoutPrefix(result, [['_meta', relatedTask, 'taskId']], isServer) : result
}

function withPrefix(server: ServerName, text: JsonText, paths: readonly (readonly string[])[]): JsonText {
  const edits = paths.flatMap((path) => {
    const found = stringAt(text, path)
    return found === undefined ? [] : [prefixEdit(server, found)]
  })
  return edits.length === 0 ? text : editJson(text, edits)
}

function withoutPrefix(
  text: JsonText,
  paths: readonly (readonly string[])[],
  isServer: (name: string) => boolean,
): JsonText {
  const edits = paths.flatMap((path) => {
    const found = stringAt(text, path)
    const split = found === undefined ? undefined : splitTaskId(found.value)
    return found === undefined || split === undefined || !isServer(split.server)
      ? []
      : [{ ...found.range, text: toJsonText(split.own) }]
  })
  return edits.length === 0 ? text : editJson(text, edits)
}

function taskListEdits(server: ServerName, result: JsonText): JsonEdit[] {
  const list = jsonAt(result, ['tasks'])
  const elements = list === undefined ? [] : jsonElements(result, list.start)
  const meta = stringAt(result, ['_meta', relatedTask, 'taskId'])
  return [
    ...elements.flatMap((element) => {
      const id = stringAt(result, ['taskId'], element)
      return id === undefined ? [] : [prefixEdit(server, id)]
    }),
    ...(meta === undefined ? [] : [prefixEdit(server, meta)]),
  ]
}

function prefixEdit(server: ServerName, { range, value }: FoundString): JsonEdit {
  return { ...range, text: toJsonText(`${server}:${value}`) }
}

type FoundString = { readonly range: JsonRange; readonly value: string }

function stringAt(text: string, path: readonly string[], within?: JsonRange): FoundString | undefined {
  const range = jsonAt(text, path, within)
  if (range === undefined || text[range.start] !== '"') return undefined
  return { range, value: JSON.parse(asJsonText(sliceJson(text, range))) as string }
}
