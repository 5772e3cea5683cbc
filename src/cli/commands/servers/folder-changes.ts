/**
 * Tells `--watch` when a folder may have changed. Only the directories that an upload contains are watched, each by
 * itself, so that a large ignored one such as `.venv` costs nothing.
 */
import fs from 'node:fs'
import path from 'node:path'
import { OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'

/** A save or a build writes several times. The folder counts as saved once it has been quiet for this long. */
const quietMs = 40
const quietWaitsMax = 25
const pollMs = 250

/** Vim, Emacs and others write these while the user types. */
const editorFile = /^\..*\.sw[a-p]$|^\.?#|~$/

export class FolderChanges implements Disposable {
  readonly #directory: string
  readonly #watchers = new Map<string, fs.FSWatcher>()
  readonly #polled = new Set<string>()
  readonly #onPolled = (): void => this.#note()
  #hasChanged = false
  #wake = (): void => undefined

  constructor(directory: string) {
    this.#directory = directory
  }

  /**
   * Call this before each read of a directory, so that no change can fall between the two. The directory may be another
   * than the last time, as after a build that deletes its output first.
   */
  watch(name: string): void {
    const earlier = this.#watchers.get(name)
    const directory = path.join(this.#directory, name)
    try {
      const watcher = fs.watch(directory, (_, file) => {
        if (!editorFile.test(file ?? '')) this.#note()
      })
      this.#watchers.set(
        name,
        watcher.on('error', () => this.#note()),
      )
    } catch (cause) {
      const isLimit = ['ENOSPC', 'EMFILE'].includes((cause as NodeJS.ErrnoException).code ?? '')
      const advice = isLimit
        ? ', because the system limits watches; use --install to leave out node_modules, or raise the limit'
        : ''
      throw new OperatingError('bad-request', `cannot watch ${directory}${advice}`, { cause })
    }
    earlier?.close()
  }

  /**
   * A watcher ends with its directory. So the paths that an upload cannot do without are also polled, in case a build
   * deletes or replaces one of them.
   */
  poll(name: string): void {
    const place = path.join(this.#directory, name)
    if (!this.#polled.has(place)) fs.watchFile(place, { interval: pollMs }, this.#onPolled)
    this.#polled.add(place)
  }

  /** Resolves once the folder has changed since the last call, or the signal has aborted. */
  async next(signal: AbortSignal): Promise<void> {
    if (!this.#hasChanged && !signal.aborted) {
      const { promise, resolve } = Promise.withResolvers<void>()
      this.#wake = resolve
      signal.addEventListener('abort', this.#wake)
      await promise
      signal.removeEventListener('abort', this.#wake)
    }
    for (let waits = 0; this.#hasChanged && waits < quietWaitsMax; waits += 1) {
      this.#hasChanged = false
      await pause(quietMs, { signal })
    }
  }

  /** Whether `next` would not wait for a change. The event of a write can arrive a little after a reader has seen it. */
  async hasChanged(signal: AbortSignal): Promise<boolean> {
    if (!this.#hasChanged) await pause(quietMs, { signal })
    return this.#hasChanged
  }

  [Symbol.dispose](): void {
    for (const watcher of this.#watchers.values()) watcher.close()
    for (const place of this.#polled) fs.unwatchFile(place, this.#onPolled)
  }

  #note(): void {
    this.#hasChanged = true
    this.#wake()
  }
}
