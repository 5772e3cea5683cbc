import { isObject } from '../../../std/is-object.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import { compareIds, type SessionId } from '../../../model/ids.ts'
import type { SessionView } from './operations.ts'
import type { SessionRecord } from '../../../model/client-session.ts'

/** The API's view of client sessions, sorted by start time and then id. */
export function sessionViews(
  sessions: readonly SessionRecord[],
  principalOf: (id: SessionId) => string | null,
  lastRequests: ReadonlyMap<SessionId, number> = new Map(),
): readonly SessionView[] {
  return sessions
    .map(({ id, clientInfo, protocolVersion, path, openedAt, usedAt }) => ({
      id,
      client: clientText(clientInfo),
      protocolVersion,
      path,
      startedAt: openedAt,
      lastUsedAt: Math.max(openedAt, Math.floor(lastRequests.get(id) ?? usedAt)),
      principal: principalOf(id) ?? undefined,
    }))
    .sort((a, b) => a.startedAt - b.startedAt || compareIds(a.id, b.id))
}

function clientText(clientInfo: JsonText): string {
  const info: unknown = JSON.parse(clientInfo)
  if (!isObject(info)) return ''
  return [info['name'], info['version']].filter((part) => typeof part === 'string').join(' ')
}
