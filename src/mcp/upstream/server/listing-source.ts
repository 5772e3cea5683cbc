/**
 * One connection of each host supplies its listings and its status. That is the node's main connection
 * (`main-connection.ts`), or for an account the user's own process (`account-listings.ts`). This is what they have in
 * common.
 */
import type { Offer } from '../../../model/server/offer.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { sharingOf, type Sharing } from '../../../model/server/sharing.ts'
import { sameValue } from '../../../std/same-value.ts'
import { loopIn, relayedTrail, type Trail } from '../../protocol/cluster-trail.ts'
import { handshakeOf } from '../connection/handshake.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import { ListingTracker } from '../listings/listing-tracker.ts'
import type { ListKind } from '../listings/listings.ts'
import type { ConnectionStatus } from './connections.ts'
import type { PendingCall } from './health-monitor.ts'
import type { HostOptions } from './server-upstreams.ts'

export type SourceOptions = HostOptions & {
  /** Calls that reach the same server over other connections. */
  readonly otherCalls: ReadonlySet<PendingCall>
  /** Whether the server's `allow` and `deny` patterns let an entry pass. */
  readonly isListed: (kind: ListKind, name: string) => boolean
  /** `offer` is not filtered yet. */
  onStatus(status: ConnectionStatus): void
}

export abstract class ListingSource {
  status: ConnectionStatus
  /** As the latest handshake has shown it. */
  sharing: Sharing
  protected readonly stopped = new AbortController()
  protected tracker: ListingTracker | null = null
  readonly #options: SourceOptions

  constructor(options: SourceOptions) {
    this.#options = options
    this.sharing = sharingOf(options.server)
    this.status = this.closedStatus(null)
  }

  abstract open(): void
  /** Closes until the next `open`, and reports nothing. */
  abstract close(): void
  abstract stop(): Promise<void>
  /** Ends its process if nobody relies on it. Returns the exits that another process should wait for. */
  abstract standBy(): readonly Promise<void>[]
  /** Fetches the entries that earlier filters have dropped. A process on standby returns for that. */
  abstract relist(): void
  /** Another process has failed to start, and none runs. Finds out whether the server starts at all, after `exits`. */
  abstract verify(exits: readonly Promise<void>[]): void

  markStale(kinds: readonly ListKind[]): void {
    this.tracker?.markStale(kinds)
  }

  /** Resolves once the listings reflect every change announced so far. */
  settled(): Promise<void> {
    return this.tracker?.settled() ?? Promise.resolve()
  }

  report(change: Partial<ConnectionStatus>): void {
    if (this.stopped.signal.aborted) return
    const before = this.status
    this.status = { ...before, ...change }
    if (change.status === 'failed' || !sameValue(before, this.status)) this.#options.onStatus(this.status)
  }

  /** Fetches the connection's listings, and follows their changes. Resolves with a function that reports it as ready. */
  async track(connection: McpConnection): Promise<() => void> {
    const { server, log, clock, limits, isListed, links } = this.#options
    this.untrack()
    this.tracker = new ListingTracker({
      server: server.name,
      log,
      clock,
      limits,
      isRemote: server.link.kind === 'http' && !server.api,
      isListed,
      sharedTools: links.sharedTools,
      ask: (method, params) => connection.ask(method, params),
      checkTrail: (trail) => this.#checkTrail(connection, trail),
      changed: (offer) => this.report({ offer }),
    })
    const offer = await this.tracker.start(connection.initialize)
    return () => {
      this.sharing = sharingOf(server, handshakeOf(connection))
      this.report({ status: 'ready', reason: '', cause: null, wait: null, offer, isolation: this.sharing.isolation })
    }
  }

  protected untrack(): void {
    this.tracker?.end()
    this.tracker = null
  }

  /** Pinning must see a changed definition even if no client lists the tools, so it rules out a standby. */
  protected get mayStandBy(): boolean {
    const { status, reason } = this.status
    return status === 'ready' && reason === '' && (this.#options.latest().pinning ?? 'off') === 'off'
  }

  protected closedStatus(offer: Offer | null): ConnectionStatus {
    const { isolation } = this.sharing
    return { status: 'starting', reason: `server ${this.#options.server.name} is starting`, offer, isolation }
  }

  #checkTrail(connection: McpConnection, trail: Trail): Trail {
    const { server } = this.#options
    const clusterId = this.#options.clusterId?.()
    if (!clusterId) return trail
    const loop = loopIn(trail, clusterId, server.name, this.#options.latest().groups)
    if (loop === null) return relayedTrail(trail, clusterId, server.name)
    connection.fail(loop)
    throw new OperatingError('server-failed', `server ${server.name} ${loop}`)
  }
}
