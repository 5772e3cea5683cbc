import type { Catalog, CatalogScope } from '../../routing/catalog.ts'
import { isObject } from '../../../std/is-object.ts'
import { isJson } from '../../../std/json/json-syntax.ts'
import {
  asJsonText,
  jsonElements,
  jsonKind,
  jsonMember,
  jsonScalar,
  jsonScalarAt,
  toJsonText,
  withJsonMember,
  withoutJsonMember,
} from '../../../std/json/json-text.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import { compareIds } from '../../../model/ids.ts'
import type { ServerName } from '../../../model/ids.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import type { CallServer } from './client-request.ts'
import { errorMessage, resultMessage } from '../../protocol/client-messages.ts'
import type { Request } from '../../protocol/client-messages.ts'
import { resultToClient } from '../shared/translation.ts'

/**
 * Combines the tasks of several servers into one list. Each server's pages are returned in turn, in order of server
 * name. A cursor holds the server and that server's cursor. A server that does not respond is skipped.
 */
export function serversWithTasks({ servers }: Pick<Catalog, 'servers'>, scope: CatalogScope): readonly ServerName[] {
  return [...scope.servers].filter((name) => {
    const tasks = servers.get(name)?.capabilities['tasks']
    return isObject(tasks) && isObject(tasks['list'])
  })
}

/** Returns a complete JSON-RPC response. */
export async function listTasks(
  { id, method, params }: Request,
  servers: readonly ServerName[],
  callServer: CallServer,
): Promise<JsonText> {
  const given = jsonScalarAt(params, 'cursor')
  const cursor = given === undefined ? firstPage : readCursor(given)
  if (cursor === undefined) return errorMessage(id, rpcError(rpcCodes.invalidParams, 'invalid cursor'))
  const from = cursor.server
  const first = jsonMember(params, 'cursor') === undefined ? params : withoutJsonMember(params, 'cursor')
  const waiting = servers.filter((server) => from === null || compareIds(server, from) >= 0)
  for (const [at, server] of waiting.entries()) {
    const own = server === from ? cursor.own : null
    const outcome = await callServer({
      server,
      method,
      params: own === null ? first : withJsonMember(params, 'cursor', toJsonText(own)),
    })
    if (outcome.kind === 'error' && own !== null) return errorMessage(id, outcome.error)
    if (outcome.kind !== 'result') continue
    const page = pageOf(outcome.result, { server, next: waiting[at + 1] ?? null })
    if (page !== undefined) return resultMessage(id, resultToClient(server, 'task-list', page))
  }
  return resultMessage(id, asJsonText('{"tasks":[]}'))
}

type Cursor = { readonly server: string | null; readonly own: string | null }

const firstPage: Cursor = { server: null, own: null }

/** `next` is the following server. Returns undefined for an empty page that should be skipped. */
function pageOf(
  result: JsonText,
  { server, next }: { readonly server: ServerName; readonly next: ServerName | null },
): JsonText | undefined {
  if (jsonKind(result) !== 'object') return undefined
  const nextCursor = jsonScalarAt(result, 'nextCursor')
  if (typeof nextCursor === 'string')
    return withJsonMember(result, 'nextCursor', printCursor({ server, own: nextCursor }))
  if (next === null) return result
  const tasks = jsonMember(result, 'tasks')
  if (tasks === undefined || jsonElements(result, tasks.start, 1).length === 0) return undefined
  return withJsonMember(result, 'nextCursor', printCursor({ server: next, own: null }))
}

function printCursor(cursor: Cursor): JsonText {
  return toJsonText(Buffer.from(JSON.stringify([cursor.server, cursor.own])).toString('base64url'))
}

function readCursor(given: unknown): Cursor | undefined {
  if (typeof given !== 'string') return undefined
  const text = Buffer.from(given, 'base64url').toString()
  if (!isJson(text)) return undefined
  const [server, own, ...more] = jsonElements(text, 0, 3).map((range) => jsonScalar(text, range))
  if (typeof server !== 'string' || more.length > 0) return undefined
  return own === null || typeof own === 'string' ? { server, own } : undefined
}
