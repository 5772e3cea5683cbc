/**
 * The port between a replica and its connections. The replica decides when a server starts, restarts, sleeps and stops,
 * what is published about it, and whether a call is admitted. The connections carry calls, and report what happens to
 * them. The processes of single owners are in the instance's `ProcessTable`.
 */
import type { SessionId } from '../../../model/ids.ts'
import type { Offer } from '../../../model/server/offer.ts'
import type { Isolation } from '../../../model/server/sharing.ts'
import type { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { ErrorStatus } from '../../../model/requested-wait.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import type { Refusal } from '../connection/mcp-connection.ts'
import type { EndpointState } from './endpoint-set.ts'
import type { Owner } from './owners.ts'

/**
 * All connections of one definition of a server: the main one, which supplies the listings, and those of single
 * clients.
 */
export type Connections = {
  /**
   * Makes one attempt to connect, unless one is connected or under way. It ends with a `ready` or a `failed` status.
   */
  open(): void
  /**
   * Closes everything until the next `open`, and reports nothing. Returns false instead if a client would lose state.
   */
  closeIfUnused(): boolean
  /** Closes everything for good. Resolves when no process, socket or timer is left. */
  stop(): Promise<void>
  /** Called only while the last status is `ready`. */
  call(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome>
  /**
   * The outcome of a call that needs no connection, such as a list, a ping or a denied tool. Null for any other call.
   */
  answerClosed(call: Call): Promise<Outcome> | null
  /** Checks the server now. Resolves with null if it passed, or else with the cause. */
  checkHealth(): Promise<string | null>
  /** The session is pinned to this node, so its subscriptions are restored here. */
  adopt(session: SessionId): void
  /** Filters the server's listings down to what clients may see. */
  allowed(offer: Offer): Offer
  /** Only for a server with several endpoints. */
  states?(): readonly EndpointState[]
  /** Why the server's lists are incomplete or out of date, masked. */
  readonly listProblems: readonly string[]
  /** Unset if every caller has a connection of its own. */
  readonly main?: { readonly isUsed: boolean; keep(): void } | undefined
  /** Unset if no process or connection can start without a call. */
  readonly users?: Users | undefined
}

/**
 * The processes that belong to single owners, by the owner's key. That of a principal or an account is its
 * credential's.
 */
export type Users = {
  keys(): readonly string[]
  /** The key of the process that the call would use, if it uses one of these. */
  keyOf(call: Call): string
  /** Those with a process and a recent call or a subscription, the most recent first. */
  active(): readonly ActiveUser[]
  /**
   * Starts the user's process in advance, through the start queue and without evicting. Resolves with null once it is
   * ready, and never rejects. The code `server-failed` suggests that the server's definition is at fault, and
   * `overloaded` means that there is no capacity.
   */
  start(user: ActiveUser, cancelled: AbortSignal): Promise<OperatingError | null>
  /**
   * Like `start`, for a personal server. It only tests that the account connects, even if the pool is full. It keeps no
   * process that has had no call.
   */
  readonly tryAccount?: (user: ActiveUser) => Promise<OperatingError | null>
  /** Ends the process once its calls have ended. Returns the sessions that have used it. */
  end(key: string): readonly SessionId[]
}

/** Plain JSON. */
export type ActiveUser = {
  readonly key: string
  /** Holds only the principal. */
  readonly context: RequestContext | undefined
  readonly isBusy: boolean
  /** It has had a call in the last ten seconds. */
  readonly isAtWork?: boolean
  /** Set unless the process is a principal's or an account's. */
  readonly owner?: Omit<Owner, 'key' | 'home'> | undefined
  /** Other callers use the shared process beside it, and will follow to another node. */
  readonly isBesideShared?: boolean
}

/** What is known of why a start failed. `conflict`: the process said that another holds its lock or its port. */
export type Cause = Refusal | 'conflict'

/**
 * What the connections report through `onStatus`.
 *
 * - `starting`: an attempt is under way, or the connections are closed.
 * - `ready`: connected. It is reported again when the listings or the health change.
 * - `failed`: the attempt or the connection has ended. It is reported for every attempt, and the replica decides on the
 *   next.
 */
export type ConnectionStatus = {
  readonly status: 'starting' | 'ready' | 'failed'
  /** One masked sentence, with a line of the process's stderr if any. A ready server has one only if unhealthy. */
  readonly reason: string
  /** Only with `failed`. Code reads this, and people read `reason`. */
  readonly cause?: Cause | null
  /** The response in which the server has put off this start. */
  readonly wait?: ErrorStatus | null
  /** The last listings, filtered. */
  readonly offer: Offer | null
  /** Which sessions share a connection. */
  readonly isolation: Isolation
  /** A `starting` server is connected, but must not be called until its tools are pinned. */
  readonly isWithheld?: true
  /** The server has not shown that it starts here, because only a caller's account can start it. */
  readonly isUnverified?: boolean
}
