/**
 * One volume on this node. It prepares the directory before a process starts, and holds back the result of each writing
 * call until the changes are committed. `Session` schedules the checkpoints of one process, `WorkingCopy` commits them,
 * and `Capture` reads them.
 *
 * Invariants:
 * - The result of a call that changed files is released only if a committed checkpoint was read after the call had
 *   ended, from the directory that the call wrote to.
 * - A checkpoint is one instant at which no writing call was in the process. A cancelled call counts for `abandonedMs`,
 *   and one that waits for its user's answer does not count.
 * - A file that is being rewritten keeps its stored content (rewrites.ts, ending.ts).
 * - Nothing is committed for a process that never became ready.
 * - A directory that is newer than the checkpoint is replaced only after a crash, if it holds an unfinished call, start
 *   or rewrite, is far over its limit or has met a disk without space, or if another node or an import has taken the
 *   volume since.
 */
import type { FreeSlot, Outcome } from '../../../mcp/calls/call.ts'
import type { AttachedVolume } from '../../../mcp/upstream/stdio/volume-link.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { VolumeSettings } from '../../../model/server/volume.ts'
import { within } from '../../../std/within.ts'
import { exclusionOf } from './core/exclusions.ts'
import { serverOf, VolumeFull } from './core/image.ts'
import {
  abandonedMs,
  isLocal,
  reasonOf,
  Session,
  slowCallMs,
  type ClaimedVolume,
  type SessionOptions,
} from './session.ts'
import type { VolumeRecord } from './state.ts'
import { Fenced, isCurrent, WorkingCopy } from './working-copy.ts'
import { WriteGate } from './write-gate.ts'

export type VolumeOptions = SessionOptions & {
  /** Whether a process on this node uses the directory, or is about to. */
  readonly isNeeded: () => boolean
  /**
   * Takes the volume from the node that used it last. Returns the writer's token, or null if it must be tried again.
   */
  readonly claim: (cancelled: AbortSignal) => Promise<number | null>
}

/** Copies files into the directory of a new volume. Returns whether there were any. */
export type Seed = (directory: { copyFrom(home: string): Promise<boolean> }) => Promise<boolean>

export type GatedCall = {
  readonly run: () => Promise<Outcome>
  /** The tool that may write. Null for a request that only collects the result of earlier work. */
  readonly tool: string | null
  /** Limits the wait before the call, and again the wait for its checkpoint. */
  readonly timeoutMs: number
  readonly cancelled: AbortSignal
  /** Set if the server takes few calls at a time. The queued ones then run before the checkpoint, and share it. */
  readonly freeSlot?: FreeSlot | undefined
}

/** How many calls may wait for a checkpoint without a slot. */
const storingMax = 1024
const toolsMax = 1024
const fullVolumeRule =
  'until it fits, a call that may write still runs, but does not succeed; a tool that only reads can be marked with tools.TOOL.readOnly'

export class Volume {
  readonly #options: VolumeOptions
  readonly #gate = new WriteGate()
  /** The calls that have passed the gate and have no outcome yet. */
  readonly #writing = new Set<GatedCall>()
  /** The checkpoints that calls await after they have freed their slots. */
  readonly #storing = new Set<Promise<unknown>>()
  /** The tools whose latest call was not slow. */
  readonly #quickTools = new Set<string>()
  /** The tools of which a call to the present process has ended without a stored state, and so may be repeated. */
  readonly #failedTools = new Set<string>()
  /** Resolves when the directory is free, so that two processes never share it. */
  #released: Promise<void> = Promise.resolve()
  #session: Session | null = null
  /** Kept between processes, so that a restart need not restore the directory. */
  #copy: WorkingCopy | null = null
  /** Replaced whenever a process ends with changes that are not committed. */
  #lastLoss: { readonly reason: string } | null = null

  constructor(options: VolumeOptions) {
    this.#options = options
  }

  get isRunning(): boolean {
    return this.#session?.isRunning === true
  }

