/**
 * All processes and connections of one running server that belong to single owners (owners.ts), in one flat table by
 * the owner's key. The key of a principal or an account is that of its credential.
 *
 * A process has a _host_ (`ServerUpstreams`): the server as one endpoint or one account sees it, with its listings and
 * its filters. Most servers have one host. Whatever concerns a session or an owner goes directly to
 * this table, not through the hosts.
 */
import type { SessionId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import type { CapacityClaim } from '../../../process/pool.ts'
import type { Timer } from '../../../std/clock.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import { notSent } from '../connection/unanswered.ts'
import type { Mask } from '../mask.ts'
import type { ActiveUser, Users } from './connections.ts'
import { activeAmong, callerOwner, type Owner } from './owners.ts'
import { ServerProcess } from './server-process.ts'
import type { ServerUpstreams as Host } from './server-upstreams.ts'

export type ClientNotification = { readonly method: string; readonly params: JsonText | null }

export class ProcessTable {
  /** Those that take calls. A key has several if it is used at several hosts. */
  readonly #byKey = new Map<string, readonly ServerProcess[]>()
  readonly #hosts = new Set<Host>()
  /** Subscribed sessions that wait for capacity. */
  readonly #adoptions = new Map<SessionId, { readonly host: Host; readonly timer: Timer }>()
  readonly #revoked = new WeakSet<ServerProcess>()
  #unwatch: (() => void)[] | null = null
  /** Also true of a key that is too new for this node, so it is only a reason to ask again. */
  #mayHaveEnded: (key: string) => boolean = () => false

  /** How many count against `isolatedMax` and are not closed. */
  get size(): number {
    return this.#rows.filter(({ isActive }) => isActive).length
  }

  find(key: string, host: Host): ServerProcess | undefined {
    return this.#byKey.get(key)?.find((row) => row.host === host)
  }

  usedBy(session: SessionId, host: Host): ServerProcess | undefined {
    return this.find(session, host) ?? host.openProcesses.find(({ sessions }) => sessions.has(session))
  }

  delete(row: ServerProcess): void {
    const others = this.#byKey.get(row.key)?.filter((each) => each !== row) ?? []
    if (others.length > 0) this.#byKey.set(row.key, others)
    else this.#byKey.delete(row.key)
  }

  /** Returns the owner's process, with capacity for it, and adds one if necessary. */
  use(host: Host, owner: Owner, isContinued: boolean, claim: CapacityClaim): ServerProcess | OperatingError {
    const { pool, server } = host.options
    if (host.isStopped) return notSent(server.name, 'is being stopped').error
    return pool.use(this.find(owner.key, host), { quota: host.quota, claim }, () => {
      const process = new ServerProcess(host, owner, isContinued)
      this.#byKey.set(owner.key, [...(this.#byKey.get(owner.key) ?? []), process])
      host.members.add(process)
      host.options.account?.processes.add(process)
      this.#unwatch ??= this.#watchCallers(host)
      // A call that has waited for its server may outlive its key. Subscribing makes the node report ended keys again.
      queueMicrotask(() => this.#mayHaveEnded(process.credential) && host.options.processes?.onRevoked(() => {})())
      return process
    })
  }

  /** Like `use`. If another version of the server has the user's volume, the call takes it away. */
  useForCall(host: Host, owner: Owner, isContinued: boolean, claim: CapacityClaim): ServerProcess | OperatingError {
    if (this.find(owner.key, host) === undefined)
      for (const rival of host.options.pool.rivalsOf(host.quota, owner.key)) void rival.remove()
    return this.use(host, owner, isContinued, claim)
  }

  /**
   * Like `use`, but refuses if another version of the server has the user's volume, which only a call may take away.
   * The refusal counts as a lack of capacity, so users move to the new version one by one.
   */
  useIfFree(host: Host, owner: Owner, claim: CapacityClaim): ServerProcess | OperatingError {
    const { pool, server } = host.options
    if (pool.rivalsOf(host.quota, owner.key).length === 0) return this.use(host, owner, true, claim)
    return new OperatingError('overloaded', `the user's volume is in use by another version of server ${server.name}`)
  }

  /** Whether the process was stopped because its credential has ended. */
  isRevoked(process: ServerProcess): boolean {
    return this.#revoked.has(process) && this.#mayHaveEnded(process.credential)
  }

  /** Starts a user's process in advance. See `Users`. */
  start(host: Host, { key, context, owner }: ActiveUser, cancelled: AbortSignal): Promise<OperatingError | null> {
    const { server, version, pool } = host.options
    return pool.advanceStarts.run(async () => {
      const isKnown = (owner === undefined) === sharingOf(server).keepsUserState
      if (cancelled.aborted || !isKnown) return notSent(server.name, 'does not need the process').error
      const process = this.useIfFree(host, owner ? { ...owner, key } : callerOwner(server, key, version), 'free')
      if (process instanceof OperatingError) return process
      process.actFor(context?.principal)
      const failure = await process.during(() => process.loop.open())
      // It leaves no backoff behind for the first call.
      if (failure !== null && !process.wasCalled && !process.hasSubscribers) void process.remove()
      return failure
    })
  }

  /** Opens the process that a subscribed session needs. If there is no capacity, the host tries again later. */
  adopt(host: Host, owner: Owner, session: SessionId): void {
    const { clock, limits } = host.options
    if (host.isStopped) return
    const isKnown = this.find(owner.key, host) !== undefined
    const process = this.useIfFree(host, owner, 'any')
    this.#cancelAdoption(session)
    if (process instanceof OperatingError) {
      const timer = clock.after(limits.isolatedRetryAfterMs, () => host.adopt(session))
      return void this.#adoptions.set(session, { host, timer })
    }
    process.join(session)
    if (!isKnown) void process.loop.open()
    else if (!process.loop.isActive) process.loop.reopenLater()
  }

  /** What the replica's mover needs. */
  usersWith({ keyOf, start }: Pick<Users, 'keyOf' | 'start'>): Users {
    return {
      keyOf,
      start,
      keys: () => [...this.#byKey.keys()],
      active: () =>
        activeAmong([...this.#byKey.values()].flatMap((rows) => rows.findLast(({ user }) => user)?.user ?? [])),
      end: (key) => {
        // A credential's process whose sessions may still need it stays until the instance stops.
        const mayEnd = ({ owner, sessions }: ServerProcess): boolean =>
          owner.kind !== 'credential' || sessions.size === 0
        const rows = this.#byKey.get(key)?.filter(mayEnd) ?? []
        for (const row of rows) void row.remove()
        return [...new Set(rows.flatMap(({ sessions }) => [...sessions]))]
      },
    }
  }

  /** Who may have state on a connection of their own: a principal's id, or without one the key of the connection. */
  owners(): string[] {
    const used = this.#rows.filter(({ wasCalled, user }) => wasCalled && user !== null)
    return used.map(({ user, key }) => user?.principal?.id ?? key)
  }

  /** The masks of the connections that this principal's calls use. */
  masksOf(principal: string | null): Mask[] {
    return Array.from(this.#hosts, ({ options }) => options)
      .filter(({ account }) => !account || (account.account.principal?.id ?? null) === principal)
      .map(({ mask }) => mask)
  }

  /** The settings have changed. Most are read when they are needed; this applies those that are not. */
  reconfigure(): void {
    for (const host of this.#hosts) host.reconfigure()
  }

  notify(session: SessionId, notification: ClientNotification): void {
    const text = notificationText(notification.method, notification.params ?? undefined)
    for (const host of this.#hosts) if (host.admits(notification)) this.usedBy(session, host)?.notify(text)
  }

  /** Another node now serves the session, or another host than `only`. Its own process ends once its calls have. */
  release(session: SessionId, only?: Host): void {
    for (const host of only ? [only] : this.#hosts) {
      const isExpected = this.find(session, host)?.awaitsOwner === true
      for (const process of host.openProcesses) process.leave(session)
      if (!isExpected) this.#forget(session, host, { now: false })
      host.main?.sessions.release(session)
    }
  }

  sessionsEnded(ended: ReadonlySet<SessionId>, only?: Host): void {
    for (const host of only ? [only] : this.#hosts) {
      host.main?.sessions.sessionsEnded(ended)
      for (const { shared, sessions } of host.openProcesses) {
        const used = shared ? [...sessions].filter((session) => ended.has(session) && sessions.delete(session)) : []
        if (used.length > 0) shared?.sessionsEnded(new Set(used))
      }
      for (const session of ended) this.#forget(session, host, { now: true })
    }
  }

  addHost(host: Host): void {
    this.#hosts.add(host)
  }

  /** Resolves when no process or socket of the host is left. */
  async stopHost(host: Host): Promise<void> {
    host.isStopped = true
    host.lists.stop()
    for (const [session, adoption] of this.#adoptions) if (adoption.host === host) this.#cancelAdoption(session)
    await Promise.all([host.listings.stop(), ...[...host.members].map((process) => process.remove({ now: true }))])
    this.#hosts.delete(host)
    if (this.#hosts.size > 0) return
    for (const unwatch of this.#unwatch ?? []) unwatch()
    this.#unwatch = null
  }

  get #rows(): ServerProcess[] {
    return [...this.#byKey.values()].flat()
  }

  /**
   * A process ends with the credential that it serves, and a caller's also when another node has started one for it.
   */
  #watchCallers({ options: { processes, server } }: Host): (() => void)[] {
    if (processes === undefined) return []
    return [
      processes.onRevoked((hasEnded) => {
        this.#mayHaveEnded = hasEnded
        for (const row of this.#rows) {
          if (!hasEnded(row.credential)) continue
          this.#revoked.add(row)
          void row.remove({ now: true })
        }
      }),
      processes.onMoved((name, key) => {
        for (const row of (name === server.name && this.#byKey.get(key)) || []) if (!row.awaitsOwner) void row.remove()
      }),
    ]
  }

  #forget(session: SessionId, host: Host, when: { readonly now: boolean }): void {
    if (this.#adoptions.get(session)?.host === host) this.#cancelAdoption(session)
    host.lists.forget(session)
    void this.find(session, host)?.remove(when)
    host.options.onSessionGone?.(session)
  }

  #cancelAdoption(session: SessionId): void {
    this.#adoptions.get(session)?.timer.cancel()
    this.#adoptions.delete(session)
  }
}
