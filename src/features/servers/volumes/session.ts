/**
 * One process of a server, from its claim of the volume to its last checkpoint. The session decides when a checkpoint
 * may be read: only once the process is ready, and while no writing call is in it. Between calls it checks the directory
 * periodically, until the volume is idle and its changes can be watched for.
 */
import pLimit from 'p-limit'
import type { SentCall } from '../../../mcp/upstream/stdio/volume-link.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { takeAtOnce, type StopStep } from '../../../process/child/process-group.ts'
import type { Timer } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { sameValue } from '../../../std/same-value.ts'
import { within } from '../../../std/within.ts'
import { idlePollMs } from './change-tracker.ts'
import { limits, VolumeFull } from './core/image.ts'
import type { FoundFile } from './directory.ts'
import { Ending, unfinishedReason } from './ending.ts'
import type { Inodes, OpenFiles } from './open-files.ts'
import { nothingOpen, storeOnceClosed, type OpenAtCheckpoint } from './rewrites.ts'
import type { VolumeProblem } from './state.ts'
import { DirectoryLost } from './survey.ts'
import type { VolumeDisk } from './volume-disk.ts'
import { Fenced, type CopyOptions, type WorkingCopy } from './working-copy.ts'
import type { WriteGate } from './write-gate.ts'

