import type { CallSessions } from '../../../mcp/calls/affinity.ts'
import { homeOf } from '../../../mcp/routing/choose.ts'
import type { View } from '../../../mcp/routing/view.ts'
import type { StateReader } from '../../cluster-state/reader.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import type { ServerName, SessionId } from '../../../model/ids.ts'

/**
 * Moves subscriptions off a failed node. If a node has no usable replica of the server in two consecutive checks, the
 * leader pins the session to another node, which subscribes again. A broken link alone does not move a pin. A call of
 * the session may move it sooner.
 */
export class SubscriptionFailover {
  readonly #options: FailoverOptions
  #timer: Timer | null = null
  /** Pins whose node was unusable at the last check. Bounded by the sessions that have subscriptions. */
  #suspect: ReadonlySet<string> = new Set()

  constructor(options: FailoverOptions) {
    this.#options = options
  }

  start(): void {
    this.#timer = this.#options.clock.after(checkIntervalMs, () => {
      this.#check()
      this.start()
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }

  #check(): void {
    const { state, isLeader } = this.#options
    const suspect = new Set<string>()
    const sessions = isLeader() ? state.clientSessions() : []
    for (const { id, subscriptions } of sessions) {
      if (subscriptions.length === 0) continue
      for (const server of new Set(subscriptions.map((subscription) => subscription.server)))
        if (!this.#isKept(id, server)) suspect.add(`${id} ${server}`)
    }
    this.#suspect = suspect
  }

  /** Moves the pin if its node was also unusable at the last check. */
  #isKept(session: SessionId, server: ServerName): boolean {
    const { view, sessions } = this.#options
    const pin = sessions.pinOf(session, server)
    const best = homeOf(view, server, { key: session, pin })
    if (best === undefined || best === pin || (pin !== undefined && view.awayOf(server, pin) === 'alive')) return true
    if (this.#suspect.has(`${session} ${server}`)) sessions.pin(session, server, best)
    return false
  }
}

export type FailoverOptions = {
  readonly state: Pick<StateReader, 'clientSessions'>
  readonly view: View
  readonly sessions: Pick<CallSessions, 'pinOf' | 'pin'>
  readonly isLeader: () => boolean
  readonly clock: Pick<Clock, 'after'>
}

const checkIntervalMs = 2000
