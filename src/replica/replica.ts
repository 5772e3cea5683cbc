/**
 * The driver of one replica. It feeds the lifecycle with commands, connection statuses and ticks, performs its effects, publishes
 * its status, and admits calls by that same status. It decides nothing itself.
 */
import type { Call, CallListener, Outcome } from '../mcp/calls/call.ts'
import { toolNameOf } from '../mcp/routing/demand.ts'
import { isSubscribed } from '../mcp/upstream/connection/clients.ts'
import type { EndpointState } from '../mcp/upstream/server/endpoint-set.ts'
import type { ActiveUser, ConnectionStatus, Users } from '../mcp/upstream/server/connections.ts'
import { hasOneProcessPerUser } from '../mcp/upstream/server/owners.ts'
import { timeOf } from '../mcp/upstream/server/call-time.ts'
import { StderrTail } from '../process/child/stderr-tail.ts'
import { describeStartFailure } from '../process/child/spawn-failure.ts'
import type { ConnectionOwner, ConnectionProviders, Launch, Upstreams } from '../mcp/upstream/upstreams.ts'
import type { ConfiguredServer } from '../model/configured-server.ts'
import { isPersonal } from '../model/credential-references.ts'
import type { NodeId, ServerName, SessionId } from '../model/ids.ts'
import { OperatingError } from '../model/operating-error.ts'
import { acceptsCalls, reasonFor, reasonForCallers, refusalOf } from '../model/replica.ts'
import { unreachable } from '../std/assert.ts'
import type { Clock, Timer } from '../std/clock.ts'
import { deferred, type Deferred } from '../std/deferred.ts'
import type { JsonText } from '../std/json-text.ts'
import type { Log } from '../std/log/log.ts'
import type { Random } from '../std/random.ts'
import { sameValue } from '../std/same-value.ts'
import { LightSignal, type Signal } from '../std/signal.ts'
import { within } from '../std/within.ts'
import { accountsTriedMax, tryAccounts } from './account-trial.ts'
import { ReplicaLifecycle } from './lifecycle.ts'
import { isReady, type Command, type Effect, type Instance, type Observation, type ReplicaStatus } from './model.ts'
import { Mover, type OtherNodes } from './mover.ts'
import { prepareLaunch, type StartProviders } from './start-steps.ts'
import { Traffic } from './traffic.ts'

export type Providers = StartProviders & ConnectionProviders & { readonly otherNodes?: OtherNodes }

