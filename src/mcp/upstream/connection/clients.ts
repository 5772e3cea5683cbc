import { canBeAsked } from '../../../model/isolation.ts'
import type { NodeId, ServerName, SessionId } from '../../../model/ids.ts'
import type { JsonText } from '../../../std/json-text.ts'
import { parseObject } from '../../protocol/json-rpc.ts'
import type { ClientSession, ClientSessions } from '../server/upstream.ts'

/** The clients' sessions, and which of them can be asked: what few words capabilities are is read once. */
export class Clients {
  /** Sessions that stand in for stateless clients. They exist only on this node. */
  readonly pooled = new Map<SessionId, ClientSession>()
  readonly #sessions: ClientSessions
  readonly #asks = new Map<JsonText, boolean>()

  constructor(sessions: ClientSessions) {
    this.#sessions = sessions
  }

  find(id: SessionId): ClientSession | undefined {
    return this.#sessions.find(id) ?? this.pooled.get(id)
  }

  seek(id: SessionId): Promise<ClientSession | undefined> {
    return this.#sessions.seek(id)
  }

  /** For how long the cluster will still have the session if nobody uses it, ms; -Infinity: it has it no more. */
  leftMs(id: SessionId): number {
    const session = this.#sessions.find(id)
    return session === undefined ? -Infinity : session.usedAt + session.idleMs - this.#sessions.logTime()
  }

  /** Those that are subscribed to something of the server, where the node keeps that. */
  subscribers(server: ServerName, node: NodeId): readonly SessionId[] {
    return this.#sessions
      .all()
      .filter((session) => isSubscribed(session, server) && session.pins.get(server) === node)
      .map(({ id }) => id)
  }

  /** Whether a session that has an upstream to itself is shown the lists of that: at the server's own address. */
  isShownOwnLists(id: SessionId, server: ServerName): boolean {
    return this.#sessions.find(id)?.path === `/mcp/${server}`
  }

  asks({ capabilities }: Pick<ClientSession, 'capabilities'>): boolean {
    const known = this.#asks.get(capabilities)
    if (known !== undefined) return known
    if (this.#asks.size >= capabilitiesMax) this.#asks.clear()
    const asks = canBeAsked(parseObject(capabilities) ?? {})
    this.#asks.set(capabilities, asks)
    return asks
  }
}

export function isSubscribed({ subscriptions }: ClientSession, server: ServerName): boolean {
  return subscriptions.some((subscription) => subscription.server === server)
}

/** Texts of capabilities that are remembered. */
const capabilitiesMax = 256
