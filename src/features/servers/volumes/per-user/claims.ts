/**
 * How a node takes a user's volume, and when it may answer from it.
 *
 * Any node that gets the user's call may claim the volume. The claim fences every earlier process, which can then
 * commit no more changes. The node first asks the previous node to end the user's process between two calls, so that a
 * planned move fails no call.
 *
 * A fenced process could still answer from old files until its node learns of the claim. So a node answers only within
 * `readLeaseMs` of a linearizable read. Calls renew the lease, so a node whose users are idle does nothing for it.
 *
 * The new node waits out that time, unless the previous one has confirmed that its process is gone. It starts the
 * process and sends it calls meanwhile, and holds only their results. That is enough, because an old answer is wrong
 * only if it lacks a write that was acknowledged, or that another result has shown, before its call was sent.
 * Notifications and questions are not held. They do not wait for a checkpoint either, so they acknowledge nothing.
 */
import type { NodeId } from '../../../../model/ids.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import { acrossElection } from '../../../../state/across-election.ts'
import { Freshness } from '../../../../state/freshness.ts'
import { pause } from '../../../../std/pause.ts'
import { within } from '../../../../std/within.ts'
import { lateStartWaitMs, readLeaseMs, readLeaseWaitMs, renewalWaitMs } from '../../placement/leases.ts'
import { awaitHandOver, type HandOverParts } from '../hand-over.ts'
import { placed } from '../state.ts'
import type { VolumeOptions } from '../volume.ts'
import { releaseUserVolume, userVolumesMax } from './state.ts'

export type ClaimParts = HandOverParts &
  Pick<VolumeOptions, 'node' | 'state'> & {
    /** Whether the node is a member of which nothing has been heard since this one started. */
    readonly isAwaited: (node: NodeId) => boolean
  }

export type ClaimRequest = {
  readonly name: string
  /** The volume's directory on this node. */
  readonly directory: string
  /** Needed only for a new volume. */
  readonly principal: string | undefined
  /** The node of the user's last process, which may have the files that a new volume starts with. */
  readonly formerNode: string | undefined
  readonly cancelled: AbortSignal
}

export class UserVolumeClaims {
  readonly #parts: ClaimParts
  readonly #startedAt: number
  /** When each volume was last claimed or replaced, for as long as a lease from before may last. Oldest first. */
  readonly #changedAt = new Map<string, number>()
  /** The volumes for which another node may still hold a lease. Each promise resolves when that has ended. */
  readonly #otherLeases = new Map<string, Promise<void>>()
  readonly #read: Freshness
  #renewal: Promise<void> | null = null

  constructor(parts: ClaimParts) {
    this.#parts = parts
    this.#startedAt = parts.clock.monotonic()
    this.#read = new Freshness(parts.clock)
  }

  /** The volume has a new writer, or none. */
  noteChange(name: string): void {
    const nowMs = this.#parts.clock.monotonic()
    for (const [key, at] of this.#changedAt) {
      if (at > nowMs - readLeaseWaitMs) break
      this.#changedAt.delete(key)
    }
    this.#changedAt.delete(name)
    this.#changedAt.set(name, nowMs)
  }

  /** Returns the writer's token, or null if another node has claimed the volume meanwhile. */
  async claim({ name, directory, principal, formerNode, cancelled }: ClaimRequest): Promise<number | null> {
    const { state, node, clock } = this.#parts
    const record = state.tables.volumes.get(name)
    if (record === undefined && principal === undefined)
      throw new OperatingError('not-found', 'the user is not known on this node yet')
    if (record === undefined && state.tables.volumes.size >= userVolumesMax)
      throw new OperatingError(
        'too-large',
        `the cluster has ${userVolumesMax} volumes of users; ask an admin to delete some`,
      )
    // A lease from before the last claim may outlast the process of that claim.
    const quietAt = (this.#changedAt.get(name) ?? this.#startedAt) + readLeaseWaitMs
    const epoch = (record?.epoch ?? 0) + 1
    const from = (record === undefined ? formerNode : record.node) ?? node
    const isReleased = from === node || (await this.#release(from as NodeId, { name, epoch }, cancelled))
    if (cancelled.aborted) throw new OperatingError('cancelled', 'the process was stopped')
    const input = { name, node, epoch, principal, ...placed(state, directory) }
    const writer = await acrossElection(() => state.propose('claim', input), { clock, isIdempotent: true })
    if (writer === 'fenced') return null
    const waitMs = record === undefined ? 0 : isReleased ? quietAt - clock.monotonic() : readLeaseWaitMs
    if (waitMs > 0) this.#outlastLease(name, waitMs)
    if (cancelled.aborted) throw new OperatingError('cancelled', 'the process was stopped')
    return writer
  }

  /** What a result from this volume must wait for, if anything. */
  otherLease(name: string): Promise<void> | undefined {
    return this.#otherLeases.get(name)
  }

  /** Whether a call that has just arrived may be answered here. */
  mayAnswer(): boolean {
    const { ageMs } = this.#read
    if (ageMs > readLeaseMs / 2) void this.#renew()
    return ageMs < readLeaseMs
  }

  /** Resolves to false if the lease cannot be renewed in time. */
  async awaitReadLease(timeoutMs: number, cancelled: AbortSignal): Promise<boolean> {
    const { clock } = this.#parts
    const arrivedAt = clock.monotonic()
    for (let waitedMs = 0; this.#read.ageMs - waitedMs >= readLeaseMs; waitedMs = clock.monotonic() - arrivedAt) {
      const ms = Math.min(timeoutMs, renewalWaitMs) - waitedMs
      if ((await within(this.#renew(), { clock, ms, cancelled })) === 'late' || ms <= 0) return false
    }
    return true
  }

  #outlastLease(name: string, waitMs: number): void {
    const earlier = this.#otherLeases.get(name)
    const ended = Promise.all([earlier, pause(waitMs, { clock: this.#parts.clock })]).then(() => {
      if (this.#otherLeases.get(name) === ended) this.#otherLeases.delete(name)
    })
    this.#otherLeases.set(name, ended)
  }

  #renew(): Promise<void> {
    const { state, clock } = this.#parts
    return (this.#renewal ??= this.#read
      .confirm(() => state.barrier())
      .catch(() => pause(retryMs, { clock }))
      .finally(() => (this.#renewal = null)))
  }

  async #release(from: NodeId, request: { name: string; epoch: number }, cancelled: AbortSignal): Promise<boolean> {
    const { isAwaited, clock } = this.#parts
    // After a stop of all nodes, that one may hold what the user's process saved as it exited.
    while (isAwaited(from) && !cancelled.aborted && clock.monotonic() < this.#startedAt + lateStartWaitMs)
      await pause(retryMs, { clock })
    // A call that is running there ends first. The start of the new process has its own timeout.
    const patience = { busyMs: Infinity, silentMs, cancelled }
    return awaitHandOver(this.#parts, { method: releaseUserVolume, from, request }, patience)
  }
}

const retryMs = 100
const silentMs = 3000
