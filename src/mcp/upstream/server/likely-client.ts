import type { SessionId } from '../../../model/ids.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import { capabilityFor, objectAt } from '../../protocol/modern.ts'
import { toolNameOf } from '../../routing/demand.ts'
import type { Clients } from '../connection/clients.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import type { InFlightCall } from '../connection/requests.ts'
import type { RequestRoute } from '../connection/server-requests.ts'

/**
 * Chooses among the clients of one caller when a server's request names no call. A wrong choice shows the request to another call of
 * the same caller. The response still reaches the request that it answers.
 */
export class LikelyClient {
  /** The session of the most recent call. */
  latest: SessionId | undefined
  readonly #clients: Clients
  readonly #knowsCapabilities: boolean
  /** How many requests each call has open. */
  readonly #open = new WeakMap<InFlightCall, number>()
  /** The session whose roots the server has; null if none could give them, and undefined if it has never asked. */
  #rootsOf: SessionId | null | undefined

  /**
   * `knowsCapabilities`: the server was given the clients' own capabilities. If it still asks for another one, the request goes to
   * the call, so that a stateless client learns what it must declare.
   */
  constructor(clients: Clients, { knowsCapabilities }: { readonly knowsCapabilities: boolean }) {
    this.#clients = clients
    this.#knowsCapabilities = knowsCapabilities
  }

  /** The server keeps the roots that it was given, so it must ask again when another client that has roots calls. */
  calls(session: SessionId, connection: McpConnection | null): void {
    this.latest = session
    if (this.#rootsOf === undefined || this.#rootsOf === session || !this.#accepts(session, 'roots/list')) return
    this.#rootsOf = session
    connection?.notify(notificationText('notifications/roots/list_changed'))
  }

  forget(session: SessionId): void {
    if (this.latest === session) this.latest = undefined
  }

  /** `session` is undefined if no client could answer. */
  ask(connection: McpConnection, method: string, on: InFlightCall | null): Guess {
    const inFlight = on === null ? connection.callsInFlight() : [on]
    const able = inFlight.filter(({ party }) => this.#knowsCapabilities || this.#accepts(party.origin?.session, method))
    const free = able.filter((call) => !this.#open.get(call))
    const candidates = free.length > 0 ? free : able
    // A server asks soon after a call begins, and takes up the calls of one tool in order.
    const newest = candidates.at(-1)
    const tool = newest && toolNameOf(newest.party)
    const call = candidates.find(({ party }) => toolNameOf(party) === tool)
    const idle = inFlight.length === 0 && this.#accepts(this.latest, method) ? this.latest : undefined
    const session = call?.party.origin?.session ?? idle
    if (method === 'roots/list') this.#rootsOf = session ?? null
    if (call === undefined) return { call, session, blocked: inFlight }
    const count = (by: number): void => void this.#open.set(call, (this.#open.get(call) ?? 0) + by)
    return { call, session, blocked: [...inFlight, { pause: () => count(1), resume: () => count(-1) }] }
  }

  #accepts(session: SessionId | undefined, method: string): boolean {
    const client = session && this.#clients.find(session)
    const capability = capabilityFor(method)
    return !!client && (capability === undefined || objectAt(client.capabilities, capability) !== undefined)
  }
}

type Guess = {
  readonly call: InFlightCall | undefined
  readonly session: SessionId | undefined
  readonly blocked: RequestRoute['calls']
}
