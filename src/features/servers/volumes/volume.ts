/**
 * One volume on this node. It restores the directory before a process starts, and holds back the result of each writing call
 * until the changes are committed.
 *
 * Invariant: a result is released only if a committed checkpoint was read after the call had ended, from the directory that the
 * call wrote to.
 */
import pLimit from 'p-limit'
import type { Outcome } from '../../../mcp/calls/call.ts'
import type { AttachedVolume } from '../../../mcp/upstream/stdio/volume-link.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Timer } from '../../../std/clock.ts'
import { deferred, type Deferred } from '../../../std/deferred.ts'
import type { Log } from '../../../std/log/log.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import { DirectoryLost, VolumeFull } from './capture.ts'
import { limits } from './core/image.ts'
import type { VolumeProblem } from './state.ts'
import { Fenced, WorkingCopy, type CopyOptions } from './working-copy.ts'
import { WriteGate } from './write-gate.ts'

export type VolumeOptions = CopyOptions & {
  readonly node: string
  /** The placement epoch of this node's replica; null if the server is not placed here. */
  readonly epoch: () => number | null
  /** Stops the server's process and starts another. */
  readonly restart: () => void
  readonly log: Log
}

export type GatedCall = {
  readonly run: () => Promise<Outcome>
  /** False for a request that only collects the result of earlier work. */
  readonly writes: boolean
  /** Limits the wait before the call, and again the wait for its checkpoint. */
  readonly timeoutMs: number
  readonly cancelled: Signal
}

/** One process and its claim. */
type Session = {
  readonly writer: number
  readonly bytesMax: number
  readonly copy: WorkingCopy
  readonly detached: Deferred<void>
  /** `stopped`: the process was asked to end. `abandoned`: it crashed, or its changes must not be kept. */
  state: 'running' | 'stopped' | 'abandoned'
  /** Ends a checkpoint's wait for writing calls, which may be queued for the next process. */
  stopWaiting: (() => void) | null
  /** Calls that ended without a response, and that the process may still be working on. */
  interrupted: number
  /** The checkpoint that has not begun to read yet, which later calls can share. */
  next: Promise<boolean> | null
  timer: Timer | null
}

export const checkpointIntervalMs = 5000
/** A call that timed out or was cancelled still counts as writing for this long. */
const interruptedMs = 1000
/** A full volume may exceed its limit by this much, or by its limit again, before its changes are discarded. */
const overdraftBytes = 256 * 1024 * 1024

export class Volume {
  readonly #options: VolumeOptions
  readonly #gate = new WriteGate()
  /** Runs checkpoints and merges one at a time. */
  readonly #serially = pLimit(1)
  /** Resolves when the directory is free, so that two processes never share it. */
  #released: Promise<void> = Promise.resolve()
  #session: Session | null = null
  /** Kept between processes, so that a restart need not restore the directory. */
  #copy: WorkingCopy | null = null
  /** Replaced whenever uncommitted changes are discarded. */
  #lastLoss: { readonly reason: string } | null = null

  constructor(options: VolumeOptions) {
    this.#options = options
  }

  async attach(bytesMax: number): Promise<AttachedVolume> {
    const detached = await this.#acquire()
    try {
      const claimed = await this.#claim()
      const session: Session = { ...claimed, bytesMax, detached, ...startingSession }
      this.#session = session
      this.#scheduleCheckpoint(session)
      return {
        processEnded: (wasStopped) => this.#end(session, wasStopped ? 'stopped' : 'abandoned'),
        detach: () => this.#detach(session),
      }
    } catch (error) {
      detached.resolve()
      throw error
    }
  }

