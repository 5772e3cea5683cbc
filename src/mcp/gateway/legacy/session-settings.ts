import type { Catalog, CatalogScope } from '../../routing/catalog.ts'
import type { SessionRecord } from '../../../model/client-session.ts'
import { isObject } from '../../../std/is-object.ts'
import { asJsonText, jsonScalarAt, toJsonText } from '../../../std/json/json-text.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { ServerName } from '../../../model/ids.ts'
import { isLogLevel } from '../../../model/log-level.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import type { CallServer } from './client-request.ts'
import type { EraOptions } from '../shared/gateway-options.ts'
import { failureOf, outcomeError } from '../shared/errors.ts'
import { errorMessage, resultMessage } from '../../protocol/client-messages.ts'
import type { Request } from '../../protocol/client-messages.ts'
import type { LocalSession } from './local-session.ts'
import type { ClusterSessions } from '../shared/sessions-port.ts'

/**
 * The steps that persist a session's log level or subscription. A setting is applied to the server and then written to
 * the session record, from which it is restored whenever the session's connection is reopened.
 */
export type Setting = {
  /** Runs before the call. */
  readonly before: (() => Promise<void>) | null
  /** Runs after the call has succeeded. */
  readonly confirm: (() => Promise<void>) | null
}

/** The steps for a request that goes to one server. */
export function settingOf(
  sessions: ClusterSessions,
  { id }: LocalSession,
  { method, params }: Pick<Request, 'method' | 'params'>,
  server: ServerName,
): Setting {
  if (method === 'logging/setLevel') {
    const level = jsonScalarAt(params, 'level')
    return isLogLevel(level) ? { before: null, confirm: () => sessions.setLevel(id, level) } : noSetting
  }
  if (method !== 'resources/subscribe' && method !== 'resources/unsubscribe') return noSetting
  const uri = jsonScalarAt(params, 'uri')
  if (typeof uri !== 'string') return noSetting
  if (method === 'resources/subscribe') return { before: null, confirm: () => sessions.subscribe(id, { server, uri }) }
  // Update the record first, so that the subscription is not restored even if the call fails.
  return { before: () => sessions.unsubscribe(id, { server, uri }), confirm: null }
}

const noSetting: Setting = { before: null, confirm: null }

/**
 * Handles `logging/setLevel` on an endpoint with several servers. Servers that may have a connection for the session
 * are called now. The others get the level from the record or before the session's next call. Failed calls are ignored.
 */
export async function setLevelOfAll(
  { sessions, nextCallId }: Pick<EraOptions, 'sessions' | 'nextCallId'>,
  { session, record, request, catalog, lists, callServer }: LevelForAll,
): Promise<JsonText> {
  const { id, method, params } = request
  const level = jsonScalarAt(params, 'level')
  if (!isLogLevel(level))
    return errorMessage(id, rpcError(rpcCodes.invalidParams, 'params.level is not a valid log level'))
  const failure = await failureOf(() => sessions.setLevel(session.id, level))
  if (failure !== null) return errorMessage(id, outcomeError(failure.kind, failure.error, nextCallId()))
  // Retained for the whole session, so keep only the level and not the other params.
  session.levels.want(toJsonText({ level }))
  const servers = [...new Set([...record.pins.keys(), ...session.levels.called])].filter((server) => {
    const own = catalog.servers.get(server)
    return lists.servers.has(server) && own !== undefined && canLog(own)
  })
  await Promise.all(servers.map((server) => callServer({ server, method, params })))
  return resultMessage(id, asJsonText('{}'))
}

export type LevelForAll = {
  readonly session: LocalSession
  readonly record: SessionRecord
  readonly request: Request
  readonly catalog: Pick<Catalog, 'servers'>
  readonly lists: CatalogScope
  readonly callServer: CallServer
}

export function canLog({ capabilities }: CatalogScope): boolean {
  return isObject(capabilities['logging'])
}
