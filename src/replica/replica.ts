/**
 * A replica is one server on one node. This class drives its state machine (lifecycle.ts): it passes in commands,
 * connection statuses and ticks, performs the effects, and publishes the status. It decides nothing itself. `calls.ts`
 * admits calls by that same status, and `mover.ts` moves the users.
 */
import type { Call } from '../mcp/calls/call.ts'
import { isSubscribed } from '../mcp/upstream/connection/clients.ts'
import type { EndpointState } from '../mcp/upstream/server/endpoint-set.ts'
import type { ActiveUser, ConnectionStatus } from '../mcp/upstream/server/connections.ts'
import { StderrTail } from '../process/child/stderr-tail.ts'
import { describeStartFailure } from '../process/child/spawn-failure.ts'
import type { ConnectionOwner, ConnectionProviders, Launch, Upstreams } from '../mcp/upstream/upstreams.ts'
import { isPersonal } from '../model/server/credential-references.ts'
import { hasUserVolumes } from '../model/server/volume.ts'
import type { NodeId, ServerName, SessionId } from '../model/ids.ts'
import { OperatingError } from '../model/operating-error.ts'
import { reasonFor } from '../model/server/replica.ts'
import { unreachable } from '../std/assert.ts'
import type { Clock, Timer } from '../std/clock.ts'
import type { JsonText } from '../std/json/json-text.ts'
import type { Log } from '../std/log/log.ts'
import type { Random } from '../std/random.ts'
import { sameValue } from '../std/same-value.ts'
import { accountsTriedMax, tryAccounts, tryVolumes, type TrialUsers } from './user-trial.ts'
import { ReplicaCalls } from './calls.ts'
import type { Instance } from './instance.ts'
import { ReplicaLifecycle } from './lifecycle.ts'
import type { Command, Effect, Observation, ReplicaStatus } from './model.ts'
import { Mover, type OtherNodes } from './mover.ts'
import { prepareLaunch, type StartProviders } from './start-steps.ts'
import { Traffic, type TrafficOptions } from './traffic.ts'

export type Providers = StartProviders & ConnectionProviders & { readonly otherNodes?: OtherNodes }

export type ReplicaOptions = {
  readonly node: NodeId
  readonly upstreams: Pick<Upstreams, 'connect' | 'kill' | 'clients' | 'limits' | 'programs' | 'pool'>
  /** Read at each start. Outside a node there are none. */
  readonly providers?: () => Providers
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
  /** Called for every change of what the node says about the replica. */
  onStatus(server: ServerName, status: ReplicaStatus): void
  /** The lifecycle may have moved on, other than by a command. */
  onChange(server: ServerName): void
  onEndpoint(server: ServerName, state: EndpointState): void
  onReplacementFailed?(server: ServerName, reason: string): void
  /** Delivers a server message that belongs to a session but not to a call. */
  notifySession(session: SessionId, notification: { readonly server: ServerName; readonly message: JsonText }): void
}

export class Replica {
  readonly name: ServerName
  readonly stderr = new StderrTail()
  readonly calls: ReplicaCalls
  readonly mover: Mover
  readonly #options: ReplicaOptions
  readonly #lifecycle: ReplicaLifecycle
  /** Effects can cause events, whose own effects queue up behind them. */
  readonly #effects: Effect[] = []
  #isPerforming = false
  #announced: { readonly instance: Instance | null; readonly status: ReplicaStatus } | null = null
  #timer: { readonly at: number; readonly timer: Timer } | null = null
  #nextEvent: PromiseWithResolvers<void> | null = null
  /**
   * The last users of an instance that has stopped or fallen asleep. Their accounts can still be used to test a new
   * version.
   */
  #lastUsers: readonly ActiveUser[] = []
  /** The users whose volumes a canary is being tested with, by canary. */
  readonly #usersOnTrial = new Map<Instance, Set<string>>()