  /** Deletes the directory once no process uses it, unless the server is placed here again by then. */
  async removeDirectory(): Promise<void> {
    const removed = await this.#acquire()
    try {
      if (this.#options.epoch() !== null) return
      this.#copy = null
      await this.#options.directory.remove()
    } finally {
      removed.resolve()
    }
  }

  /** The replicated record has changed. */
  recordChanged(): void {
    const { state, name } = this.#options
    const session = this.#session
    if (session !== null && state.tables.volumes.get(name)?.writer !== session.writer) this.#abandon(session)
  }

  async call({ run, writes, timeoutMs, cancelled }: GatedCall): Promise<Outcome> {
    const { name, clock } = this.#options
    const refusal = writes ? await this.#enter(timeoutMs, cancelled) : null
    if (refusal !== null) return refusal
    const lastLoss = this.#lastLoss
    const outcome = await run()
    if (writes) this.#leave(outcome)
    if (outcome.kind !== 'result' && outcome.kind !== 'error') return outcome
    let reason: string
    try {
      const stored = await within(this.#flush(), { clock, ms: timeoutMs, cancelled })
      if (stored !== 'late' && this.#lastLoss === lastLoss) return outcome
      if (cancelled.aborted) return { kind: 'cancelled' }
      const late = this.#gate.hasWriters ? 'another call was still writing' : 'the checkpoint was not finished'
      reason = stored === 'late' ? `${late} after ${timeoutMs} ms` : (this.#lastLoss?.reason ?? '')
    } catch (error) {
      reason = this.#reasonOf(error)
    }
    const message = `server ${name} handled the call, but its changes were not stored and may be lost: ${reason}`
    return { kind: 'unknown', error: new OperatingError('outcome-unknown', message, { details: { volume: name } }) }
  }

  async #enter(timeoutMs: number, cancelled: Signal): Promise<Outcome | null> {
    const { name, clock } = this.#options
    const deadline = clock.monotonic() + timeoutMs
    for (let reopened = this.#gate.tryEnter(); reopened !== null; reopened = this.#gate.tryEnter()) {
      if ((await within(reopened, { clock, ms: deadline - clock.monotonic(), cancelled })) !== 'late') continue
      if (cancelled.aborted) return { kind: 'cancelled' }
      const message = `server ${name} waited ${timeoutMs} ms for a writing call to end, so that its volume can be stored`
      return { kind: 'rejected', error: new OperatingError('overloaded', message, { retry: 'after' }) }
    }
    return null
  }

  #leave({ kind }: Outcome): void {
    const session = this.#session
    if (session === null || (kind !== 'unknown' && kind !== 'cancelled')) return this.#gate.leave()
    session.interrupted += 1
    this.#options.clock.after(interruptedMs, () => {
      if (session.state === 'running') session.interrupted -= 1
      this.#gate.leave()
    })
  }

  /** Resolves once everything written so far is committed or recorded in `#lastLoss`. */
  async #flush(): Promise<void> {
    const session = this.#session
    if (session === null) return
    // A call that changed nothing need not wait for other calls or for a merge.
    const isBusy = this.#gate.hasWriters || this.#serially.activeCount > 0
    if (isBusy && session.state === 'running' && (await session.copy.isClean())) return
    if (!(await this.#checkpoint(session))) await session.detached.promise
  }

  /** Resolves to false if the process ended first. */
  #checkpoint(session: Session): Promise<boolean> {
    const { copy, writer } = session
    return (session.next ??= this.#serially(async () => {
      try {
        if (!(await this.#awaitIdle(session).finally(() => (session.next = null)))) return false
        const hasChanged = await copy.checkpoint(writer, session.bytesMax, () => this.#gate.open())
        if (hasChanged) void this.#serially(() => this.#merge(session))
        this.#report(session, null)
        return true
      } catch (error) {
        this.#failed(session, error)
        throw error
      } finally {
        this.#gate.open()
      }
    }))
  }

  async #awaitIdle(session: Session): Promise<boolean> {
    const isRunning = (): boolean => session.state === 'running'
    if (isRunning()) await session.copy.settle()
    if (isRunning())
      await new Promise<void>((resolve) => {
        session.stopWaiting = resolve
        void this.#gate.close().then(resolve)
      })
    return isRunning()
  }

  async #merge({ copy, writer, state }: Session): Promise<void> {
    if (state !== 'running') return
    await copy
      .settle()
      .then(() => copy.merge(writer))
      .catch((error: unknown) => this.#options.log.warn('volume-merge-failed', { error }))
  }

  #scheduleCheckpoint(session: Session): void {
    const check = async (): Promise<void> => {
      if (this.#gate.hasWriters) return
      if (await session.copy.isClean().catch(() => false)) this.#report(session, null)
      else if (!this.#gate.hasWriters) await this.#checkpoint(session)
    }
    if (session.state !== 'running') return
    session.timer = this.#options.clock.after(checkpointIntervalMs, () => {
      // A failed checkpoint has reported its cause.
      void Promise.allSettled([check()]).then(() => this.#scheduleCheckpoint(session))
    })
  }

