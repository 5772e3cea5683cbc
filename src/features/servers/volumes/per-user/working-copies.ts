/** The directories of users' volumes on this node. Each is loaded on first use, and deleted once nothing holds it. */
import path from 'node:path'
import { serverOfFolder, type ServerName } from '../../../../model/ids.ts'
import type { Timer } from '../../../../std/clock.ts'
import { foldersIn, userVolumesFolder } from '../local-volumes.ts'
import { isLocal } from '../session.ts'
import type { Volume } from '../volume.ts'
import { readUserVolumeKey, scratchPrefix, userVolumeKey } from './state.ts'
import type { UserVolumesOptions } from './user-volumes.ts'

export type WorkingCopy = {
  loaded: Volume | null
  /** The processes and calls that use it. */
  holds: number
  removal: Timer | null
  principal: string | undefined
  /** Until then, the node that has asked for the volume has the next claim. */
  yieldsUntil: number
}

type Entry = WorkingCopy & { readonly volume: Promise<Volume> }

type Options = Pick<UserVolumesOptions, 'state' | 'node' | 'files' | 'disk' | 'dataDir' | 'clock' | 'log'> & {
  readonly stopped: AbortSignal
  readonly inBackground: (work: () => Promise<void> | undefined) => Promise<void>
  readonly load: (name: string, copy: WorkingCopy) => Promise<Volume>
}

export class WorkingCopies {
  readonly #options: Options
  readonly #entries = new Map<string, Entry>()

  constructor(options: Options) {
    this.#options = options
  }

  /** Deletes the directories that an earlier run of the node has left. */
  removeLeftovers(): void {
    const { files, dataDir } = this.#options
    for (const folder of foldersIn(files, path.resolve(dataDir, userVolumesFolder))) {
      const [, server = '', owner] = /^([^.@]+)@(.+)$/.exec(folder) ?? []
      if (owner === undefined) continue
      if (owner.startsWith(scratchPrefix)) void this.removeScratch(path.resolve(dataDir, userVolumesFolder, folder))
      else this.#removeAfter(0, userVolumeKey(serverOfFolder(server), owner))
    }
  }

  cancelRemovals(): void {
    for (const { removal } of this.#entries.values()) removal?.cancel()
  }

  resize(server: ServerName, bytesMax: number): void {
    for (const [name, { loaded }] of this.#entries) if (name.startsWith(`${server}/`)) loaded?.resize(bytesMax)
  }

  writerChanged(name: string): void {
    const entry = this.#entries.get(name)
    entry?.loaded?.recordChanged()
    if (entry?.holds === 0 && !this.#isHeldHere(name)) this.#removeAfter(0, name)
  }

  /** Keeps the directory until `release` is called. */
  hold(name: string): { readonly entry: Entry; readonly release: () => void } {
    const entry = this.#entryOf(name)
    entry.holds += 1
    entry.removal?.cancel()
    entry.removal = null
    const release = (): void => {
      entry.holds -= 1
      if (entry.holds === 0) this.#removeAfter(this.#isHeldHere(name) ? restMs : 0, name)
    }
    return { entry, release }
  }

  #entryOf(name: string): Entry {
    const known = this.#entries.get(name)
    if (known !== undefined) return known
    const copy: WorkingCopy = { loaded: null, holds: 0, removal: null, principal: undefined, yieldsUntil: 0 }
    const volume = this.#options.load(name, copy).then((loaded) => (copy.loaded = loaded))
    const entry = Object.assign(copy, { volume })
    this.#entries.set(name, entry)
    return entry
  }

  #isHeldHere(name: string): boolean {
    const record = this.#options.state.tables.volumes.get(name)
    return record?.node === this.#options.node && record.writer !== 0
  }

  #removeAfter(delayMs: number, name: string): void {
    const { clock, log } = this.#options
    const entry = this.#entryOf(name)
    const remove = async (): Promise<void> => {
      try {
        await (await entry.volume).removeDirectory()
        if (entry.holds === 0 && entry.removal === null) this.#entries.delete(name)
      } catch (error) {
        log.debug('volume-directory-not-removed', { server: readUserVolumeKey(name).server, error })
        // Changes that do not fit stay until the user's next process frees space for them.
        if (entry.holds === 0 && !isLocal(error)) this.#removeAfter(retryMs, name)
      }
    }
    entry.removal?.cancel()
    if (this.#options.stopped.aborted) return
    entry.removal = clock.after(delayMs, () => {
      entry.removal = null
      void this.#options.inBackground(() => (this.#entries.get(name) === entry ? remove() : undefined))
    })
  }

  async removeScratch(directory: string): Promise<void> {
    const { disk, log } = this.#options
    const { directoryAt } = await disk.volumes()
    await directoryAt(directory)
      .remove()
      .catch((error: unknown) => log.warn('volume-directory-not-removed', { error }))
  }
}

/** How long a directory outlives its process, so that the next one need not restore it. */
const restMs = 60_000
const retryMs = 5000
