/**
 * A server may go on with a call that was cancelled, has timed out or has become a task, and may then ask a question
 * about it. This class remembers whose calls those are, so that the question does not go to another user.
 */
import { callerKeys } from '../../../model/identity/caller.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { Clock } from '../../../std/clock.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { isWork } from './call-params.ts'
import type { Pending } from './pending-request.ts'

export type CallUser = {
  /** The key of the caller's credential. Without authentication it is null, and there is one user. */
  readonly user: string | null
  readonly session: SessionId | null
}

/** `until` is the monotonic time at which the call stops counting as running. */
export type UnfinishedCall = CallUser & { until: number }

export class UnfinishedCalls {
  readonly #clock: Clock
  /** By the upstream request id. */
  readonly #abandoned = new Map<number, UnfinishedCall>()
  /** By the hash of the task id. A task stays after its time, because its client may still fetch its result. */
  readonly #tasks = new Map<string, UnfinishedCall>()
  /** Stands for the calls that were dropped at the limit. It matches no user, so no question is passed on meanwhile. */
  readonly #dropped: UnfinishedCall = { user: 'unknown', session: 'unknown' as SessionId, until: -Infinity }

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The calls that count as running. */
  get running(): UnfinishedCall[] {
    const now = this.#clock.monotonic()
    return [...this.#abandoned.values(), ...this.#tasks.values(), this.#dropped].filter(({ until }) => until > now)
  }

  get tasks(): UnfinishedCall[] {
    return [...this.#tasks.values()]
  }

  task(taskId: unknown): UnfinishedCall | undefined {
    return typeof taskId === 'string' ? this.#tasks.get(sha256Hex(taskId)) : undefined
  }

  /** The server has got the call, and nobody waits for its response any more. */
  addAbandoned(pending: Pending): void {
    if (pending.party === null || !isWork(pending.method)) return
    for (const [id, { until }] of this.#abandoned) {
      if (until > this.#clock.monotonic()) break
      this.#abandoned.delete(id)
    }
    this.#add(this.#abandoned, pending.id, pending)
  }

  addTask(taskId: unknown, pending: Pending): void {
    if (typeof taskId === 'string') this.#add(this.#tasks, sha256Hex(taskId), pending)
  }

  /** The server has sent a late response. */
  endAbandoned(id: number): void {
    this.#abandoned.delete(id)
  }

  /** The server has sent the task's result. */
  endTask(taskId: unknown): void {
    const task = this.task(taskId)
    if (task !== undefined) task.until = -Infinity
  }

  #add<Key>(calls: Map<Key, UnfinishedCall>, key: Key, pending: Pending): void {
    calls.set(key, { ...userOf(pending), until: this.#clock.monotonic() + pending.unfinishedMs })
    const [oldest] = calls
    if (oldest === undefined || calls.size <= unfinishedCallsMax) return
    calls.delete(oldest[0])
    this.#dropped.until = Math.max(this.#dropped.until, oldest[1].until)
  }
}

export function userOf({ principal, party }: Pick<Pending, 'principal' | 'party'>): CallUser {
  return { user: callerKeys.process({ principal: principal ?? null }), session: party?.origin?.session ?? null }
}

/** For each connection, and for tasks and other calls apart. */
export const unfinishedCallsMax = 10_000
