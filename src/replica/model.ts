/** The events and effects of a replica's state machine. */
import type { ConnectionStatus } from '../mcp/upstream/server/connections.ts'
import type { Replica } from '../model/server/replica.ts'
import type { LogFields } from '../std/log/log.ts'
import type { Instance } from './instance.ts'
import type { ReplicaSpec } from './spec.ts'

/**
 * The test that a replacement must pass: it must stay healthy for `healthyMs`. `rollout` is the id of the rollout that
 * waits for the result. With `endsSessions`, sessions then switch to it at once.
 */
export type Gate = { readonly healthyMs: number; readonly rollout: number | null; readonly endsSessions?: boolean }

/** What the node wants of the replica. */
export type Command =
  /**
   * Without a gate, a process that does not satisfy the spec is given up at once. With a null `idleMs`, it never
   * sleeps.
   */
  | { readonly kind: 'run'; readonly spec: ReplicaSpec; readonly gate: Gate | null; readonly idleMs: number | null }
  /** Ends the calls in flight, and starts the same definition again. */
  | { readonly kind: 'restart' }
  /** Gives up a canary or a retirement, and leaves the running definition as it is. */
  | { readonly kind: 'hold' }
  /** Removes it once its sessions have ended. The shortest `limitMs` that was ever given applies. */
  | { readonly kind: 'retire'; readonly limitMs: number }
  | {
      readonly kind: 'remove'
      /** Published as a failure from now on. With null, the server has no record on this node. */
      readonly reason: string | null
      /** The definition cannot run on this node, so it counts as failing without being tried. */
      readonly isRefused?: boolean
      /** What is left of an exclusive replica's lease. */
      readonly lease?: Lease | null
    }
  /** Stops everything at once, for good. */
  | { readonly kind: 'shut-down' }

/** Calls in flight have `leftMs` to finish, and the processes are killed `killAfterMs` later. */
export type Lease = { readonly leftMs: number; readonly killAfterMs: number }

/**
 * What happens to the replica. `tick`: `wakeAt` has come, the queue is empty, or a stopping instance's last call has
 * ended. `missed`: a call has found no replica that works.
 */
export type Observation =
  | { readonly kind: 'tick' }
  | ({ readonly instance: Instance } & (
      | { readonly kind: 'step'; readonly phase: 'fetching' | 'starting'; readonly reason: string }
      | { readonly kind: 'status'; readonly status: ConnectionStatus }
      | { readonly kind: 'checked'; readonly problem: string | null }
      | { readonly kind: 'needed' | 'missed' | 'slept' | 'stopped' }
    ))

export type Effect =
  /**
   * `check` is answered with `checked`, `stop` with `stopped`, and `sleep` with `slept` unless a client would lose
   * state.
   */
  | { readonly kind: 'start' | 'check' | 'sleep' | 'stop' | 'kill'; readonly instance: Instance }
  /** The settings in the instance's spec have changed. */
  | { readonly kind: 'reconfigure'; readonly instance: Instance }
  /** The sessions that are still pinned to the instance move to the current one. */
  | { readonly kind: 'hand-over'; readonly instance: Instance }
  /** The instance has been replaced, and its users move on. Pinned sessions do so when their time is up. */
  | { readonly kind: 'move-users'; readonly instance: Instance }
  /** A replacement outside a rollout has failed, and the old definition keeps serving. */
  | { readonly kind: 'replacement-failed'; readonly reason: string }
  | { readonly kind: 'log'; readonly level: LogLevel; readonly event: string; readonly fields: LogFields }

type LogLevel = 'info' | 'warn' | 'error'

/** The part of a replica's record that its lifecycle decides. */
export type ReplicaStatus = Pick<Replica, 'status' | 'reason' | 'offer' | 'isolation'>

/**
 * The time of the event that is being handled, and what the driver must do next. The lifecycle and its instances share
 * one.
 */
export class Agenda {
  now = 0
  effects: Effect[] = []
  wakeAt = Infinity

  begin(nowMs: number): void {
    Object.assign(this, { now: nowMs, effects: [], wakeAt: Infinity })
  }

  add(effect: Effect): void {
    this.effects.push(effect)
  }

  log(level: LogLevel, event: string, fields: LogFields = {}): void {
    this.add({ kind: 'log', level, event, fields })
  }

  /** Whether that time has come. If not, this also asks for a tick at that time. */
  isDue(at: number): boolean {
    if (at > this.now) this.wakeAt = Math.min(this.wakeAt, at)
    return at <= this.now
  }

  tickWithin(ms: number): void {
    this.wakeAt = Math.min(this.wakeAt, this.now + ms)
  }
}
