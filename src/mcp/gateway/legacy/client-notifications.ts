import type { ControlMessage } from '../../calls/call.ts'
import { jsonMember, jsonScalar, jsonScalarAt, sliceJson } from '../../../std/json-text.ts'
import type { ServerRequestId } from '../../../model/ids.ts'
import { requestId } from '../../protocol/client-messages.ts'
import type { Notification, Response } from '../../protocol/client-messages.ts'
import type { LocalSession } from './local-session.ts'
import { answerToServer } from '../shared/translation.ts'

/**
 * What a client says that is no request, as the word that finds its one right party wherever that is. Undefined: it
 * concerns nobody, or has been done here.
 */
export function wordOf(
  session: LocalSession,
  message: Notification | Response,
  hasServer: (name: string) => boolean,
): ControlMessage | undefined {
  if (message.kind === 'response') return wordOfAnswer(session, message, hasServer)
  const { method, params } = message
  switch (method) {
    // Each upstream is told by who makes it.
    case 'notifications/initialized':
      return undefined
    case 'notifications/cancelled': {
      const range = params === null ? undefined : jsonMember(params, 'requestId')
      if (params === null || range === undefined) return undefined
      const id = requestId(jsonScalar(params, range), sliceJson(params, range))
      // A request that is under way here is under way nowhere else.
      if (id === undefined || session.cancel(id.key, params) > 0) return undefined
      return { kind: 'cancel', requestId: id.text, params }
    }
    case 'notifications/progress': {
      const token = params === null ? undefined : jsonScalarAt(params, 'progressToken')
      if (params === null || typeof token !== 'string') return undefined
      return { kind: 'progress', serverRequestId: token as ServerRequestId, params }
    }
    default:
      return { kind: 'notification', server: session.scope.server, method, params }
  }
}

function wordOfAnswer(
  session: LocalSession,
  { id, result, error }: Response,
  hasServer: (name: string) => boolean,
): ControlMessage | undefined {
  // All questions that clients are asked have ids of ours, which are strings.
  if (typeof id !== 'string') return undefined
  const question = id as ServerRequestId
  if (error !== null) return { kind: 'refusal', serverRequestId: question, error }
  if (result === null) return undefined
  const own = session.scope.server === null ? answerToServer(result, hasServer) : result
  return { kind: 'answer', serverRequestId: question, result: own }
}