  async attach(settings: VolumeSettings, cancelled: AbortSignal, seed?: Seed): Promise<AttachedVolume> {
    const released = await this.#acquire()
    try {
      const session = new Session(this.#options, await this.#claim(settings, cancelled, seed), this.#gate)
      this.#session = session
      this.#failedTools.clear()
      void session.detached.promise.then(released.resolve)
      return {
        path: this.#record?.path,
        processStarted: (pid) => session.started(pid),
        processReady: () => session.ready(),
        callSent: (tool) => (this.#isWriting(tool) ? session.callSent() : null),
        questionAsked: () => this.#questionAsked(),
        processEnded: () => session.end(),
        takeStep: (step) => session.takeStep(step),
        detach: (hasCrashed = false) => this.#detach(session, hasCrashed),
      }
    } catch (error) {
      released.resolve()
      throw error
    }
  }

  resize(bytesMax: number): void {
    this.#session?.copy.resize(bytesMax)
  }

  /** Once no process uses the directory, commits what an earlier one has left in it. */
  async handOver(): Promise<void> {
    const released = await this.#acquire()
    await this.#storeKept().finally(released.resolve)
  }

  /** Deletes the directory once no process uses it, unless it is needed again by then. Rejects if it must be kept. */
  async removeDirectory(): Promise<void> {
    const { isNeeded, directory, notes } = this.#options
    const released = await this.#acquire()
    try {
      if (isNeeded()) return
      await this.#storeKept()
      this.#copy = null
      this.#withdrawNote()
      await directory.remove()
      notes.remove()
    } finally {
      released.resolve()
    }
  }

  /** The replicated record has changed. */
  recordChanged(): void {
    if (this.#record?.writer !== this.#session?.writer) this.#session?.restart()
  }

  /**
   * Runs a call that may write, and returns its outcome once its changes are stored. It first waits at the gate
   * (write-gate.ts) if a checkpoint is being read. If the changes cannot be stored, the outcome is `unknown`.
   */
  async call(call: GatedCall): Promise<Outcome> {
    const outcome = await this.#runAndStore(call)
    const mayHaveRun = ['unknown', 'cancelled', 'left'].includes(outcome.kind)
    if (mayHaveRun && call.tool !== null && this.#failedTools.size < toolsMax) this.#failedTools.add(call.tool)
    return outcome
  }

  async #runAndStore(call: GatedCall): Promise<Outcome> {
    const { name, clock } = this.#options
    const { run, tool, timeoutMs, cancelled, freeSlot } = call
    const deadline = clock.monotonic() + timeoutMs
    for (let wait = this.#waitOf(call); wait !== null; wait = this.#waitOf(call)) {
      if ((await within(wait, { clock, ms: deadline - clock.monotonic(), cancelled })) !== 'late') continue
      if (cancelled.aborted) return { kind: 'cancelled' }
      const message = `server ${serverOf(name)} waited ${timeoutMs} ms for a writing call to end, so that its volume can be stored`
      return { kind: 'rejected', error: new OperatingError('overloaded', message, { retry: 'after' }) }
    }
    const session = this.#session
    const lastLoss = this.#lastLoss
    // Only if a checkpoint may be held up is it worth knowing whether this call changed anything.
    const mayBeHeldUp = session?.isRunning === true && this.#gate.hasWriters
    const since = clock.monotonic()
    const leave = tool === null ? null : this.#gate.enter(since)
    let outcome: Outcome
    let isUnchanged: boolean
    this.#writing.add(call)
    try {
      const mark = mayBeHeldUp && tool !== null ? await session.copy.mark().catch(() => null) : null
      outcome = await run()
      if (outcome.kind !== 'result' && outcome.kind !== 'error') return outcome
      isUnchanged = mark !== null && (await mark().catch(() => false)) && session?.isRunning === true
    } finally {
      this.#writing.delete(call)
      leave?.()
      if (tool !== null && freeSlot !== undefined) this.#noteDuration(tool, clock.monotonic() - since)
    }
    const storing = this.#store(call, isUnchanged, freeSlot?.(outcome) ?? null)
    if (freeSlot !== undefined) this.#storing.add(storing)
    const failure = await storing.finally(() => this.#storing.delete(storing))
    const reason = failure ?? (this.#lastLoss === lastLoss ? null : this.#lastLoss?.reason)
    if (reason === null) return outcome
    if (cancelled.aborted) return { kind: 'cancelled' }
    const message = `server ${serverOf(name)} handled the call, but its changes were not stored and may be lost: ${reason}`
    return { kind: 'unknown', error: new OperatingError('outcome-unknown', message, { details: { volume: name } }) }
  }

  get #record(): VolumeRecord | undefined {
    return this.#options.state.tables.volumes.get(this.#options.name)
  }

  /**
   * What a call must wait for before it runs, or null. A call that may be slow waits for a checkpoint that could be
   * read now, so that it does not delay that checkpoint.
   */
  #waitOf({ tool }: GatedCall): Promise<unknown> | null {
    if (tool === null) return null
    const { size } = this.#storing
    const mayPass = size === 0 || (size < storingMax && (this.#quickTools.has(tool) || this.#gate.hasWriters))
    if (mayPass) return this.#gate.reopened
    this.#session?.hurry()
    return Promise.allSettled(this.#storing)
  }

  #questionAsked(): ReturnType<AttachedVolume['questionAsked']> {
    const resume = this.#gate.ask()
    return () => {
      resume()
      return this.#gate.reopened
    }
  }

  #noteDuration(tool: string, tookMs: number): void {
    if (this.#quickTools.size === toolsMax) this.#quickTools.clear()
    if (tookMs < slowCallMs) this.#quickTools.add(tool)
    else this.#quickTools.delete(tool)
  }

  #isWriting(tool: string): boolean {
    for (const call of this.#writing) if (call.tool === tool) return true
    return false
  }

  /**
   * Returns why the directory is not stored, or null. A call that changed nothing may have seen the changes of others,
   * so it waits for their checkpoint too. It does not wait behind a slow call, unless it may be the repeat of a call
   * whose changes are not stored yet.
   */
  async #store(
    { tool, timeoutMs, cancelled }: GatedCall,
    isUnchanged: boolean,
    queued: Promise<void> | null,
  ): Promise<string | null> {
    const { clock } = this.#options
    const session = this.#session
    if (session === null) return null
    const mayBeRepeat = (): boolean =>
      session.hasAbandonedCall || this.#failedTools.has(tool ?? '') || this.#failedTools.size === toolsMax
    const isExcused = (): boolean =>
      isUnchanged && this.#gate.busySince <= clock.monotonic() - slowCallMs && !mayBeRepeat()
    if (isExcused()) return null
    const waitMs = timeoutMs + (session.hasAbandonedCall ? abandonedMs : 0)
    const deadline = clock.monotonic() + waitMs
    const flushed = session.flush(queued)
    try {
      for (let ms = waitMs; ms > 0 && !cancelled.aborted; ms = deadline - clock.monotonic()) {
        const stored = await within(flushed, { clock, ms: isUnchanged ? Math.min(ms, slowCallMs) : ms, cancelled })
        if (stored !== 'late' || isExcused()) return null
        if (!isUnchanged) break
      }
    } catch (error) {
      return reasonOf(error, this.#options) + (error instanceof VolumeFull ? `; ${fullVolumeRule}` : '')
    } finally {
      flushed.catch(() => undefined)
    }
    return `${this.#gate.hasWriters ? 'another call was still writing' : 'the checkpoint was not finished'} after ${waitMs} ms`
  }

  async #detach(session: Session, hasCrashed: boolean): Promise<void> {
    const unstored = await session.finish(hasCrashed)
    if (unstored !== null) {
      const { reason, isKept } = unstored
      this.#options.log.warn(isKept ? 'volume-changes-kept' : 'volume-changes-discarded', { reason })
      if (session.isReady) this.#lastLoss = { reason }
      this.#copy = null
    }
    if (unstored?.isKept !== true) session.copy.setKeepable(false)
    this.#session = null
    session.detached.resolve()
  }

  async #acquire(): Promise<PromiseWithResolvers<void>> {
    const previous = this.#released
    const done = Promise.withResolvers<void>()
    this.#released = done.promise
    await previous
    return done
  }

  /** The claim precedes the restore, so the directory includes everything that any earlier process will ever commit. */
  async #claim(settings: VolumeSettings, cancelled: AbortSignal, seed?: Seed): Promise<ClaimedVolume> {
    for (;;) {
      if (this.#record?.node !== this.#options.node) this.#withdrawNote()
      const writer = await this.#options.claim(cancelled)
      const record = this.#record
      if (record === undefined || record.writer !== writer) continue
      const claim = await this.#prepare(record, settings, seed)
      this.#copy = claim.copy
      // An import may have arrived meanwhile.
      if (this.#record?.writer === writer) return claim
    }
  }

  async #prepare(record: VolumeRecord, settings: VolumeSettings, seed?: Seed): Promise<ClaimedVolume> {
    const { writer } = record
    const { directory, notes, log } = this.#options
    let copy = this.#copy
    this.#copy = null
    if (copy?.isAt(record) && (await copy.isClean().catch(() => false))) {
      copy.configure(settings)
      return { writer, copy }
    }
    const note = notes.read()
    const isKept = isCurrent(note, record) && directory.exists()
    copy = await (isKept ? WorkingCopy.adopt(this.#options, record) : WorkingCopy.restore(this.#options, record))
    log.info(isKept ? 'volume-kept' : 'volume-restored', {
      bytes: record.bytes,
      entries: record.entries,
      epoch: record.epoch,
    })
    copy.configure(settings)
    const copyFrom = (home: string): Promise<boolean> => directory.copyFrom(home, exclusionOf(settings.exclude))
    const isSeeded = !isKept && record.sequence === 0 && seed !== undefined && (await seed({ copyFrom }))
    try {
      // Otherwise a crash in the first call would discard these files.
      if (isKept || isSeeded) await copy.checkpoint(writer)
      return { writer, copy }
    } catch (failure) {
      // No tool can delete the files of a /tmp that has left the volume, and none of these changes was acknowledged.
      if (failure instanceof VolumeFull && isKept && settings.tmp === false && note.settings.tmp !== false) {
        notes.write(null)
        log.warn('volume-changes-discarded', { reason: failure.message })
        return this.#prepare(record, settings, seed)
      }
      // The server starts anyway, because its tools may be needed to free space.
      if (isLocal(failure)) return { writer, copy, failure }
      throw failure
    }
  }

  /**
   * Invalidates the note that lets this node keep the directory (copy-note.ts). If it is still there, the last process
   * ended without a final checkpoint, so this warns.
   */
  #withdrawNote(): void {
    const { notes, log } = this.#options
    if (notes.read() === null) return
    notes.write(null)
    log.warn('volume-changes-discarded', {
      reason: 'the volume moved or was replaced before this node could store any changes since the last checkpoint',
    })
  }

  /**
   * Commits the changes that an earlier process has left in the directory. It claims the volume again with the same
   * epoch, which fences this node's own unfinished commits, and fails if another node has taken over.
   */
  async #storeKept(): Promise<void> {
    const { state, name, node, notes, directory, log } = this.#options
    const note = notes.read()
    if (note === null || !directory.exists()) return
    await state.barrier()
    const last = this.#record
    if (last?.node !== node || !isCurrent(note, last)) return
    const writer = await state.propose('claim', { name, node, epoch: last.epoch })
    const record = this.#record
    if (writer === 'fenced' || record?.writer !== writer || !isCurrent(note, record)) return
    const copy = await WorkingCopy.adopt(this.#options, record)
    copy.configure(note.settings)
    try {
      if (await copy.checkpoint(writer)) log.info('volume-kept', { epoch: record.epoch })
      copy.setKeepable(false)
    } catch (error) {
      if (!(error instanceof Fenced) || this.#record?.node === node) throw error
    }
  }
}
