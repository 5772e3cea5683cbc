/**
 * One process of a server, from its claim of the volume to its last checkpoint. The session decides when a checkpoint
 * may be read: only once the process is ready, and while no writing call is in it. Between calls it checks the directory
 * periodically, until the volume is idle and its changes can be watched for.
 */
import pLimit from 'p-limit'
import type { SentCall } from '../../../mcp/upstream/stdio/volume-link.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Timer } from '../../../std/clock.ts'
import { sameValue } from '../../../std/same-value.ts'
import { within } from '../../../std/within.ts'
import { idlePollMs } from './change-tracker.ts'
import { limits, VolumeFull } from './core/image.ts'
import type { VolumeProblem } from './state.ts'
import { DirectoryLost } from './survey.ts'
import { Fenced, type CopyOptions, type WorkingCopy } from './working-copy.ts'
import type { WriteGate } from './write-gate.ts'

export type SessionOptions = CopyOptions & {
  readonly node: string
  /** Stops the server's process and starts another. */
  readonly restart: () => void
}

export type ClaimedVolume = {
  readonly writer: number
  readonly copy: WorkingCopy
  /** Why the files that the directory already had could not be stored. */
  readonly failure?: unknown
}

/** Why the last changes of a process are not in a checkpoint, and whether the directory still holds them. */
export type Unstored = { readonly reason: string; readonly isKept: boolean }

export const checkpointIntervalMs = 5000
/** A call that takes longer than this is slow: no call that changes nothing waits for it. */
export const slowCallMs = 250
/** How long a checkpoint is put off, so that queued calls can run and share it. */
export const sharingMs = 50
/** How long a cancelled call still counts as writing. Most servers never answer it. */
export const abandonedMs = 10_000
/** A full volume may exceed its limit by this much, or by its limit again, before its changes are discarded. */
const toleratedExcessBytes = 256 * 1024 * 1024
/** A last checkpoint that takes longer may never finish, because the other nodes are stopping too. */
const syncAfterMs = 500

/** A writing call that the process has received and not answered. */
type OpenCall = {
  /** Set once its client has given up. It lets checkpoints be read again. */
  release: (() => void) | null
}

export class Session {
  readonly writer: number
  readonly copy: WorkingCopy
  /** Resolved by the owner, once the directory is free. */
  readonly detached = Promise.withResolvers<void>()
  readonly #options: SessionOptions
  readonly #gate: WriteGate
  /** Runs checkpoints and merges one at a time. */
  readonly #serially = pLimit(1)
  readonly #ending = new AbortController()
  readonly #ended = Promise.withResolvers<void>()
  readonly #openCalls = new Set<OpenCall>()
  /** The checkpoint that has not begun to read yet, which later calls can share. */
  #nextCheckpoint: Promise<boolean> | null = null
  /** Resolves when that checkpoint need no longer wait for queued calls. */
  #waitForQueued: PromiseWithResolvers<void> | null = null
  #isReady = false
  #isFinished = false
  #timer: Timer | null = null
  /** Whether a writing call has ended since the last periodic check. */
  #wasCalled = false
  #problem: VolumeProblem | null = null
  /** Why the directory's changes must not be kept. */
  #discardReason: string | null = null

  constructor(options: SessionOptions, { writer, copy, failure }: ClaimedVolume, gate: WriteGate) {
    this.#options = options
    this.writer = writer
    this.copy = copy
    this.#gate = gate
    copy.setKeepable(false)
    if (failure !== undefined) this.#failed(failure)
  }

  /** A process that fails before this may have left its files half converted, so they are not stored. */
  ready(): void {
    if (!this.isRunning) return
    this.#isReady = true
    this.#keepIfConsistent()
    this.#scheduleCheck(checkpointIntervalMs)
  }

  get isReady(): boolean {
    return this.#isReady
  }

  /** Whether a cancelled call still holds up checkpoints. */
  get hasAbandonedCall(): boolean {
    return this.#openCalls.values().some(({ release }) => release !== null)
  }

  get isRunning(): boolean {
    return !this.#ending.signal.aborted
  }

  /** Whether the last checkpoint failed for a reason that lies in the directory, such as its size. */
  get isFailing(): boolean {
    return this.#problem !== null
  }

