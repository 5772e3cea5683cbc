import type { ControlMessage } from '../../calls/call.ts'
import { jsonMember, jsonScalar, jsonScalarAt, sliceJson } from '../../../std/json/json-text.ts'
import type { ServerRequestId } from '../../../model/ids.ts'
import { requestId } from '../../protocol/client-messages.ts'
import type { Notification, Response } from '../../protocol/client-messages.ts'
import type { LocalSession } from './local-session.ts'
import { answerToServer } from '../shared/translation.ts'

/**
 * Converts a client's notification or response into a control message, which is routed to the node that needs it.
 * Returns undefined if the message is irrelevant or has been handled here.
 */
export function controlMessageOf(
  session: LocalSession,
  message: Notification | Response,
  hasServer: (name: string) => boolean,
): ControlMessage | undefined {
  if (message.kind === 'response') return controlMessageOfResponse(session, message, hasServer)
  const { method, params } = message
  switch (method) {
    // Each upstream connection sends its own.
    case 'notifications/initialized':
      return undefined
    case 'notifications/cancelled': {
      const range = params === null ? undefined : jsonMember(params, 'requestId')
      if (params === null || range === undefined) return undefined
      const id = requestId(jsonScalar(params, range), sliceJson(params, range))
      // A request that is in flight on this node is in flight on no other.
      if (id === undefined || session.cancel(id.key, params) > 0) return undefined
      return { kind: 'cancel', requestId: id.text, params }
    }
    case 'notifications/progress': {
      const token = params === null ? undefined : jsonScalarAt(params, 'progressToken')
      if (params === null || typeof token !== 'string') return undefined
      return { kind: 'progress', serverRequestId: token as ServerRequestId, params }
    }
    default:
      // A JSON-RPC library may run a request that has no id, and this path passes neither roles nor policies.
      if (/^\s*(?:tools|prompts|resources|tasks)\//i.test(method)) return undefined
      return { kind: 'notification', server: session.scope.server, method, params }
  }
}

function controlMessageOfResponse(
  session: LocalSession,
  { id, result, error }: Response,
  hasServer: (name: string) => boolean,
): ControlMessage | undefined {
  // Server-initiated requests always carry generated ids, which are strings.
  if (typeof id !== 'string') return undefined
  const serverRequestId = id as ServerRequestId
  if (error !== null) return { kind: 'refusal', serverRequestId, error }
  if (result === null) return undefined
  const own = session.scope.server === null ? answerToServer(result, hasServer) : result
  return { kind: 'answer', serverRequestId, result: own }
}
