/**
 * Moves users from the replaced instances of a replica to the current one, so that no call waits for a start.
 *
 * An active user's calls stay on the old process while the new one starts. The user is switched between two calls, and the old
 * process ends. Those who find no room follow one by one. If there is none even then, or the new process does not start, the user is switched all the same: the old
 * process ends first, and the next call waits for the start.
 */
import type { Call } from '../mcp/calls/call.ts'
import type { ActiveUser, Users } from '../mcp/upstream/server/connections.ts'
import type { SessionId } from '../model/ids.ts'
import type { Clock } from '../std/clock.ts'
import type { Log } from '../std/log/log.ts'
import { pause } from '../std/pause.ts'
import { LightSignal } from '../std/signal.ts'
import type { Instance } from './model.ts'

export type HandoverOptions = {
  readonly current: () => Instance | null
  readonly replaced: () => readonly Instance[]
  readonly usersOf: (instance: Instance) => Users | undefined
  /** These sessions have left the instance with their user. */
  readonly moved: (from: Instance, sessions: readonly SessionId[]) => void
  readonly clock: Clock
  readonly log: Log
}

type Stay = { readonly instance: Instance; readonly user: ActiveUser; readonly ended: LightSignal }

export class Handover {
  readonly #options: HandoverOptions
  /** The users whose calls still go to a replaced instance, by key. */
  readonly #stays = new Map<string, Stay>()

  constructor(options: HandoverOptions) {
    this.#options = options
  }

  /** The replaced instance that still takes the calls of this call's user. */
  holderOf(call: Call): Instance | undefined {
    return this.#stayOf(call)?.instance
  }

  hasUsers(instance: Instance): boolean {
    return [...this.#stays.values()].some((stay) => stay.instance === instance)
  }

  /** Moves the users of a replaced instance, but for those that it keeps. Idle ones' processes end at once, which makes room. */
  begin(instance: Instance, keeps: (key: string) => boolean): void {
    const { current, usersOf, moved } = this.#options
    if (instance.phase === 'stopping') return
    const users = usersOf(instance)
    // A user who is still on an earlier instance has at most a process here that was started in advance.
    const active = (users?.active() ?? []).filter(({ key }) => !this.#stays.has(key) && !keeps(key))
    // A rollback has returned to the instance that these users never left.
    for (const stay of this.#stays.values()) if (stay.instance === current()) this.#drop(stay)
    const stays = active.map((user): Stay => ({ instance, user, ended: new LightSignal() }))
    for (const stay of stays) this.#stays.set(stay.user.key, stay)
    for (const key of users?.keys() ?? [])
      if (this.#stays.get(key)?.instance !== instance && !keeps(key)) moved(instance, users?.end(key) ?? [])
    void this.#moveAll(stays)
  }

  /** The user's call needs the current instance, so it cannot wait for the handover. */
  switchNow(call: Call): void {
    const stay = this.#stayOf(call)
    if (stay !== undefined) this.#switch(stay)
  }

  /** Forgets the users of instances that are stopping. */
  prune(): void {
    for (const stay of this.#stays.values()) if (stay.instance.phase === 'stopping') this.#drop(stay)
  }

  #stayOf(call: Call): Stay | undefined {
    const { replaced, usersOf } = this.#options
    for (const instance of this.#stays.size === 0 ? [] : replaced()) {
      const stay = this.#stays.get(usersOf(instance)?.keyOf(call) ?? '')
      if (stay?.instance === instance) return stay
    }
    return undefined
  }

  async #moveAll(stays: readonly Stay[]): Promise<void> {
    await Promise.all(stays.map((stay) => this.#move(stay, { needsRoom: true })))
    for (const stay of stays) await this.#move(stay, { needsRoom: false })
  }

  async #move(stay: Stay, { needsRoom }: { readonly needsRoom: boolean }): Promise<void> {
    const { current, usersOf, clock, log } = this.#options
    const { instance, user, ended } = stay
    for (let target = current(); target !== null && !ended.aborted; target = current()) {
      if (target === instance) return this.#drop(stay)
      const problem = await usersOf(target)?.start(user, ended)
      if (problem?.code === 'overloaded' && needsRoom) return
      // A user whose calls always overlap is switched in the end, and those in flight finish on the old process.
      const latestAt = clock.monotonic() + instance.spec.server.timeoutMaxMs
      while (!ended.aborted && usersOf(instance)?.isBusy(user.key) === true && clock.monotonic() < latestAt)
        await pause(gapCheckMs, { clock, signal: ended })
      if (ended.aborted || target !== current()) continue
      this.#switch(stay)
      if (!problem) return
      log.info('process-not-started-in-advance', { code: problem.code })
      await usersOf(target)?.start(user, new LightSignal())
    }
  }

  #switch(stay: Stay): void {
    const { usersOf, moved } = this.#options
    this.#drop(stay)
    moved(stay.instance, usersOf(stay.instance)?.end(stay.user.key) ?? [])
  }

  #drop({ user, ended }: Stay): void {
    this.#stays.delete(user.key)
    ended.abort()
  }
}

const gapCheckMs = 20

/**
 * Tries a personal server, which starts only with an account, with those of users who are connected to the old instance. Resolves
 * with the reason if it starts for none of them. The reason quotes no account's words, because every reader of the status sees it.
 */
export async function tryAccounts(
  server: string,
  old: Users | undefined,
  next: Users | undefined,
): Promise<string | null> {
  const users = (old?.active() ?? []).slice(0, accountsTriedMax)
  for (const user of users) if ((await next?.start(user, new LightSignal()))?.code !== 'server-failed') return null
  const reason = `server ${server} does not start for accounts that use its previous version; for the cause, run "quorate server logs ${server}"`
  return users.length === 0 ? null : reason
}

/** One account's failure may be its own. */
const accountsTriedMax = 3
