import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { LightSignal } from '../../../std/signal.ts'
import type { Call } from '../../calls/call.ts'
import { toolNameOf } from '../../routing/demand.ts'
import type { ServerInstance } from './server-instance.ts'

/**
 * The instances of one server on this node. `current` takes the calls. During an update a candidate starts beside it, and the
 * instance that it replaces keeps serving its pinned sessions for a while.
 */
export class ServerSlot {
  readonly #options: SlotOptions
  #current: ServerInstance | undefined
  #candidate: ServerInstance | undefined
  /** Replaced instances that still serve sessions. The signal ends the wait for those. */
  readonly #draining = new Map<ServerInstance, LightSignal>()
  readonly #stopping = new Set<ServerInstance>()

  constructor(options: SlotOptions) {
    this.#options = options
  }

  get current(): ServerInstance | undefined {
    return this.#current
  }

  get isDraining(): boolean {
    return this.#draining.size > 0
  }

  /** Every instance that has not stopped yet. */
  all(): ServerInstance[] {
    const instances = [this.#current, this.#candidate, ...this.#draining.keys(), ...this.#stopping]
    return instances.filter((instance) => instance !== undefined)
  }

  /** The instance that holds the session's state. */
  holderOf(session: SessionId): ServerInstance | undefined {
    for (const old of this.#draining.keys()) if (old.sessions.has(session) && old.isReady) return old
    return this.#current
  }

  /** Only a pinned session stays on a replaced instance, and only for tools that the instance has. */
  instanceFor(call: Call): ServerInstance | undefined {
    if (this.#draining.size === 0 || call.origin === null) return this.#current
    const holder = this.holderOf(call.origin.session)
    if (!call.origin.isContinued) {
      holder?.sessions.delete(call.origin.session)
      return this.#current
    }
    const tool = toolNameOf(call)
    return tool !== null && !lists(holder, tool) && lists(this.#current, tool) ? this.#current : holder
  }

  /** Whether the session should hear the instance's notifications. Two instances may be subscribed on its behalf. */
  isAudible(instance: ServerInstance, session: SessionId): boolean {
    return instance === this.#current ? this.holderOf(session) === instance : instance !== this.#candidate
  }

  /** Whether a session would lose state if the instance stopped. A call in flight may be about to pin its session. */
  hasSessions(instance: ServerInstance): boolean {
    if (!instance.isReady || instance.sessions.size === 0) return false
    return instance.isBusy || [...instance.sessions].some(this.#options.isPinnedHere)
  }

  /** Makes the instance current at once. Resolves when it may start. */
  async replace(
    next: ServerInstance,
    { graceMs, mayOverlap }: { graceMs: number; mayOverlap: boolean },
  ): Promise<void> {
    if (this.#current !== undefined) next.succeed(this.#current)
    const stopped = this.clear(graceMs, next)
    if (!(mayOverlap && graceMs > 0 && [...this.#stopping].some(({ isBusy }) => isBusy))) await stopped
  }

  stage(candidate: ServerInstance): void {
    this.discard(this.#candidate)
    this.#candidate = candidate
  }

  discard(candidate: ServerInstance | undefined): void {
    if (candidate === undefined || candidate !== this.#candidate) return
    this.#candidate = undefined
    void this.#stop(candidate, 0)
  }

  /** A replaced instance that still runs, so that a rollback can return to it. */
  findDraining(matches: (server: ConfiguredServer) => boolean): ServerInstance | undefined {
    return [...this.#draining.keys()].find((old) => old.isReady && matches(old.server))
  }

  /** Makes the candidate, or a draining instance, current. Resolves when the previous one serves no more sessions. */
  async promote(next: ServerInstance, times: DrainTimes): Promise<void> {
    const previous = this.#current
    if (next === this.#candidate) this.#candidate = undefined
    this.#draining.get(next)?.abort()
    this.#draining.delete(next)
    this.#current = next
    previous?.setRole('standby')
    next.setRole('serving')
    if (previous === undefined) return
    next.succeed(previous)
    await this.#drain(previous, times)
  }

  /** Stops every instance, and leaves `next` in their place. Resolves when they have stopped. */
  async clear(graceMs: number, next?: ServerInstance): Promise<void> {
    const instances = this.all()
    for (const wait of this.#draining.values()) wait.abort()
    this.#draining.clear()
    this.#candidate = undefined
    this.#current = next
    await Promise.all(instances.map((instance) => this.#stop(instance, graceMs)))
  }

  async #drain(old: ServerInstance, { drainMs, graceMs }: DrainTimes): Promise<void> {
    const { clock } = this.#options
    const signal = new LightSignal()
    this.#draining.set(old, signal)
    const endsAt = clock.monotonic() + drainMs
    // A pin is replicated shortly after the session's first result, so one check without sessions proves nothing.
    let emptyChecks = 0
    while (old.sessions.size > 0 && emptyChecks < 2 && clock.monotonic() < endsAt) {
      await pause(Math.min(sessionCheckMs, endsAt - clock.monotonic()), { clock, signal })
      if (signal.aborted) return
      emptyChecks = this.hasSessions(old) ? 0 : emptyChecks + 1
    }
    this.#draining.delete(old)
    for (const session of old.sessions) if (this.#options.isPinnedHere(session)) this.#current?.adopt(session)
    void this.#stop(old, graceMs)
  }

  async #stop(instance: ServerInstance, graceMs: number): Promise<void> {
    this.#stopping.add(instance)
    try {
      await instance.stop(graceMs)
    } finally {
      if (this.#stopping.delete(instance) && this.all().length === 0) this.#options.onEmpty()
    }
  }
}

export type SlotOptions = {
  readonly clock: Clock
  readonly isPinnedHere: (session: SessionId) => boolean
  /** The last instance has stopped. */
  readonly onEmpty: () => void
}

/** A replaced instance serves its sessions for up to `drainMs`. Its calls in flight then have `graceMs` to finish. */
export type DrainTimes = { readonly drainMs: number; readonly graceMs: number }

export const sessionCheckMs = 250

function lists(instance: ServerInstance | undefined, tool: string): boolean {
  return instance?.upstream.status.offer?.tools.includes(JSON.stringify(tool)) === true
}
