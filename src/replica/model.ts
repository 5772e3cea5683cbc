/** The states, events and effects of a replica's lifecycle. */
import type { UpstreamLimits } from '../mcp/upstream/limits.ts'
import type { ConnectionStatus } from '../mcp/upstream/server/connections.ts'
import { reasonFor, type Phase, type Replica } from '../model/replica.ts'
import type { Backoff } from '../std/backoff.ts'
import type { Random } from '../std/random.ts'
import type { ReplicaSpec } from './spec.ts'

/** One definition of the server on this node, from its first start until it has stopped. It outlives crashes and sleep. */
export type Instance = Pick<ConnectionStatus, 'offer' | 'isolation' | 'cause'> & {
  /** Numbers the instances of this replica. */
  readonly version: number
  /** As it was started. */
  readonly launched: ReplicaSpec
  readonly backoff: Backoff
  /** The latest spec that it satisfies. Its settings are in force. */
  spec: ReplicaSpec
  phase: Phase
  /** Why it takes no calls, or why it is unhealthy although it does. */
  reason: string
  /** Whether it is connected or connecting. A stopping instance is open until its calls have had their time. */
  isOpen: boolean
  /** The earliest time of its next move: the restart if it has failed, sleep if it serves, the end of a stop's grace. */
  dueAt: number
  /** When its processes get SIGKILL, if it is still stopping by then. */
  killAt: number
  /** Infinity unless it is connected. */
  connectedAt: number
  /** It accepts calls without having shown that it starts, so its next failure is a failed start. */
  isUnverified: boolean
  /** The times of its recent restarts. */
  restarts: number[]
  /** Set while it runs only for the sessions that are pinned to it, and for users who have not been switched yet. */
  retirement: { endsAt: number; lastSessionAt: number } | null
}

/** A replacement that must prove itself. A failed one stays on record for as long as its spec is wanted. */
export type Trial = {
  readonly spec: ReplicaSpec
  readonly gate: Gate
  /** The instance on trial is the current one, because the old and the new process must not run together, or are the same. */
  readonly isInPlace: boolean
  /** Only settings are on trial. */
  readonly keepsProcess?: boolean
  /** What runs again if a trial in place fails. */
  readonly fallback: ReplicaSpec | null
  /** Null once the trial has failed for good. */
  instance: Instance | null
  /** When the final health check is due: null until the instance is healthy, Infinity while the check runs. */
  checkAt: number | null
  failure: string | null
}

/** The replacement must stay healthy for `healthyMs`. `rollout` is the id of the rollout that waits for the result. */
export type Gate = { readonly healthyMs: number; readonly rollout: number | null }

/** What the node wants of the replica. */
export type Command =
  /** Without a gate, a process that does not satisfy the spec is given up at once. With a null `idleMs`, it never sleeps. */
  | { readonly kind: 'run'; readonly spec: ReplicaSpec; readonly gate: Gate | null; readonly idleMs: number | null }
  /** Ends the calls in flight, and starts the same definition again. */
  | { readonly kind: 'restart' }
  /** Gives up a trial or a retirement, and leaves the running definition as it is. */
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

/** What happens to the replica. `tick`: `wakeAt` has come, the queue is empty, or a stopping instance's last call has ended. */
export type Observation =
  | { readonly kind: 'tick' }
  | ({ readonly instance: Instance } & (
      | { readonly kind: 'step'; readonly phase: 'fetching' | 'starting'; readonly reason: string }
      | { readonly kind: 'status'; readonly status: ConnectionStatus }
      | { readonly kind: 'checked'; readonly problem: string | null }
      | { readonly kind: 'needed' | 'slept' | 'stopped' }
    ))

export type Effect =
  /** `check` is answered with `checked`, `stop` with `stopped`, and `sleep` with `slept` unless a client would lose state. */
  | { readonly kind: 'start' | 'check' | 'sleep' | 'stop' | 'kill'; readonly instance: Instance }
  /** The settings in the instance's spec have changed. */
  | { readonly kind: 'reconfigure'; readonly instance: Instance }
  /** The sessions that are still pinned to the instance move to the current one. */
  | { readonly kind: 'hand-over'; readonly instance: Instance }
  /** The instance has been replaced, and its users move on. Pinned sessions do so when their time is up. */
  | { readonly kind: 'move-users'; readonly instance: Instance }
  /** A replacement outside a rollout has failed, and the old definition keeps serving. */
  | { readonly kind: 'replacement-failed'; readonly reason: string }
  | {
      readonly kind: 'log'
      readonly level: 'info' | 'warn' | 'error'
      readonly event: string
      readonly fields: Readonly<Record<string, string | number>>
    }

/** What calls have done to an instance. The lifecycle reads it when it decides, so that no call is an event. */
export type Usage = {
  readonly isBusy: boolean
  /** Whether a session would lose state if it stopped. Null if no live session has used it. */
  readonly hasSessions: boolean | null
  /** Whether it has been replaced, and still takes some user's calls. */
  readonly hasUsers: boolean
  /** Whether a user or a session has a process or a connection of its own in it. */
  readonly hasOwnConnections: boolean
  /** Whether the server has refused its credential, and has given no result since. */
  readonly isLockedOut: boolean
  /** When it will have been unused for that long. */
  idleAt(idleMs: number): number
}

export type LifecycleOptions = {
  readonly usageOf: (instance: Instance) => Usage
  /** Whether calls wait for the current instance to start. */
  readonly hasQueue: () => boolean
  readonly limits: UpstreamLimits
  readonly random: Random
}

/** The part of a replica's record that its lifecycle decides. */
export type ReplicaStatus = Pick<Replica, 'status' | 'reason' | 'offer' | 'isolation'>

export function statusOf({ phase, reason, offer, isolation }: Instance): ReplicaStatus {
  return { status: statuses[phase], reason: phase === 'sleeping' ? reasonFor.sleeping : reason, offer, isolation }
}

/** Whether the instance can answer a call, if need be after waking. */
export function isReady({ phase }: Instance): boolean {
  return statuses[phase] === 'ready'
}

export function isStarting({ phase }: Instance): boolean {
  return statuses[phase] === 'starting'
}

const statuses: Readonly<Record<Phase, Replica['status']>> = {
  fetching: 'starting',
  starting: 'starting',
  trial: 'ready',
  serving: 'ready',
  sleeping: 'ready',
  stopping: 'failed',
  failed: 'failed',
}