export type SessionOptions = CopyOptions &
  Omit<VolumeDisk, 'directoryAt'> & {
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
/** How long the end of a server's process may take to reach the node through the launchers around it. */
const exitNoticeMs = 1000

/** A process of the server has ended, so its files may look finished although they are not. */
class ProcessLost extends Error {}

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
  readonly #stopping = new AbortController()
  readonly #ended = Promise.withResolvers<void>()
  readonly #openCalls = new Set<OpenCall>()
  readonly #ending: Ending
  #process: { readonly pid: number; readonly files: OpenFiles } | null = null
  /** The checkpoint that has not begun to read yet, which later calls can share. */
  #nextCheckpoint: Promise<OpenAtCheckpoint | null> | null = null
  /** Resolves when that checkpoint need no longer wait for queued calls. */
  #waitForQueued: PromiseWithResolvers<void> | null = null
  #isReady = false
  #isFinished = false
  #timer: Timer | null = null
  /** Whether a writing call has ended since the last periodic check. */
  #wasCalled = false
  /** Why the directory's changes must not be kept. */
  #discardReason: string | null = null

  constructor(options: SessionOptions, { writer, copy, failure }: ClaimedVolume, gate: WriteGate) {
    this.#options = options
    this.writer = writer
    this.copy = copy
    this.#gate = gate
    this.#ending = new Ending({ copy, clock: options.clock, openCalls: () => this.#stateOfCalls() })
    copy.setKeepable(false)
    if (failure !== undefined) this.#failed(failure)
  }

  started(pid: number): void {
    if (!this.isRunning) return
    this.#process = { pid, files: this.#options.openFilesOf(pid) }
    this.copy.follow(this.#options.processesOf(pid))
  }

  /** A process that fails before this may have left its files half converted, so they are not stored. */
  ready(): void {
    if (!this.isRunning) return
    this.#isReady = true
    const files = this.#process?.files
    files?.noteOwnProcesses()
    void files?.rewritten().then((open) => files.countAsLogs(open))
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
    return !this.#stopping.signal.aborted
  }

  #stateOfCalls(): 'none' | 'cancelled' | 'running' {
    if (this.#openCalls.size === 0) return 'none'
    return this.#openCalls.values().every(({ release }) => release !== null) ? 'cancelled' : 'running'
  }

  callSent(): SentCall | null {
    if (this.#isFinished) return null
    const calls = this.#openCalls
    const call: OpenCall = { release: null }
    calls.add(call)
    const answered = (): void => {
      if (calls.delete(call)) call.release?.()
    }
    const abandoned = (expired: () => void): void => {
      if (!calls.has(call) || call.release !== null) return
      const leave = this.#gate.enter(this.#options.clock.monotonic())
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
    const open = await (sharedCheckpoint ?? this.#checkpoint())
    if (open === null || !(await this.#storeOnceClosed(open))) await this.detached.promise
  }

  async #storeOnceClosed(open: OpenAtCheckpoint): Promise<boolean> {
    if (this.#process === null) return true
    const wait = { files: this.#process.files, clock: this.#options.clock, ending: this.#stopping.signal }
    return storeOnceClosed(open, () => this.#checkpoint(), wait)
  }

  #beginWaitFor(queued: Promise<void>): PromiseWithResolvers<void> {
    const wait = Promise.withResolvers<void>()
    const limit = { clock: this.#options.clock, ms: sharingMs, cancelled: this.#stopping.signal }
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
    this.#stopping.abort()
    this.#ended.resolve()
    this.#timer?.cancel()
    this.copy.follow(null)
  }

  /** Takes one step of the process's stop, after `end`. */
  async takeStep(step: StopStep): Promise<void> {
    if (this.#process === null || !this.#isReady) return takeAtOnce(step)
    await this.#ending.step(step, this.#options.processesOf(this.#process.pid), this.#process.files)
  }

  /** Ends the session, and has the server's process replaced. */
  restart(): void {
    if (!this.isRunning) return
    this.end()
    this.#options.restart()
  }

  /** Takes the last checkpoint, once the process is gone. Never rejects. */
  async finish(hasCrashed: boolean): Promise<Unstored | null> {
    this.end()
    this.#isFinished = true
    this.#process?.files.release()
    const early = this.#isReady ? null : 'its process ended before it was ready'
    const discardReason =
      this.#discardReason ??
      early ??
      (await this.#ending.reasonToDiscard(hasCrashed).catch((error: unknown) => reasonOf(error, this.#options)))
    for (const call of this.#openCalls) call.release?.()
    this.#openCalls.clear()
    return discardReason === null ? this.#storeLast() : this.#serially(() => this.#discard(discardReason))
  }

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
    const { unfinished } = this.#ending
    // A later process must not find a half-written file, so such a directory is restored from the checkpoint.
    const isWhole = unfinished.size === 0
    let syncing: Promise<void> | undefined
    const sync = (): Promise<void> =>
      (syncing ??= copy.sync().catch((error: unknown) => log.warn('volume-sync-failed', { error })))
    const timer = isWhole ? clock.after(syncAfterMs, () => void sync()) : null
    copy.setKeepable(isWhole)
    try {
      await this.#serially(async () => {
        await copy.settle()
        copy.distrustStamps()
        await copy.checkpoint(this.writer, { heldAmong: () => Promise.resolve(unfinished) })
      })
      return isWhole ? null : { reason: unfinishedReason, isKept: false }
    } catch (failure) {
      const error = await this.#causeOf(failure)
      const isKept = isWhole && !this.#isUnusable(error) && !isOutOfSpace(error)
      if (isKept) await sync()
      return { reason: reasonOf(error, this.#options), isKept }
    } finally {
      timer?.cancel()
      await syncing
    }
  }

  /** Resolves to null if the process ended first. */
  #checkpoint(): Promise<OpenAtCheckpoint | null> {
    return (this.#nextCheckpoint ??= this.#serially(async () => {
      try {
        const mayRead = await this.#awaitIdle().finally(() => {
          this.#nextCheckpoint = null
          this.#waitForQueued = null
        })
        const open = mayRead ? await this.#commitChanges() : null
        if (open !== null) this.#report(null)
        return open
      } catch (failure) {
        const error = await this.#causeOf(failure)
        this.#failed(error, { mayBeTorn: isOutOfSpace(error) })
        throw error
      } finally {
        this.#gate.open()
      }
    }))
  }

  async #commitChanges(): Promise<OpenAtCheckpoint | null> {
    const { copy } = this
    const files = this.#process?.files
    let open = nothingOpen
    const heldAmong = async (changed: readonly FoundFile[]): Promise<Inodes> => {
      const { stored, created } = copy.byOrigin(changed, (await files?.rewritten()) ?? new Set())
      if (!this.isRunning || files?.hasLostProcess()) throw new ProcessLost()
      this.#ending.unfinished = stored
      open = { held: stored, created: open.created.union(created) }
      await files?.countAsLogs(created)
      return stored
    }
    try {
      if (await copy.checkpoint(this.writer, { heldAmong, captured: () => this.#gate.open() }))
        void this.#serially(() => this.#merge())
      return open
    } catch (error) {
      if (!(error instanceof ProcessLost)) throw error
      await pause(exitNoticeMs, { clock: this.#options.clock, signal: this.#stopping.signal })
      if (!this.isRunning) return null
      // It was only a helper.
      files?.noteOwnProcesses()
      return this.#commitChanges()
    }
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
      if (gate.hasWriters) await within(gate.passed(), { clock, ms, cancelled: this.#stopping.signal })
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
    if (mayBeTorn || this.#isUnusable(error)) this.#discardReason = reason
    if (this.#discardReason !== null || error instanceof Fenced) this.restart()
    // Without a quorum nothing can be reported, and that has an alert of its own.
    if (isLocal(error)) this.#report({ isFull: error instanceof VolumeFull, message: reason })
    else this.#options.log.warn('volume-checkpoint-failed', { error })
  }

  #report(problem: VolumeProblem | null): void {
    const { state, name, log } = this.#options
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