  constructor(name: ServerName, options: ReplicaOptions) {
    this.name = name
    this.#options = options
    const { upstreams, clock, random } = options
    const traffic: TrafficOptions = {
      clock,
      isPinnedHere: (session) => this.isPinnedHere(session),
      maySleep: () => this.#lifecycle.idleMs !== null,
      onDrained: () => this.observe({ kind: 'tick' }),
    }
    this.#lifecycle = new ReplicaLifecycle({
      newTraffic: (instance) => new Traffic(instance, traffic),
      hasQueue: () => this.calls.hasQueue,
      hasUsers: (instance) => this.mover.hasUsers(instance),
      limits: upstreams.limits,
      random,
    })
    this.calls = new ReplicaCalls(this, clock, upstreams.pool.startTurns)
    this.mover = new Mover(this, options)
  }

  get state(): Readonly<Omit<ReplicaLifecycle, 'handle'>> {
    return this.#lifecycle
  }

  /** The state shows the result as soon as this returns. */
  command(command: Command): void {
    this.#handle(command)
  }

  observe(observation: Observation): void {
    if (this.#handle(observation)) this.#options.onChange(this.name)
  }

  afterNextEvent(): Promise<void> {
    return (this.#nextEvent ??= Promise.withResolvers()).promise
  }

  /** Resolves once no instance is stopping. */
  async stopped(): Promise<void> {
    while ([...this.state.instances].some(({ phase }) => phase === 'stopping')) await this.afterNextEvent()
  }

  /** The users who have a process here and a recent call. */
  activeUsers(): ActiveUser[] {
    const users = this.state.inUse.flatMap((instance) => instance.traffic.users?.active() ?? [])
    return [...new Map(users.map((user) => [user.key, user])).values()]
  }

  /** The users whose accounts can be used to test a new version. */
  latestUsers(): readonly ActiveUser[] {
    const active = this.activeUsers()
    return active.length > 0 ? active.slice(0, accountsTriedMax) : this.#lastUsers
  }

  /**
   * Starts a user's process in advance, if there is free capacity. Resolves with null once it is ready. The replica
   * then stays awake for as long as `expectsUsers` holds.
   */
  async startFor(user: ActiveUser, expectsUsers: () => boolean): Promise<OperatingError | null> {
    for (let instance = this.state.current; instance !== null; instance = this.state.current) {
      // The user would otherwise move to a version that is about to be replaced.
      if (this.state.trial?.failure === null) {
        await this.afterNextEvent()
        continue
      }
      if (instance.phase === 'sleeping') {
        if (instance.isOpen) await this.afterNextEvent()
        else this.observe({ kind: 'needed', instance })
        continue
      }
      const users = instance.isConnected ? instance.traffic.users : undefined
      if (users === undefined) break
      if (user.isBesideShared === true) instance.traffic.connections?.main?.keep()
      const failure = await instance.traffic.keepAwake(users.start(user, new AbortController().signal), expectsUsers)
      // An update may have replaced the instance meanwhile.
      if (instance === this.state.current) return failure
    }
    const message = `server ${this.name} cannot start a user's process on this node now`
    return new OperatingError('server-unavailable', message, { retry: 'elsewhere' })
  }

  /** Such a call waits for the result. It would otherwise start the old version again, and take the volume back. */
  isUserOnTrial(call: Call): boolean {
    if (this.#usersOnTrial.size === 0) return false
    const key = this.state.current?.traffic.users?.keyOf(call) ?? ''
    return this.#usersOnTrial.values().some((keys) => keys.has(key))
  }

  /** The instance that holds the session's state. */
  holderOf(session: SessionId): Instance | null {
    if (this.state.instances.size === 1) return this.state.current
    const holds = (old: Instance): boolean => old.isReady && old.traffic.sessions.has(session)
    return this.state.draining.find(holds) ?? this.state.current
  }

  /** The session is pinned to this node. Its subscriptions need the server awake. */
  adopt(session: SessionId, instance = this.holderOf(session)): void {
    if (instance === null) return
    instance.traffic.adopt(session)
    const client = instance.phase === 'sleeping' ? this.#options.upstreams.clients.find(session) : undefined
    if (client !== undefined && isSubscribed(client, this.name)) this.observe({ kind: 'needed', instance })
  }

  isPinnedHere(session: SessionId): boolean {
    return this.#options.upstreams.clients.find(session)?.pins.get(this.name) === this.#options.node
  }

  /**
   * Returns whether the node should look at the replica again. If an effect has caused this event, it only queues its
   * own effects and returns false. The outer call does the rest.
   */
  #handle(event: Command | Observation): boolean {
    const { current: before } = this.state
    const effects = this.#lifecycle.handle(event, this.#options.clock.monotonic())
    if (before !== null && this.state.current !== null && before !== this.state.current) {
      this.mover.countUsersOf(before)
      before.traffic.endStreams()
    }
    this.#effects.push(...effects)
    if (this.#isPerforming) return false
    this.#isPerforming = true
    try {
      for (let effect = this.#effects.shift(); effect; effect = this.#effects.shift()) this.#perform(effect)
    } finally {
      this.#isPerforming = false
    }
    this.mover.reconcile()
    this.#armTimer()
    this.#nextEvent?.resolve()
    this.#nextEvent = null
    this.#announce()
    return event.kind !== 'tick' || effects.some(({ kind }) => kind !== 'sleep')
  }

  #perform(effect: Effect): void {
    const { name } = this
    if (effect.kind === 'log') return this.#options.log[effect.level](effect.event, { server: name, ...effect.fields })
    if (effect.kind === 'replacement-failed') return this.#options.onReplacementFailed?.(name, effect.reason)
    const { instance, kind } = effect
    const { connections, sessions } = instance.traffic
    switch (kind) {
      case 'start':
        if (instance.phase === 'stopping') return
        return connections === null ? this.#prepare(instance) : connections.open()
      case 'check':
        return void this.#check(instance)
      case 'reconfigure':
        return this.#reconfigure(instance)
      case 'sleep':
        this.#rememberUsers(instance)
        if (instance.phase === 'serving' && connections?.closeIfUnused()) this.observe({ kind: 'slept', instance })
        return
      case 'stop':
        this.#rememberUsers(instance)
        if (connections === null) return this.#onStopped(instance)
        return void connections.stop().finally(() => this.#onStopped(instance))
      case 'kill':
        return this.#options.upstreams.kill(name)
      case 'move-users':
        return this.mover.replaced(instance)
      case 'hand-over':
        for (const session of sessions) if (this.isPinnedHere(session)) this.adopt(session, this.state.current)
        return
      default:
        return unreachable(kind)
    }
  }

  #reconfigure(instance: Instance): void {
    const { volume } = instance.spec.server
    instance.traffic.table.reconfigure()
    if (instance !== this.state.current) return
    if (volume) this.#options.providers?.().volumes?.resize(this.name, volume.bytesMax)
    // The published record holds some of the settings.
    this.#announced = null
  }

  async #check(instance: Instance): Promise<void> {
    const { connections, users } = instance.traffic
    let problem = (await connections?.checkHealth()) ?? null
    // The first users may have come during the canary phase.
    if (problem === null && instance.isUnverified && users !== undefined && instance !== this.state.current)
      problem = await tryAccounts(this.name, this.#trialUsers(), users)
    const { current } = this.state
    const keepsVolumes = current !== instance && [current, instance].every((each) => hasUserVolumes(each?.spec.server))
    if (problem === null && keepsVolumes && current !== null && !instance.isUnverified && users !== undefined)
      problem = await tryVolumes(this.name, current.traffic.users?.active() ?? [], (user) => {
        this.#usersOnTrial.getOrInsert(instance, new Set()).add(user.key)
        this.mover.endProcess(user.key, current)
        return users.start(user, new AbortController().signal)
      })
    this.#usersOnTrial.delete(instance)
    this.observe({ kind: 'checked', instance, problem })
  }

  /** A canary of a personal server counts as started only once it has started with a user's account. */
  async #onStatus(instance: Instance, status: ConnectionStatus): Promise<void> {
    const isUntried = instance === this.state.trial?.instance && !instance.isReady
    const next = status.status === 'ready' && status.isUnverified && isUntried && instance.traffic.users
    if (!next) return this.observe({ kind: 'status', instance, status })
    const reason = await tryAccounts(this.name, this.#trialUsers(), next)
    if (instance.isReady) return
    const result: ConnectionStatus = reason === null ? status : { ...status, status: 'failed', reason }
    this.observe({ kind: 'status', instance, status: result })
  }

  #trialUsers(): TrialUsers {
    const otherNodes = this.#options.providers?.().otherNodes
    return { own: this.latestUsers(), ofOtherNodes: async () => (await otherNodes?.latestUsersOf(this.name)) ?? [] }
  }

  #rememberUsers(instance: Instance): void {
    const active = isPersonal(instance.spec.server) ? (instance.traffic.users?.active() ?? []) : []
    if (active.length > 0) this.#lastUsers = active.slice(0, accountsTriedMax)
  }

  #onStopped(instance: Instance): void {
    instance.traffic.stopped.abort()
    this.observe({ kind: 'stopped', instance })
  }

  /** Runs the start steps of an instance that has no connections yet. */
  #prepare(instance: Instance): void {
    const { name } = this
    const fail = (error: unknown): void => {
      const { offer, isolation } = instance
      const reason = `server ${name} ${describeStartFailure(error)}`
      this.#options.log.warn('upstream-ended', { server: name, reason })
      this.observe({ kind: 'status', instance, status: { status: 'failed', reason, offer, isolation } })
    }
    const fetching = <Result>(what: string, work: Promise<Result>): Promise<Result> => {
      const onEnded = (): void =>
        this.observe({ kind: 'step', instance, phase: 'starting', reason: `server ${name} is starting` })
      this.observe({ kind: 'step', instance, phase: 'fetching', reason: reasonFor.fetching(name, what) })
      work.then(onEnded, onEnded)
      return work
    }
    try {
      const { providers, upstreams } = this.#options
      const launch = prepareLaunch({ ...providers?.(), programs: upstreams.programs, instance, fetching })
      if (launch instanceof Promise) launch.then((prepared) => this.#connect(instance, prepared)).catch(fail)
      else this.#connect(instance, launch)
    } catch (error) {
      fail(error)
    }
  }

  #connect(instance: Instance, launch: Launch): void {
    if (instance.phase === 'stopping') return
    const { name, state } = this
    const { traffic } = instance
    if (instance === state.trial?.instance) traffic.stderr = new StderrTail()
    // During an update, two instances may be subscribed on a session's behalf.
    const isAudible = (session: SessionId): boolean =>
      instance === state.current ? this.holderOf(session) === instance : instance !== state.trial?.instance
    const owner: ConnectionOwner = {
      latest: () => instance.spec.server,
      table: traffic.table,
      stderr: traffic.stderr === null ? [this.stderr] : [this.stderr, traffic.stderr],
      refusals: { record: traffic.refusals, server: { name, isRegistered: instance.spec.source === 'api' } },
      onStatus: (status) => void this.#onStatus(instance, status),
      onUnauthenticated: () => {
        // A credential that comes from the caller says nothing about the instance.
        traffic.isLockedOut = !isPersonal(instance.spec.server) && !instance.spec.server.forwardHeaders
        if (state.instances.size > 1) this.observe({ kind: 'tick' })
      },
      onEndpoint: (endpoint) => instance === state.current && this.#options.onEndpoint(name, endpoint),
      notifySession: (session, message) =>
        isAudible(session) && this.#options.notifySession(session, { server: name, message }),
    }
    traffic.connections = this.#options.upstreams.connect(launch, owner, this.#options.providers?.() ?? {})
    traffic.connections.open()
  }

  /** A record also holds settings of the definition, so a new instance is announced even with the same status. */
  #announce(): void {
    const { published: status, current: instance } = this.state
    const before = this.#announced
    if (status !== null && before !== null && sameValue(before.status, status))
      if (before.instance === instance || (instance !== null && !instance.isReady)) return
    this.#announced = status && { instance, status }
    if (status !== null) this.#options.onStatus(this.name, status)
  }

  #armTimer(): void {
    const { clock } = this.#options
    const at = this.state.wakeAt
    if (at === (this.#timer?.at ?? Infinity)) return
    this.#timer?.timer.cancel()
    const tick = (): void => {
      this.#timer = null
      this.observe({ kind: 'tick' })
    }
    this.#timer = at === Infinity ? null : { at, timer: clock.after(Math.max(0, at - clock.monotonic()), tick) }
  }
}
