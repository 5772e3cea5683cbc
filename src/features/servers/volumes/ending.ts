/**
 * Decides whether the directory may be stored when its process has ended. Nobody can tell afterwards which files the
 * process had open, so the node looks before each step of a stop: the end of the input, SIGTERM and SIGKILL.
 */
import type { StopStep } from '../../../process/child/process-group.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Inodes, OpenFiles } from './open-files.ts'
import { awaitClosing } from './rewrites.ts'
import type { Processes } from './server-processes.ts'
import type { WorkingCopy } from './working-copy.ts'

type EndingOptions = {
  readonly copy: WorkingCopy
  readonly clock: Clock
  /** The writing calls that the process has not answered. `cancelled` means that all of them are. */
  readonly openCalls: () => 'none' | 'cancelled' | 'running'
}

export class Ending {
  /** The files that may be half written, and so keep their stored content. */
  unfinished: Inodes = new Set()
  readonly #options: EndingOptions
  /** Null until a look has shown whether a cancelled call has changed files. */
  #hasCallWritten: boolean | null = null
  #wasSignalled = false
  #isAsLastSeen: (() => Promise<boolean>) | null = null
  /** The stamps that the open files had before the stop began to wait for them. */
  #stampsBefore: ReadonlySet<string> = new Set()

  constructor(options: EndingOptions) {
    this.#options = options
  }

  /** Never rejects. A signal reaches frozen processes, so that no rewrite can begin between the look and the signal. */
  async step({ isSignal, take }: StopStep, processes: Processes, files: OpenFiles): Promise<void> {
    this.#isAsLastSeen = null
    try {
      if (isSignal) await processes.freeze()
      await this.#look(isSignal, files)
    } catch {
      // The directory cannot be read, which the last checkpoint reports.
      this.#hasCallWritten = true
    } finally {
      processes.release(take())
      this.#wasSignalled ||= isSignal
    }
  }

  /** Why the changes since the last checkpoint must be discarded, or null. The process is gone. */
  async reasonToDiscard(hasCrashed: boolean): Promise<string | null> {
    const calls = this.#options.openCalls()
    if (calls === 'running' || (calls === 'cancelled' && this.#hasCallWritten !== false)) return duringCallReason
    if (hasCrashed && (await this.#isAsLastSeen?.()) !== true) return 'its process crashed before a checkpoint'
    if (this.unfinished.size === 0 && calls === 'none') return null
    const { stored, stamps, hasShrunk, hasEmptied } = await this.#options.copy.describeChanges(this.unfinished)
    this.unfinished = stored
    // The exit may have cut off a rewrite that the call began after the last look.
    if (calls === 'cancelled' && hasEmptied) return duringCallReason
    // The server may have finished a rewrite, and then dropped another copy of that data, such as a journal.
    return stored.size > 0 && hasShrunk && !stamps.isSubsetOf(this.#stampsBefore) ? unfinishedReason : null
  }

  async #look(isSignal: boolean, files: OpenFiles): Promise<void> {
    const { copy, clock, openCalls } = this.#options
    if (!isSignal) {
      const { stored, stamps } = await copy.describeChanges(await files.rewritten())
      this.#stampsBefore = stamps
      await awaitClosing(stored, { files, clock })
    }
    const isUnchanged = await copy.mark()
    if (openCalls() === 'cancelled') {
      // After the first step, changes are expected from the save at exit. But a call may delete what it will write again.
      const { isClean, hasShrunk } = await copy.describeChanges(new Set())
      this.#hasCallWritten ||= isSignal ? hasShrunk : !isClean
    }
    const open = await files.rewritten()
    // After SIGTERM, a launcher or the server may have ended while other processes remain.
    const isAlive = this.#wasSignalled || !files.hasLostProcess()
    // A new file has no stored content to keep, also if it is renamed later.
    const created = open.size === 0 ? open : (await copy.describeChanges(open)).created
    const earlier = isSignal || !isAlive ? this.unfinished : new Set<bigint>()
    this.unfinished = earlier.union(open.difference(created))
    if (isAlive) this.#isAsLastSeen = isUnchanged
  }
}

const duringCallReason = 'its process ended before a checkpoint'
export const unfinishedReason = 'its process ended while it was rewriting a file'