  #failed(session: Session, error: unknown): void {
    const { bytesMax } = session
    const usage = error instanceof VolumeFull ? error.usage : null
    const isOverdrawn =
      usage !== null &&
      (usage.bytes > bytesMax + Math.max(bytesMax, overdraftBytes) || usage.entries > 2 * limits.entries)
    if (isOverdrawn || error instanceof Fenced || error instanceof DirectoryLost) this.#abandon(session)
    // Without a quorum nothing can be reported, and that has an alert of its own.
    const isLocal =
      !(error instanceof OperatingError) || ['too-large', 'storage-failed', 'conflict'].includes(error.code)
    if (isLocal) this.#report(session, { isFull: usage !== null, message: this.#reasonOf(error) })
    else this.#options.log.warn('volume-checkpoint-failed', { error })
  }

  #report({ writer }: Session, problem: VolumeProblem | null): void {
    const { state, name, log } = this.#options
    if (sameValue(state.tables.volumes.get(name)?.problem ?? null, problem)) return
    if (problem !== null) log.warn('volume-checkpoint-failed', { reason: problem.message })
    // The next checkpoint reports again.
    state.propose('report', { name, writer, problem }).catch(() => undefined)
  }

  #abandon(session: Session): void {
    if (session.state !== 'running') return
    this.#end(session, 'abandoned')
    this.#options.restart()
  }

  #end(session: Session, state: 'stopped' | 'abandoned'): void {
    if (session.state !== 'running') return
    session.state = state
    session.timer?.cancel()
    session.stopWaiting?.()
  }

  /** A process that ended in the middle of a write may have left a torn file, so only a clean stop gets a last checkpoint. */
  async #detach(session: Session): Promise<void> {
    const { copy, writer, bytesMax } = session
    this.#end(session, 'abandoned')
    await this.#serially(async () => {
      let reason: string | null = null
      try {
        await copy.settle()
        if (session.state === 'stopped' && session.interrupted === 0) {
          copy.distrustStamps()
          await copy.checkpoint(writer, bytesMax, () => undefined)
        } else if (!(await copy.isClean())) reason = 'its process ended before a checkpoint'
      } catch (error) {
        reason = this.#reasonOf(error)
      }
      if (reason !== null) {
        this.#options.log.warn('volume-changes-discarded', { reason })
        this.#lastLoss = { reason }
        this.#copy = null
      }
      this.#session = null
    })
    session.detached.resolve()
  }

  async #acquire(): Promise<Deferred<void>> {
    const [previous, done] = [this.#released, deferred<void>()]
    this.#released = done.promise
    await previous
    return done
  }

  /** The claim precedes the restore, so the directory includes everything that any earlier process will ever commit. */
  async #claim(): Promise<Pick<Session, 'writer' | 'copy'>> {
    const { state, name, node, log } = this.#options
    for (;;) {
      const epoch = this.#options.epoch()
      const writer = epoch === null ? 'fenced' : await state.propose('claim', { name, node, epoch })
      if (writer === 'fenced') throw new OperatingError('conflict', 'the server is now placed on another node')
      const record = state.tables.volumes.get(name)
      if (record?.writer !== writer) continue
      if (this.#copy === null || !this.#copy.isAt(record) || !(await this.#copy.isClean().catch(() => false))) {
        this.#copy = null
        this.#copy = await WorkingCopy.restore(this.#options, record)
        log.info('volume-restored', { bytes: record.bytes, entries: record.entries, epoch })
      }
      // An import may have arrived meanwhile.
      if (state.tables.volumes.get(name)?.writer === writer) return { writer, copy: this.#copy }
    }
  }

  #reasonOf(error: unknown): string {
    if (error instanceof OperatingError) return error.message
    this.#options.log.error('volume-failed', { error })
    return `an internal error; see "volume-failed" in the log of node ${this.#options.node}`
  }
}

const startingSession = { state: 'running', stopWaiting: null, interrupted: 0, next: null, timer: null } as const
