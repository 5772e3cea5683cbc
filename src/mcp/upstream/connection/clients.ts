/**
 * A connection to a server must know about the clients that use it, such as their subscriptions, and whether the server
 * may ask them questions. This file looks that up in their sessions.
 */
import type { NodeId, ServerName, SessionId } from '../../../model/ids.ts'
import { detachJson, type JsonText } from '../../../std/json/json-text.ts'
import { parseObject } from '../../protocol/json-rpc.ts'
import { answerAbilitiesOf, type AnswerAbilities } from './answer-abilities.ts'
import type { ClientSession, ClientSessions } from '../server/upstream.ts'
import { acceptsServerRequests } from '../../../model/server/sharing.ts'

export class Clients {
  /** Sessions that stand in for stateless clients. They exist only on this node. */
  readonly pooled = new Map<SessionId, PooledClient>()
  readonly #sessions: ClientSessions
  readonly #asks = new Map<JsonText, boolean>()
  readonly #abilities = new Map<JsonText, AnswerAbilities | null>()

  constructor(sessions: ClientSessions) {
    this.#sessions = sessions
  }

  /** For a connection that may take over the subscriptions of only some sessions. */
  restrictedTo(isOwn: (session: SessionId) => boolean): Clients {
    const sessions = this.#sessions
    return new Clients({
      all: () => sessions.all().filter(({ id }) => isOwn(id)),
      find: (id) => sessions.find(id),
      seek: (id) => sessions.seek(id),
    })
  }

  find(id: SessionId): ClientSession | undefined {
    return this.#sessions.find(id) ?? this.pooled.get(id)
  }

  seek(id: SessionId): Promise<ClientSession | undefined> {
    return this.#sessions.seek(id)
  }

  /** Sessions that have subscriptions on the server and are pinned to the node. */
  subscribers(server: ServerName, node: NodeId): readonly SessionId[] {
    return this.#sessions
      .all()
      .filter((session) => isSubscribed(session, server) && session.pins.get(server) === node)
      .map(({ id }) => id)
  }

  /** Whether the client accepts server-initiated requests. */
  asks({ capabilities }: Pick<ClientSession, 'capabilities'>): boolean {
    const known = this.#asks.get(capabilities)
    if (known !== undefined) return known
    if (this.#asks.size >= capabilitiesMax) this.#asks.clear()
    const asks = acceptsServerRequests(parseObject(capabilities) ?? {})
    this.#asks.set(capabilities, asks)
    return asks
  }

  /** Null if the client can answer no question. */
  answerAbilitiesOf({ capabilities }: Pick<ClientSession, 'capabilities'>): AnswerAbilities | null {
    const known = this.#abilities.get(capabilities)
    if (known !== undefined) return known
    if (this.#abilities.size >= capabilitiesMax) this.#abilities.clear()
    const abilities = answerAbilitiesOf(capabilities)
    this.#abilities.set(detachJson(capabilities), abilities)
    return abilities
  }
}

export type PooledClient = ClientSession & {
  /** The key of its connection, if it gets one of its own. */
  readonly owner: string
  /** It exists only so that parallel calls can be asked for input, and no client relies on its state. */
  readonly isExtra: boolean
}

export function isSubscribed({ subscriptions }: ClientSession, server: ServerName): boolean {
  return subscriptions.some((subscription) => subscription.server === server)
}

/** Maximum number of distinct capability texts in the cache. */
const capabilitiesMax = 256
