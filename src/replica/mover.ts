/**
 * When a replica is updated or leaves its node, each user or session with a process of its own (an owner) may have to
 * move to a new process. This class tracks those owners, asks `process/moves.ts` for the next moves after every change,
 * and performs them. It decides nothing itself.
 */
import type { Call } from '../mcp/calls/call.ts'
import type { ActiveUser } from '../mcp/upstream/server/connections.ts'
import { activeMs, callerKeyOf } from '../mcp/upstream/server/owners.ts'
import type { NodeId, ServerName, SessionId } from '../model/ids.ts'
import { isHandingOver, nextMoves } from '../process/moves.ts'
import type { OwnerPosition, Move, NextProcess, Place, Destinations } from '../process/moves.ts'
import type { Timer } from '../std/clock.ts'
import { ExpiringMap } from '../std/expiring-map.ts'
import type { Instance } from './instance.ts'
import type { Replica, ReplicaOptions } from './replica.ts'

/** How a replica that is leaving its node, or trying a new version, reaches the other nodes. */
export type OtherNodes = {
  /** The latest users of the server's other replicas. Never rejects. */
  latestUsersOf(server: ServerName): Promise<readonly ActiveUser[]>
  /** Null unless the replica is leaving. */
  targetsOf(server: ServerName): Pick<Destinations, 'others' | 'expectsMore'> | null
  /** The key by which routing could follow the user to another node, or null. */
  routeOf(server: ServerName, user: ActiveUser, endsSessions: boolean): string | null
  /** The one of these nodes that routing would choose for the key. */
  prefer(server: ServerName, route: string, nodes: readonly NodeId[]): NodeId | undefined
  /** Resolves with whether the user's process is ready there. Never rejects. */
  start(node: NodeId, server: ServerName, user: ActiveUser, cancelled: AbortSignal): Promise<boolean>
  /** Resolves once the pin is committed or given up. */
  pin(node: NodeId, server: ServerName, route: string): Promise<unknown>
}

type Tracked = {
  instance: Instance
  user: ActiveUser | undefined
  route: string | null
  next: (NextProcess & { readonly cancelled: AbortController }) | null
  readonly refusedBy: NodeId[]
}

type Departure = {
  readonly endsAt: number
  /** Each node's refusals in a row. */
  readonly failures: Map<NodeId, number>
  moved: number
  isUnderWay: boolean
  /** The replica will not stay until its sessions have ended. */
  endsSessions: boolean
}

export class Mover {
  readonly #replica: Replica
  readonly #options: ReplicaOptions
  readonly #owners = new Map<string, Tracked>()
  /**
   * The users who were active when their instance was replaced. They count as active even while they have no process.
   */
  readonly #updated: ExpiringMap<string, null>
  #departure: Departure | null = null
  #timer: { readonly at: number; readonly timer: Timer } | null = null
  #isReconciling = false

  constructor(replica: Replica, options: ReplicaOptions) {
    this.#replica = replica
    this.#options = options
    this.#updated = new ExpiringMap({ clock: options.clock, max: updatedMax, keptMs: activeMs })
  }

