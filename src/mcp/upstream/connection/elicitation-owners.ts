import type { SessionId } from '../../../model/ids.ts'
import { FadingMap, type FadingMapOptions } from '../../../std/fading-map.ts'
import { jsonAt, jsonElements, jsonMember, jsonScalar, jsonScalarAt, type JsonText } from '../../../std/json-text.ts'
import { paramOf, type ServerNotification, type ServerRequest } from '../../protocol/server-messages.ts'

/**
 * Whose the elicitations by URL are, on an upstream that sessions share: that one is complete is told after its call, on no
 * call's stream. A server announces one by a question, or by the error with which it ends a call.
 */
export class ElicitationOwners {
  /** By the server's own id. */
  readonly #byId: FadingMap<string, SessionId>

  constructor(options: FadingMapOptions) {
    this.#byId = new FadingMap(options)
  }

  asked(request: ServerRequest, session: SessionId): void {
    if (request.method === 'elicitation/create') this.#remember(paramOf(request, 'elicitationId'), session)
  }

  /** A call of the session was answered with this error. */
  refused(error: JsonText, session: SessionId): void {
    if (!error.includes(urlElicitationRequired)) return
    const elicitations = jsonAt(error, ['data', 'elicitations'])
    if (String(jsonScalarAt(error, 'code')) !== urlElicitationRequired || elicitations === undefined) return
    for (const { start } of jsonElements(error, elicitations.start, perErrorMax))
      this.#remember(jsonScalar(error, jsonMember(error, 'elicitationId', start)), session)
  }

  /** Whose the elicitation is that the notification is about; undefined: nobody's that is known. */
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

/** The code of the error that says: first the user has to go to these URLs. */
const urlElicitationRequired = '-32042'
/** Of one error. */
const perErrorMax = 64
/** Longer ids are not remembered. */
const idLengthMax = 256
