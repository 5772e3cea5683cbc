import type { SessionId } from '../../../model/ids.ts'
import { ExpiringMap, type ExpiringMapOptions } from '../../../std/expiring-map.ts'
import {
  jsonAt,
  jsonElements,
  jsonMember,
  jsonScalar,
  jsonScalarAt,
  type JsonText,
} from '../../../std/json/json-text.ts'
import { paramOf, type ServerNotification, type ServerRequest } from '../../protocol/server-messages.ts'

/**
 * Maps URL elicitations on a shared connection to their sessions. The completion notification arrives after the call
 * has ended, outside any call's stream. A server starts such an elicitation with a request or with an error response.
 */
export class ElicitationOwners {
  /** Keyed by the server's elicitation id. */
  readonly #byId: ExpiringMap<string, SessionId>

  constructor(options: ExpiringMapOptions) {
    this.#byId = new ExpiringMap(options)
  }

  asked(request: ServerRequest, session: SessionId): void {
    if (request.method === 'elicitation/create') this.#remember(paramOf(request, 'elicitationId'), session)
  }

  /** Records the elicitations named in the error response to a session's call. */
  refused(error: JsonText, session: SessionId): void {
    if (!error.includes(urlElicitationRequired)) return
    const elicitations = jsonAt(error, ['data', 'elicitations'])
    if (String(jsonScalarAt(error, 'code')) !== urlElicitationRequired || elicitations === undefined) return
    for (const { start } of jsonElements(error, elicitations.start, perErrorMax))
      this.#remember(jsonScalar(error, jsonMember(error, 'elicitationId', start)), session)
  }

  /** The session that owns the notification's elicitation, or undefined if it is unknown. */
  ownerOf(notification: ServerNotification): SessionId | undefined {
    const id = paramOf(notification, 'elicitationId')
    return typeof id === 'string' ? this.#byId.get(id) : undefined
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    for (const [id, session] of this.#byId.entries()) if (ended.has(session)) this.#byId.delete(id)
  }

  #remember(id: unknown, session: SessionId): void {
    if (typeof id === 'string' && id.length <= idLengthMax) this.#byId.set(id, session)
  }
}

/** The MCP error code for "URL elicitation required". */
const urlElicitationRequired = '-32042'
/** Maximum number of elicitations tracked from one error. */
const perErrorMax = 64
/** Longer ids are not tracked. */
const idLengthMax = 256
