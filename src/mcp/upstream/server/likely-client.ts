import type { SessionId } from '../../../model/ids.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import { capabilityFor, objectAt } from '../../protocol/modern.ts'
import { isWork, toolNameOf } from '../../routing/demand.ts'
import type { Clients } from '../connection/clients.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import type { InFlightCall } from '../connection/requests.ts'
import type { RequestRoute } from '../connection/server-requests.ts'

/**
 * Several clients of one caller may share a process. When that process sends a request, such as a question for the
 * user, it may not say for which call. This class guesses the client. A wrong guess only shows the request to another
 * call of the same caller, and the response still reaches the request that it answers.
 */
export class LikelyClient {
  /** The session of the most recent call. */
  latest: SessionId | undefined
  readonly #clients: Clients
  readonly #knowsCapabilities: boolean
  /** How many requests each call has open. */
  readonly #open = new WeakMap<InFlightCall, number>()
  /** The requests that each call has answered. `turn` orders the answers of all calls. */
  readonly #answered = new WeakMap<InFlightCall, Map<string, Answered>>()
  #turns = 0
  /** The session whose roots the server has; null if none could give them, and undefined if it has never asked. */
  #rootsOf: SessionId | null | undefined

  /**
   * `knowsCapabilities`: the server was given the clients' own capabilities. If it still asks for another one, the
   * request goes to the call, so that a stateless client learns what it must declare.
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

  /**
   * `inFlight` holds the calls that may have caused the request, oldest first. `session` is undefined if no client
   * could answer.
   */
  ask(method: string, inFlight: readonly InFlightCall[]): Guess {
    const willing = inFlight.filter(
      ({ party }) => this.#knowsCapabilities || this.#accepts(party.origin?.session, method),
    )
    // A list or a completion hardly ever asks, and a stateless client cannot answer during one.
    const working = willing.filter(({ party }) => isWork(party.method))
    const able = working.length > 0 ? working : willing
    const free = able.filter((call) => !this.#open.get(call))
    const candidates = this.#withRoundsLeft(free.length > 0 ? free : able)
    // Prefer the newest call's tool, because a server asks soon after a call begins. Among the calls of that tool, take
    // the one that has answered least, because a server works through them in order.
    const newest = candidates.at(-1)
    const tool = newest && toolNameOf(newest.party)
    const answered = (of: InFlightCall): Answered => this.#answered.get(of)?.get(method) ?? unasked
    const [call] = candidates
      .filter(({ party }) => toolNameOf(party) === tool)
      .sort((a, b) => answered(a).count - answered(b).count || answered(a).turn - answered(b).turn)
    const idle = inFlight.length === 0 && this.#accepts(this.latest, method) ? this.latest : undefined
    const session = call?.party.origin?.session ?? idle
    if (method === 'roots/list') this.#rootsOf = session ?? null
    if (call === undefined) return { call, session, blocked: inFlight }
    const count = (by: number): void => void this.#open.set(call, (this.#open.get(call) ?? 0) + by)
    const resume = (): void => {
      count(-1)
      this.#turns += 1
      const byMethod = this.#answered.get(call) ?? new Map<string, Answered>()
      if (capabilityFor(method) !== undefined)
        this.#answered.set(call, byMethod.set(method, { count: answered(call).count + 1, turn: this.#turns }))
    }
    return { call, session, blocked: [...inFlight, { pause: () => count(1), resume }] }
  }

  /** Leaves out a call that has answered many requests, if another call of its session has not. */
  #withRoundsLeft(calls: readonly InFlightCall[]): readonly InFlightCall[] {
    const hasRounds = (call: InFlightCall): boolean =>
      [...(this.#answered.get(call)?.values() ?? [])].reduce((sum, { count }) => sum + count, 0) < roundsMax
    const sessions = new Set(calls.filter((call) => hasRounds(call)).map(({ party }) => party.origin?.session))
    return calls.filter((call) => hasRounds(call) || !sessions.has(call.party.origin?.session))
  }

  #accepts(session: SessionId | undefined, method: string): boolean {
    const client = session && this.#clients.find(session)
    const capability = capabilityFor(method)
    return !!client && (capability === undefined || objectAt(client.capabilities, capability) !== undefined)
  }
}

type Answered = { readonly count: number; readonly turn: number }

/** The SDK's stateless client gives up on a call after ten rounds of input. */
const roundsMax = 8
const unasked: Answered = { count: 0, turn: 0 }

type Guess = {
  readonly call: InFlightCall | undefined
  readonly session: SessionId | undefined
  readonly blocked: RequestRoute['calls']
}