  callSent(): SentCall | null {
    if (this.#isFinished) return null
    const calls = this.#openCalls
    const call: OpenCall = { release: null }
    if (calls.size === 0) this.copy.setKeepable(false)
    calls.add(call)
    const answered = (): void => {
      if (!calls.delete(call)) return
      call.release?.()
      this.#keepIfConsistent()
    }
    const abandoned = (expired: () => void): void => {
      if (!calls.has(call) || call.release !== null) return
      const leave = this.#gate.enterAsSlow()
      const timer = this.#options.clock.after(abandonedMs, () => {
        answered()
        expired()
      })
      call.release = () => {
        timer.cancel()
        leave()
      }
    }
    return { abandoned, answered }
  }

  #keepIfConsistent(): void {
    if (this.#isReady && this.#openCalls.size === 0 && this.#discardReason === null) this.copy.setKeepable(true)
  }

  /**
   * Resolves once everything written so far is committed, or the session is detached. If other calls are queued, the
   * checkpoint waits up to `sharingMs` for `queued`, so that they can share it.
   */
  async flush(queued: Promise<void> | null): Promise<void> {
    if (!this.#isReady) return
    const sharedCheckpoint = this.#nextCheckpoint
    this.#wasCalled = true
    if (queued !== null) this.#waitForQueued ??= this.#beginWaitFor(queued)
    // A call that changed nothing need not wait for other calls or for a merge.
    const isBusy = this.#gate.hasWriters || this.#serially.activeCount > 0
    if (isBusy && this.isRunning && (await this.copy.isClean())) return
    const isStored = await (sharedCheckpoint ?? this.#checkpoint())
    if (!isStored) await this.detached.promise
  }

  #beginWaitFor(queued: Promise<void>): PromiseWithResolvers<void> {
    const wait = Promise.withResolvers<void>()
    const limit = { clock: this.#options.clock, ms: sharingMs, cancelled: this.#ending.signal }
    void within(queued, limit).then(() => wait.resolve())
    return wait
  }

  /** The next checkpoint waits for no more queued calls. */
  hurry(): void {
    this.#waitForQueued?.resolve()
  }

  /** The process is ending. */
  end(): void {
    if (!this.isRunning) return
    this.#ending.abort()
    this.#ended.resolve()
    this.#timer?.cancel()
    this.copy.follow(null)
  }

  /** Ends the session, and has the server's process replaced. */
  restart(): void {
    if (!this.isRunning) return
    this.end()
    this.#options.restart()
  }

  /** Takes the last checkpoint, once the process is gone. Never rejects. */
  finish(): Promise<Unstored | null> {
    this.end()
    this.#isFinished = true
    for (const call of this.#openCalls) call.release?.()
    const endedDuringCall = this.#openCalls.size > 0
    this.#openCalls.clear()
    const early = this.#isReady ? null : 'its process ended before it was ready'
    const discardReason = this.#discardReason ?? (endedDuringCall ? 'its process ended before a checkpoint' : early)
    return discardReason === null ? this.#storeLast() : this.#serially(() => this.#discard(discardReason))
  }

  /**
   * A process that ended in the middle of a call may have left a torn file. A stop does not wait out a cancelled call,
   * because the call may outlast that wait, which would also use up the time to exit before the lease ends.
   */
  async #discard(reason: string): Promise<Unstored | null> {
    const isClean = await this.copy
      .settle()
      .then(() => this.copy.isClean())
      .catch(() => false)
    return isClean ? null : { reason, isKept: false }
  }

  async #storeLast(): Promise<Unstored | null> {
    const { copy } = this
    const { clock, log } = this.#options
    let syncing: Promise<void> | undefined
    const sync = (): Promise<void> =>
      (syncing ??= copy.sync().catch((error: unknown) => log.warn('volume-sync-failed', { error })))
    const timer = clock.after(syncAfterMs, () => void sync())
    try {
      await this.#serially(async () => {
        await copy.settle()
        copy.distrustStamps()
        await copy.checkpoint(this.writer)
      })
      return null
    } catch (failure) {
      const error = await this.#causeOf(failure)
      const isKept = !this.#isUnusable(error) && !isOutOfSpace(error)
      if (isKept) await sync()
      return { reason: reasonOf(error, this.#options), isKept }
    } finally {
      timer.cancel()
      await syncing
    }
  }

  /** Resolves to false if the process ended first. */
  #checkpoint(): Promise<boolean> {
    return (this.#nextCheckpoint ??= this.#serially(async () => {
      try {
        const mayRead = await this.#awaitIdle().finally(() => {
          this.#nextCheckpoint = null
          this.#waitForQueued = null
        })
        if (!mayRead) return false
        const hasChanged = await this.copy.checkpoint(this.writer, () => this.#gate.open())
        if (hasChanged) void this.#serially(() => this.#merge())
        this.#report(null)
        return true
      } catch (failure) {
        const error = await this.#causeOf(failure)
        this.#failed(error, { mayBeTorn: isOutOfSpace(error) })
        throw error
      } finally {
        this.#gate.open()
      }
    }))
  }

  /**
   * Leaves the gate closed and empty. New calls are let in while a slow one runs. Each round holds them back for
   * longer, so that overlapping slow calls cannot put the checkpoint off for good.
   */
  async #awaitIdle(): Promise<boolean> {
    const gate = this.#gate
    const { clock } = this.#options
    if (this.isRunning) await this.copy.settle()
    if (this.#waitForQueued !== null) await this.#waitForQueued.promise
    for (let ms = slowCallMs; this.isRunning; ms *= 2) {
      gate.close()
      if (gate.hasWriters) await within(gate.passed(), { clock, ms, cancelled: this.#ending.signal })
      if (!gate.hasWriters) break
      gate.open()
      await Promise.race([gate.passed(), this.#ended.promise])
    }
    return this.isRunning
  }

  async #merge(): Promise<void> {
    if (!this.isRunning) return
    await this.copy
      .settle()
      .then(() => this.copy.merge(this.writer))
      .catch((error: unknown) => this.#options.log.warn('volume-merge-failed', { error }))
  }

  #scheduleCheck(ms: number): void {
    this.#timer?.cancel()
    if (!this.isRunning) return
    this.#timer = this.#options.clock.after(ms, () => {
      // A failed checkpoint has reported its cause.
      void this.#check()
        .catch(() => false)
        .then((isWatched) => {
          if (!isWatched) this.#scheduleCheck(checkpointIntervalMs)
        })
    })
  }

  /**
   * Stores what the server has written in the background. Resolves to true if no check is needed until the directory
   * changes.
   */
  async #check(): Promise<boolean> {
    const { state, name } = this.#options
    const wasCalled = this.#wasCalled
    this.#wasCalled = false
    if (this.#gate.hasWriters) return false
    const isClean = await this.copy.isClean().catch(() => false)
    if (!isClean) {
      if (!this.#gate.hasWriters) await this.#checkpoint()
      return false
    }
    this.#report(null)
    if (wasCalled || state.tables.volumes.get(name)?.problem) return false
    return this.copy.watchIdle(() => this.#scheduleCheck(checkpointIntervalMs - idlePollMs))
  }

  /**
   * Returns the disk's error instead of `failure` if the disk has no space. A checkpoint can fail before it writes
   * anything, as when an earlier commit is still refused. That must not hide a full disk, because files that it has cut
   * short would then be kept.
   */
  async #causeOf(failure: unknown): Promise<unknown> {
    if (isOutOfSpace(failure) || failure instanceof Fenced) return failure
    return this.copy.tryDisk().then(
      () => failure,
      (error: unknown) => (isOutOfSpace(error) ? error : failure),
    )
  }

  /** Whether the directory is gone, or so far over its limits that its changes are discarded. */
  #isUnusable(error: unknown): boolean {
    if (error instanceof DirectoryLost) return true
    if (!(error instanceof VolumeFull)) return false
    const { bytes, entries } = error.usage
    const { bytesMax } = this.copy.settings
    const toleratedBytes = bytesMax + Math.max(bytesMax, toleratedExcessBytes)
    return bytes > toleratedBytes || entries > 2 * limits.entries
  }

  #failed(error: unknown, { mayBeTorn = false } = {}): void {
    const reason = reasonOf(error, this.#options)
    if (mayBeTorn || this.#isUnusable(error)) {
      this.#discardReason = reason
      this.copy.setKeepable(false)
    }
    if (this.#discardReason !== null || error instanceof Fenced) this.restart()
    // Without a quorum nothing can be reported, and that has an alert of its own.
    if (isLocal(error)) this.#report({ isFull: error instanceof VolumeFull, message: reason })
    else this.#options.log.warn('volume-checkpoint-failed', { error })
  }

  #report(problem: VolumeProblem | null): void {
    const { state, name, log } = this.#options
    this.#problem = problem
    if (sameValue(state.tables.volumes.get(name)?.problem ?? null, problem)) return
    if (problem !== null) log.warn('volume-checkpoint-failed', { reason: problem.message })
    // The next checkpoint reports again.
    state.propose('report', { name, writer: this.writer, problem }).catch(() => undefined)
  }
}

/**
 * If the disk has no space for a checkpoint, the server's own writes may have failed too, and have left its files cut
 * short. Storing those once there is space again would destroy what was acknowledged earlier.
 */
function isOutOfSpace(error: unknown): boolean {
  const code = error instanceof OperatingError && (error.cause as { code?: unknown } | undefined)?.code
  return code === 'ENOSPC' || code === 'EDQUOT'
}

/** Whether a checkpoint failed because of this node or its directory, and not for lack of a majority. */
export function isLocal(error: unknown): boolean {
  return !(error instanceof OperatingError) || ['too-large', 'storage-failed', 'conflict'].includes(error.code)
}

export function reasonOf(error: unknown, { log, node }: Pick<SessionOptions, 'log' | 'node'>): string {
  if (error instanceof OperatingError) return error.message
  log.error('volume-failed', { error })
  return `an internal error; see "volume-failed" in the log of node ${node}`
}