  /** How many users are active, and how many of them are still on a replaced instance. */
  get progress(): { readonly active: number; readonly waiting: number } {
    const { current } = this.#replica.state
    const active = new Set(this.#replica.activeUsers().map(({ key }) => key))
    for (const [key] of this.#updated.entries()) active.add(key)
    const waiting = [...this.#owners.values()].filter(({ instance, user }) => user && instance !== current)
    return { active: active.size, waiting: waiting.length }
  }

  /** Another instance has just become the current one. */
  countUsersOf(replaced: Instance): void {
    for (const { key } of replaced.traffic.users?.active() ?? []) this.#updated.set(key, null)
  }

  /** The replaced instance that still takes the calls of this call's owner. */
  holderOf(call: Call): Instance | undefined {
    return this.#owners.get(this.#ownerOf(call) ?? '')?.instance
  }

  /** Whether the instance still takes the calls of an owner other than a session whose time is not up. */
  hasUsers(instance: Instance): boolean {
    if (instance === this.#replica.state.current) return false
    return [...this.#owners].some(([owner, each]) => each.instance === instance && !this.#isKept(owner, instance))
  }

  /** The instance has been replaced, and takes its owners' calls until they are switched. */
  replaced(instance: Instance): void {
    const { connections, users } = instance.traffic
    if (connections?.main?.isUsed) this.#replica.state.current?.traffic.connections?.main?.keep()
    // An owner who is still on another instance has at most a process here that was started in advance.
    for (const owner of users?.keys() ?? [])
      if (this.#track(owner, instance).instance !== instance) this.endProcess(owner, instance)
  }

  /** The owner's call needs the current instance, so it cannot wait for the move. */
  switchNow(call: Call): void {
    const owner = this.#ownerOf(call)
    if (owner !== undefined) this.#end(owner)
  }

  /**
   * Begins or continues to move users to other nodes, if the replica is leaving. Returns whether any still waits for
   * that.
   */
  handOver({ endsSessions = false } = {}): boolean {
    const endsAt = this.#options.clock.monotonic() + departureMsMax
    if (this.#otherNodes?.targetsOf(this.#replica.name))
      this.#departure ??= { endsAt, failures: new Map(), moved: 0, isUnderWay: false, endsSessions }
    if (endsSessions && this.#departure !== null) this.#departure.endsSessions = true
    this.reconcile()
    return this.#departure?.isUnderWay === true
  }

  reconcile(): void {
    if (this.#isReconciling || (this.#owners.size === 0 && this.#departure === null)) return
    this.#isReconciling = true
    try {
      this.#reconcile()
    } finally {
      this.#isReconciling = false
    }
  }

  get #otherNodes(): OtherNodes | undefined {
    return this.#options.providers?.().otherNodes
  }

  #reconcile(): void {
    const { clock } = this.#options
    const { current } = this.#replica.state
    const wasUnderWay = this.#departure?.isUnderWay === true
    const destinations = current && this.#destinations(current)
    this.#observe()
    if (destinations)
      for (const move of nextMoves(this.#positions(), destinations, clock.monotonic())) this.#perform(move)
    const positions = this.#positions()
    if (this.#departure !== null)
      this.#departure.isUnderWay = destinations !== null && isHandingOver(positions, destinations)
    if (wasUnderWay && this.#departure?.isUnderWay !== true) this.#handedOver(positions)
    if (this.#owners.size === 0) this.#departure = null
    this.#timer?.timer.cancel()
    this.#timer = null
    const awaitsGap = positions.some(({ next }) => next?.state === 'ready' || next?.state === 'failed')
    if (positions.length > 0) this.#reconcileWithin(awaitsGap ? soonMs : pollMs)
  }

  #destinations(current: Instance): Destinations {
    const targets = this.#departure && this.#otherNodes?.targetsOf(this.#replica.name)
    if (!targets) this.#departure = null
    const { endsAt = 0, failures } = this.#departure ?? {}
    const { others = [], expectsMore = false } = targets && this.#options.clock.monotonic() < endsAt ? targets : {}
    const willing = others.filter((node) => (failures?.get(node) ?? 0) < failuresMax)
    const prefer: Destinations['prefer'] = (route, nodes) => this.#otherNodes?.prefer(this.#replica.name, route, nodes)
    return { here: this.#placeOf(current), others: willing, expectsMore, prefer }
  }

  /**
   * Brings the tracked owners up to date: all those of replaced instances, and while the replica leaves the active ones
   * of the current.
   */
  #observe(): void {
    const { current, inUse } = this.#replica.state
    const isLeaving = this.#departure !== null
    const nodes = isLeaving ? this.#otherNodes : undefined
    const known = new Map<Instance, { keys: Set<string>; active: Map<string, ActiveUser> }>()
    for (const instance of inUse) {
      const { users } = instance.traffic
      const active = new Map(users?.active().map((user) => [user.key, user]))
      known.set(instance, { keys: new Set(users?.keys()), active })
      if (isLeaving && instance === current) for (const owner of active.keys()) this.#track(owner, instance)
    }
    for (const [owner, tracked] of this.#owners) {
      const { instance, next } = tracked
      const user = (tracked.user = known.get(instance)?.active.get(owner))
      tracked.route = (user && nodes?.routeOf(this.#replica.name, user, this.#departure?.endsSessions === true)) ?? null
      const isSettled = instance === current && !(isLeaving && user)
      const isRestarting = instance === current && next?.place.version === instance.version
      if (!isRestarting && (isSettled || known.get(instance)?.keys.has(owner) !== true)) this.#forget(owner)
    }
  }

  #positions(): OwnerPosition[] {
    return Array.from(this.#owners, ([owner, { instance, user, route, next, refusedBy }]): OwnerPosition => ({
      owner,
      at: this.#placeOf(instance),
      next,
      activity: user === undefined ? 'none' : user.isBusy ? 'busy' : 'recent',
      isSession: user?.owner?.kind === 'session',
      keptUntil: this.#keptUntil(owner, instance),
      route,
      refusedBy,
    }))
  }

  #perform(move: Move): void {
    const tracked = this.#owners.get(move.owner)
    if (tracked === undefined) return
    const { user, next, route } = tracked
    if (move.kind === 'end') return this.#end(move.owner)
    if (move.kind === 'cancel') return void this.#setNext(tracked, null)
    if (user === undefined) return
    if (move.kind === 'start') return void this.#start(tracked, user, move)
    if (next?.place.version === null && route !== null) return void this.#switchAway(tracked, next.place, route)
    this.#end(move.owner)
    const { current } = this.#replica.state
    if (next?.state !== 'failed' || current === null) return
    // The old process may have held the memory or a lock that the new one needs.
    this.#options.log.info('process-not-started-in-advance', { server: this.#replica.name })
    void this.#start(this.#track(move.owner, current), user, { to: next.place, mayWaitForCapacity: false })
  }

  async #start(tracked: Tracked, user: ActiveUser, move: { to: Place; mayWaitForCapacity: boolean }): Promise<void> {
    const { name: server, state: replica } = this.#replica
    const { to: place, mayWaitForCapacity } = move
    const cancelled = this.#setNext(tracked, { place, state: 'starting', dueAt: Infinity })
    let state: NextProcess['state'] | null = 'ready'
    if (place.version === null) {
      const failures = this.#departure?.failures
      const isBesideShared = replica.inUse.some(({ traffic }) => traffic.connections?.main?.isUsed)
      const isReady = await this.#otherNodes?.start(place.node, server, { ...user, isBesideShared }, cancelled)
      if (cancelled.aborted) return
      failures?.set(place.node, isReady ? 0 : (failures.get(place.node) ?? 0) + 1)
      if (!isReady) tracked.refusedBy.push(place.node)
      if (!isReady) state = null
    } else {
      const problem = replica.current && (await replica.current.traffic.users?.start(user, cancelled))
      if (cancelled.aborted) return
      if (problem) state = problem.code === 'overloaded' && mayWaitForCapacity ? 'no-room' : 'failed'
      if (tracked.instance.version === place.version) state = null
    }
    // An owner whose calls always overlap is switched in the end, and those in flight finish on the old process.
    const dueAt = this.#options.clock.monotonic() + tracked.instance.spec.server.timeoutMaxMs
    this.#setNext(tracked, state && { place, state, dueAt })
    this.#reconcileWithin(soonMs)
  }

  async #switchAway(tracked: Tracked, place: Place, route: string): Promise<void> {
    const cancelled = this.#setNext(tracked, { place, state: 'switched', dueAt: Infinity })
    if (this.#departure !== null) this.#departure.moved += 1
    if (tracked.user !== undefined) this.#updated.delete(tracked.user.key)
    // A session that does not follow a principal gets no new pin. Routing moves it once its replica has ended.
    if (route !== tracked.user?.key) await this.#otherNodes?.pin(place.node, this.#replica.name, route)
    if (cancelled.aborted) return
    this.#setNext(tracked, { place, state: 'switched', dueAt: this.#options.clock.monotonic() + pinSpreadMs })
    this.#reconcileWithin(soonMs)
  }

  #end(owner: string): void {
    const instance = this.#owners.get(owner)?.instance
    this.#forget(owner)
    if (instance !== undefined) this.endProcess(owner, instance)
  }

  /** The sessions that have used the process leave the instance with their user. */
  endProcess(owner: string, { traffic }: Instance): void {
    const sessions = traffic.users?.end(owner) ?? []
    for (const session of sessions) traffic.sessions.delete(session)
    for (const session of sessions) if (this.#replica.isPinnedHere(session)) this.#replica.adopt(session)
  }

  #handedOver(positions: readonly OwnerPosition[]): void {
    const { name: server } = this.#replica
    const left = positions.filter(({ route, next }) => route !== null && next?.state !== 'switched').length
    this.#options.log.info('users-handed-over', { server, moved: this.#departure?.moved ?? 0, left })
    if (this.#departure !== null) this.#departure.moved = 0
    // The listener may command the replica, whose own change may have caused this pass.
    queueMicrotask(() => this.#options.onChange(server))
  }

  #track(owner: string, instance: Instance): Tracked {
    const tracked = this.#owners.get(owner) ?? { instance, user: undefined, route: null, next: null, refusedBy: [] }
    this.#owners.set(owner, tracked)
    return tracked
  }

  #forget(owner: string): void {
    const tracked = this.#owners.get(owner)
    tracked?.next?.cancelled.abort()
    this.#owners.delete(owner)
    if (tracked === undefined || tracked.instance === this.#replica.state.current) return
    // A rollout waits for the last user to leave a replaced instance.
    if (!this.hasUsers(tracked.instance)) queueMicrotask(() => this.#options.onChange(this.#replica.name))
  }

  /** Returns a signal that aborts when the next process changes again. */
  #setNext(tracked: Tracked, next: NextProcess | null): AbortSignal {
    const cancelled = new AbortController()
    tracked.next?.cancelled.abort()
    tracked.next = next && { ...next, cancelled }
    return cancelled.signal
  }

  /** The tracked owner of the call, if a replaced instance takes its calls. */
  #ownerOf(call: Call): string | undefined {
    const { current, draining } = this.#replica.state
    for (const instance of this.#owners.size === 0 ? [] : draining) {
      const owner = instance.traffic.users?.keyOf(call) ?? ''
      if (this.#owners.get(owner)?.instance !== instance || this.#isKept(owner, instance)) continue
      // The user's key stands in for a client that has no process yet, unless it has one on the current instance.
      if (owner !== callerKeyOf(call.context) || (current?.traffic.users?.keyOf(call) ?? owner) === owner) return owner
    }
    return undefined
  }

  #keptUntil(owner: string, { retirement }: Instance): number {
    return retirement !== null && this.#replica.isPinnedHere(owner as SessionId) ? retirement.endsAt : -Infinity
  }

  #isKept(owner: string, instance: Instance): boolean {
    return this.#options.clock.monotonic() < this.#keptUntil(owner, instance)
  }

  #placeOf({ version }: Instance): Place {
    return { node: this.#options.node, version }
  }

  #reconcileWithin(delayMs: number): void {
    const { clock } = this.#options
    const at = clock.monotonic() + delayMs
    if (at >= (this.#timer?.at ?? Infinity)) return
    this.#timer?.timer.cancel()
    const timer = clock.after(delayMs, () => {
      this.#timer = null
      this.reconcile()
    })
    this.#timer = { at, timer }
  }
}

/**
 * Each pass looks at every owner, so this delay lets one pass handle many finished starts. It is also how often a busy
 * owner is checked for a pause between its calls.
 */
const soonMs = 20
const pollMs = 250
/** How long other nodes may still send a user's calls here after the pin has moved. */
const pinSpreadMs = 1000
const departureMsMax = 600_000
const updatedMax = 100_000
/** After this many refusals in a row, a node is assumed to be unable to run the server. */
const failuresMax = 8
