import { Budget } from '../../../std/budget.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { refusalOfSlot } from '../../../model/over-share.ts'
import type { Configuration } from '../../../cluster/raft/configuration.ts'
import type { RaftStatus } from '../../../cluster/raft/effects.ts'
import { isMember } from '../../../cluster/raft/quorum.ts'
import type { MemberEvent } from '../../../cluster/gossip/effects.ts'
import type { DrainStatus } from '../../cluster/drain/draining-members.ts'

/**
 * Delivers gossip, Raft and feature events to the subscribers on this node. A subscriber that falls behind is ended
 * with `overloaded`, so it never sees a gap.
 */
export class ClusterEvents {
  readonly #now: () => number
  readonly #feeds = new Set<Feed>()
  readonly #slots = new Budget(feedsMax)
  #leader: string | null = null
  #configuration: Configuration | null = null
  /** The latest configuration that is not joint. */
  #settled: Configuration | null = null
  /** Why autopilot is changing a node's role. Reported with the next event for that node. */
  #explained: { readonly node: NodeId; readonly why: string } | null = null
  #isStopped = false

  /** `now` returns the wall time in ms. */
  constructor(now: () => number) {
    this.#now = now
  }

  get hasSubscribers(): boolean {
    return this.#feeds.size > 0
  }

  /** Sends a feature's event to the subscribers of `/v1/events` on this node, with the current `time` added. */
  publish(kind: string, data: Readonly<Record<string, unknown>>): void {
    if (this.#feeds.size > 0) this.#emit({ time: this.#now(), ...data, kind })
  }

  memberChanged({ kind, node, generation, incarnation, by }: MemberEvent): void {
    const told = kind === 'refuted' ? 'alive' : kind
    this.#emit({ kind: told, time: this.#now(), node, generation, incarnation, by })
  }

  drainingChanged(node: NodeId, kind: DrainStatus): void {
    this.#emit({ kind, time: this.#now(), node })
  }

  raftChanged(raft: RaftStatus | null): void {
    if (raft === null) return
    const { leader, term, configuration, isConfigurationCommitted } = raft
    if (leader !== this.#leader) {
      this.#leader = leader
      this.#emit({ kind: 'leader-changed', time: this.#now(), leader, term })
    }
    if (!isConfigurationCommitted || sameMembers(configuration, this.#configuration)) return
    const isFirst = this.#configuration === null
    this.#configuration = configuration
    const { voters, votersOutgoing, learners } = configuration
    if (!isFirst) this.#emit({ kind: 'configuration-changed', time: this.#now(), voters, votersOutgoing, learners })
    if (votersOutgoing.length > 0) return
    if (this.#settled !== null) this.#emitChanges(this.#settled, configuration)
    this.#settled = configuration
  }

  /** Records the reason for an upcoming change to the node. Null means that the change was not made. */
  explain(node: NodeId, why: string | null): void {
    this.#explained = why === null ? null : { node, why }
  }

  #emitChanges(from: Configuration, to: Configuration): void {
    for (const node of to.voters) if (!from.voters.includes(node)) this.#emitChange('promoted', node)
    for (const node of to.learners) if (from.voters.includes(node)) this.#emitChange('demoted', node)
    for (const node of [...from.voters, ...from.learners]) if (!isMember(to, node)) this.#emitChange('removed', node)
  }

  #emitChange(kind: 'promoted' | 'demoted' | 'removed', node: NodeId): void {
    const reason = this.#explained?.node === node ? this.#explained.why : null
    if (reason !== null) this.#explained = null
    this.#emit({ kind, time: this.#now(), node, reason })
  }

  /** Subscribes to future events. Fails with `overloaded`. */
  open(holder = ''): ClusterEventsView {
    if (this.#isStopped) throw new OperatingError('stopped', 'events: this node is stopping')
    const share = { limit: 'eventStreams', what: 'event streams' }
    const refusal = refusalOfSlot(this.#slots, holder, share, { retry: 'elsewhere' })
    if (refusal !== undefined) throw refusal
    const feed: Feed = { holder, waiting: [], isClosed: false, ended: null, taker: null }
    this.#feeds.add(feed)
    this.#slots.charge(holder)
    return {
      take: () => take(feed),
      close: () => this.#end(feed, null),
    }
  }

  stop(): void {
    this.#isStopped = true
    for (const feed of this.#feeds) this.#end(feed, new OperatingError('stopped', 'events: this node is stopping'))
  }

  #emit(event: ClusterEventView): void {
    for (const feed of this.#feeds) {
      feed.waiting.push(event)
      feed.taker?.resolve()
      if (feed.waiting.length <= waitingMax) continue
      this.#end(
        feed,
        new OperatingError('overloaded', `the subscriber fell more than ${waitingMax} events behind; reconnect`),
      )
    }
  }

  #end(feed: Feed, why: OperatingError | null): void {
    if (this.#feeds.delete(feed)) this.#slots.release(feed.holder)
    feed.isClosed = true
    feed.ended ??= why
    feed.taker?.resolve()
  }
}

/** `time` is this node's wall clock in milliseconds. */
export type ClusterEventView = { readonly kind: string; readonly time: number; readonly [field: string]: unknown }

export type ClusterEventsView = {
  /**
   * Waits for events; empty once closed. Rejects with `overloaded` if the subscriber falls behind, or with `stopped`.
   */
  take(): Promise<readonly ClusterEventView[]>
  close(): void
}

type Feed = {
  readonly holder: string
  waiting: ClusterEventView[]
  isClosed: boolean
  ended: OperatingError | null
  taker: PromiseWithResolvers<void> | null
}

/** The limits on subscribers and on the events queued for each. */
const feedsMax = 512
const waitingMax = 8192

async function take(feed: Feed): Promise<readonly ClusterEventView[]> {
  if (feed.waiting.length === 0 && !feed.isClosed) {
    feed.taker = Promise.withResolvers()
    await feed.taker.promise
    feed.taker = null
  }
  if (feed.ended !== null) throw feed.ended
  return feed.waiting.splice(0)
}

function sameMembers(a: Configuration, b: Configuration | null): boolean {
  const text = ({ voters, votersOutgoing, learners }: Configuration): string =>
    [voters, votersOutgoing, learners].map((ids) => ids.join(' ')).join(',')
  return b !== null && text(a) === text(b)
}