export type ReplicaOptions = {
  readonly node: NodeId
  readonly upstreams: Pick<Upstreams, 'connect' | 'kill' | 'clients' | 'limits' | 'programs'>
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
  readonly mover: Mover
  readonly #options: ReplicaOptions
  readonly #lifecycle: ReplicaLifecycle
  readonly #traffic = new WeakMap<Instance, Traffic>()
  readonly #stopSignals = new WeakMap<Instance, LightSignal>()
  /** Effects can cause events, whose own effects queue up behind them. */
  readonly #effects: Effect[] = []
  #isPerforming = false
  /** Where every call goes while the replica has nothing to wait for and nothing to choose. */
  #direct: Traffic | null = null
  #announced: { readonly instance: Instance | null; readonly status: ReplicaStatus } | null = null
  #timer: { readonly at: number; readonly timer: Timer } | null = null
  #nextEvent: Deferred<void> | null = null
  #queued = 0
  /** The last users of an instance that has stopped or fallen asleep. Their accounts can still prove a new version. */
  #lastUsers: readonly ActiveUser[] = []

  constructor(name: ServerName, options: ReplicaOptions) {
    this.name = name
    this.#options = options
    const { upstreams, random } = options
    this.#lifecycle = new ReplicaLifecycle({
      usageOf: (each) => this.trafficOf(each),
      hasQueue: () => this.#queued > 0,
      limits: upstreams.limits,
      random,
    })
    this.mover = new Mover({
      node: options.node,
      server: name,
      replica: this.#lifecycle,
      usersOf: (instance) => this.#usersOf(instance),
      isSharedInUse: () => this.#instancesInUse.some((each) => this.trafficOf(each).connections?.main?.isUsed),
      isPinnedHere: (session) => this.#isPinnedHere(session),
      onSwitched: (from, sessions) => {
        for (const session of sessions) this.trafficOf(from).sessions.delete(session)
        for (const session of sessions) if (this.#isPinnedHere(session)) this.adopt(session)
      },
      otherNodes: () => options.providers?.().otherNodes,
      onHandedOver: () => options.onChange(name),
      clock: options.clock,
      log: options.log.child({ server: name }),
    })
  }

  get state(): Readonly<Omit<ReplicaLifecycle, 'handle'>> {
    return this.#lifecycle
  }

  /** The state shows the result as soon as this returns. */
  command(command: Command): void {
    this.#handle(command)
  }

  /** Resolves once no instance is stopping. */
  async stopped(): Promise<void> {
    while ([...this.state.instances].some(({ phase }) => phase === 'stopping')) await this.#afterNextEvent()
  }

  call(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    const { clock } = this.#options
    const { current } = this.state
    const endsAt = call.timeoutMs === null ? null : clock.monotonic() + call.timeoutMs
    const attempt =
      this.#direct?.call(call, listener, cancelled) ??
      this.#admit(call, listener, cancelled) ??
      this.#queue(call, listener, cancelled)
    return attempt.then((outcome) => {
      // The call still waited for its process when an update in place stopped the instance.
      const isUnsent = outcome.kind === 'not-sent' || outcome.kind === 'rejected'
      if (!isUnsent || outcome.error.code !== 'server-unavailable' || current?.phase !== 'stopping') return outcome
      const timeoutMs = endsAt === null ? null : Math.floor(endsAt - clock.monotonic())
      if (this.state.current === null || (timeoutMs ?? 1) <= 0) return outcome
      return this.call({ ...call, timeoutMs }, listener, cancelled)
    })
  }

  /** The users who have a process here and a recent call. */
  activeUsers(): ActiveUser[] {
    const users = this.#instancesInUse.flatMap((instance) => this.#usersOf(instance)?.active() ?? [])
    return [...new Map(users.map((user) => [user.key, user])).values()]
  }

  /** Starts a user's process in advance, if there is free room. Resolves with null once it is ready. */
  async startFor(user: ActiveUser): Promise<OperatingError | null> {
    for (let instance = this.state.current; instance !== null; instance = this.state.current) {
      // The user would otherwise move to a version that is about to be replaced.
      if (this.state.trial?.failure === null) {
        await this.#afterNextEvent()
        continue
      }
      if (instance.phase === 'sleeping') {
        if (instance.isOpen) await this.#afterNextEvent()
        else this.#observe({ kind: 'needed', instance })
        continue
      }
      const users = isConnected(instance) ? this.#usersOf(instance) : undefined
      if (users === undefined) break
      if (user.isBesideShared === true) this.trafficOf(instance).connections?.main?.keep()
      const failure = await this.trafficOf(instance).keepAwake(users.start(user, new LightSignal()))
      // An update may have replaced the instance meanwhile.
      if (instance === this.state.current) return failure
    }
    const message = `server ${this.name} cannot start a user's process on this node now`
    return new OperatingError('server-unavailable', message, { retry: 'elsewhere' })
  }

  /** The instance that holds the session's state. */
  holderOf(session: SessionId): Instance | null {
    if (this.state.instances.size === 1) return this.state.current
    const holds = (old: Instance): boolean => isReady(old) && this.trafficOf(old).sessions.has(session)
    return this.state.draining.find(holds) ?? this.state.current
  }

  /** The session is pinned to this node. Its subscriptions need the server awake. */
  adopt(session: SessionId, instance = this.holderOf(session)): void {
    if (instance === null) return
    this.trafficOf(instance).adopt(session)
    const client = instance.phase === 'sleeping' ? this.#options.upstreams.clients.find(session) : undefined
    if (client !== undefined && isSubscribed(client, this.name)) this.#observe({ kind: 'needed', instance })
  }

  trafficOf(instance: Instance): Traffic {
    let traffic = this.#traffic.get(instance)
    if (traffic !== undefined) return traffic
    traffic = new Traffic(instance, {
      clock: this.#options.clock,
      isPinnedHere: (session) => this.#isPinnedHere(session),
      hasUsers: () => this.mover.hasUsers(instance),
      maySleep: () => this.#lifecycle.idleMs !== null,
      onDrained: () => this.#observe({ kind: 'tick' }),
    })
    this.#traffic.set(instance, traffic)
    return traffic
  }

  /** Returns null if the call is accepted, but has to wait for the server to start. */
  #admit(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> | null {
    const { current, published } = this.state
    if (current === null || published === null) return Promise.resolve(notHere(this.name))
    const refusal = refusalOf(published, 'serving')
    if (refusal !== null) return Promise.resolve(unavailable(reasonForCallers(refusal)))
    const instance = this.#instanceFor(call, current)
    if (instance.phase === 'sleeping') {
      const answer = this.trafficOf(instance).connections?.answerClosed(call)
      if (answer) return answer
      if (!instance.isOpen) this.#observe({ kind: 'needed', instance })
    }
    return isConnected(instance) ? this.trafficOf(instance).call(call, listener, cancelled) : null
  }

  async #queue(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    const { clock } = this.#options
    const timeoutMs = this.state.current === null ? 0 : timeOf(call, this.state.current.spec.server)
    const endsAt = clock.monotonic() + timeoutMs
    this.#queued += 1
    try {
      for (;;) {
        await within(this.#afterNextEvent(), { clock, ms: endsAt - clock.monotonic(), cancelled })
        if (cancelled.aborted) return { kind: 'cancelled' }
        const leftMs = Math.floor(endsAt - clock.monotonic())
        if (leftMs <= 0) return unavailable(`server ${this.name} did not start within ${timeoutMs} ms`)
        const outcome = this.#admit(
          call.timeoutMs === null ? call : { ...call, timeoutMs: leftMs },
          listener,
          cancelled,
        )
        // oxlint-disable-next-line typescript/return-await -- The call leaves the queue when it is admitted.
        if (outcome !== null) return outcome
      }
    } finally {
      this.#queued -= 1
      if (this.#queued === 0 && this.state.postponed !== null) this.#observe({ kind: 'tick' })
    }
  }

  /** Only a user who has not been switched yet and a pinned session stay on a replaced instance, for the tools that it has. */
  #instanceFor(call: Call, current: Instance): Instance {
    const isOnlyNew = (old: Instance): boolean => {
      const tool = toolNameOf(call)
      return tool !== null && !lists(old, tool) && lists(current, tool)
    }
    const old = this.mover.holderOf(call)
    if (old !== undefined && isConnected(old) && !isOnlyNew(old)) return old
    if (old !== undefined) this.mover.switchNow(call)
    if (call.origin === null) return current
    const holder = this.holderOf(call.origin.session) ?? current
    if (holder === current) return current
    if (!call.origin.isContinued || hasOneProcessPerUser(holder.spec.server)) {
      this.trafficOf(holder).sessions.delete(call.origin.session)
      return current
    }
    return isOnlyNew(holder) ? current : holder
  }

  #observe(observation: Observation): void {
    if (this.#handle(observation)) this.#options.onChange(this.name)
  }

  /**
   * Returns whether the node should look at the replica again. An event that an effect has caused leaves that, and the rest of the
   * work, to the event before it.
   */
  #handle(event: Command | Observation): boolean {
    const effects = this.#lifecycle.handle(event, this.#options.clock.monotonic())
    this.#effects.push(...effects)
    const { current, published, instances } = this.state
    const isDirect = current !== null && published !== null && acceptsCalls(published, 'serving')
    this.#direct = isDirect && instances.size === 1 && isConnected(current) ? this.trafficOf(current) : null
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
    const { connections, sessions } = this.trafficOf(instance)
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
        if (instance.phase === 'serving' && connections?.closeIfUnused()) this.#observe({ kind: 'slept', instance })
        return
      case 'stop':
        this.#rememberUsers(instance)
        if (connections === null) return this.#onStopped(instance)
        return void connections.stop().finally(() => this.#onStopped(instance))
      case 'kill':
        return this.#options.upstreams.kill(name)
      case 'move-users':
        if (connections?.main?.isUsed && this.state.current)
          this.trafficOf(this.state.current).connections?.main?.keep()
        return this.mover.replaced(instance)
      case 'hand-over':
        for (const session of sessions) if (this.#isPinnedHere(session)) this.adopt(session, this.state.current)
        return
      default:
        return unreachable(kind)
    }
  }

  #reconfigure(instance: Instance): void {
    const { volume } = instance.spec.server
    this.trafficOf(instance).table.reconfigure()
    if (instance !== this.state.current) return
    if (volume) this.#options.providers?.().volumes?.resize(this.name, volume.bytesMax)
    // The published record holds some of the settings.
    this.#announced = null
  }

  async #check(instance: Instance): Promise<void> {
    const problem = (await this.trafficOf(instance).connections?.checkHealth()) ?? null
    this.#observe({ kind: 'checked', instance, problem })
  }

  /** A version of a personal server that is on trial has started only once an account has. */
  async #onStatus(instance: Instance, status: ConnectionStatus): Promise<void> {
    const isUntried = (): boolean => instance === this.state.trial?.instance && !isReady(instance)
    const next = status.status === 'ready' && status.isUnverified && isUntried() && this.#usersOf(instance)
    const active = next ? this.activeUsers() : []
    const users = active.length > 0 ? active.slice(0, accountsTriedMax) : this.#lastUsers
    if (!next || users.length === 0) return this.#observe({ kind: 'status', instance, status })
    const reason = await tryAccounts(this.name, users, next)
    if (isReady(instance)) return
    this.#observe({
      kind: 'status',
      instance,
      status: reason === null ? status : { ...status, status: 'failed', reason },
    })
  }

  #rememberUsers(instance: Instance): void {
    const active = isPersonal(instance.spec.server) ? (this.#usersOf(instance)?.active() ?? []) : []
    if (active.length > 0) this.#lastUsers = active.slice(0, accountsTriedMax)
  }

  get #instancesInUse(): Instance[] {
    const { current, draining } = this.state
    return current === null ? [] : [current, ...draining]
  }

  #usersOf(instance: Instance): Users | undefined {
    return this.trafficOf(instance).connections?.users
  }

  #onStopped(instance: Instance): void {
    this.#stopSignalOf(instance).abort()
    this.#observe({ kind: 'stopped', instance })
  }

  #stopSignalOf(instance: Instance): LightSignal {
    const signal = this.#stopSignals.get(instance) ?? new LightSignal()
    this.#stopSignals.set(instance, signal)
    return signal
  }

  /** Runs the start steps of an instance that has no connections yet. */
  #prepare(instance: Instance): void {
    const { name } = this
    const fail = (error: unknown): void => {
      const { offer, isolation } = instance
      const reason = `server ${name} ${describeStartFailure(error)}`
      this.#options.log.warn('upstream-ended', { server: name, reason })
      this.#observe({ kind: 'status', instance, status: { status: 'failed', reason, offer, isolation } })
    }
    const fetching = <Result>(what: string, work: Promise<Result>): Promise<Result> => {
      const onEnded = (): void =>
        this.#observe({ kind: 'step', instance, phase: 'starting', reason: `server ${name} is starting` })
      this.#observe({ kind: 'step', instance, phase: 'fetching', reason: reasonFor.fetching(name, what) })
      work.then(onEnded, onEnded)
      return work
    }
    try {
      const stopped = (): Signal => this.#stopSignalOf(instance)
      const {
        providers,
        upstreams: { programs },
      } = this.#options
      const latest = (): ConfiguredServer => instance.spec.server
      const launch = prepareLaunch({ ...providers?.(), programs, spec: instance.launched, latest, stopped, fetching })
      if (launch instanceof Promise) launch.then((prepared) => this.#connect(instance, prepared)).catch(fail)
      else this.#connect(instance, launch)
    } catch (error) {
      fail(error)
    }
  }

  #connect(instance: Instance, launch: Launch): void {
    if (instance.phase === 'stopping') return
    const { name, state } = this
    const traffic = this.trafficOf(instance)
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
        if (state.instances.size > 1) this.#observe({ kind: 'tick' })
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
      if (before.instance === instance || (instance !== null && !isReady(instance))) return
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
      this.#observe({ kind: 'tick' })
    }
    this.#timer = at === Infinity ? null : { at, timer: clock.after(Math.max(0, at - clock.monotonic()), tick) }
  }

  #afterNextEvent(): Promise<void> {
    return (this.#nextEvent ??= deferred()).promise
  }

  #isPinnedHere(session: SessionId): boolean {
    return this.#options.upstreams.clients.find(session)?.pins.get(this.name) === this.#options.node
  }
}

export function notHere(server: ServerName): Outcome & { readonly error: OperatingError } {
  const message = `server ${server} does not run on this node`
  return { kind: 'not-sent', error: new OperatingError('not-here', message, { retry: 'elsewhere' }) }
}

function unavailable(message: string): Outcome {
  return { kind: 'not-sent', error: new OperatingError('server-unavailable', message, { retry: 'elsewhere' }) }
}

function isConnected({ phase }: Instance): boolean {
  return phase === 'serving' || phase === 'trial'
}

function lists({ offer }: Instance, tool: string): boolean {
  return offer?.tools.includes(JSON.stringify(tool)) === true
}
