/**
 * If a network disk is not mounted, its mount point is an ordinary folder, and backups would go to the local disk. So
 * the node notes in its data directory on which mount it has found `backup.dir`, and then insists on that mount.
 */
import { readFile, realpath, rm, stat, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { entryOf } from '../../../config/sections/backup.ts'
import { OperatingError } from '../../../model/operating-error.ts'

/** Returns a number that is the same for all folders of one file system. */
export type DeviceOf = (folder: string) => Promise<number>

const realDeviceOf: DeviceOf = async (folder) => (await stat(folder)).dev

export class BackupMount {
  readonly #dir: string
  readonly #dataDir: string
  /** It has `backup.dir` and its mount point, separated by a line break. */
  readonly #note: string
  readonly #deviceOf: DeviceOf

  constructor(dir: string, dataDir: string, deviceOf = realDeviceOf) {
    this.#dir = dir
    this.#dataDir = dataDir
    this.#note = path.join(dataDir, 'backup-mount')
    this.#deviceOf = deviceOf
  }

  /** Throws `storage-failed` if the folder has been on a mount that is missing now. */
  async require(): Promise<void> {
    const mount = await this.#noted()
    if (mount === undefined) return
    const current = await this.#mountOf(this.#dir)
    // Without its mount, the folder lies on the one above. Any other mount is a disk to which it has moved.
    if (current === mount || entryOf(current, mount) === null) return
    throw new OperatingError(
      'storage-failed',
      `${mount} is not mounted, so ${this.#dir} would be on another disk than before; mount it, and restart the node; to accept the other disk, delete ${this.#note} before the restart`,
    )
  }

  /** Call it after `require`, when the folder exists. */
  async remember(): Promise<void> {
    const mount = await this.#mountOf(this.#dir)
    // The node cannot run without the mounts above its data directory, so those need no note.
    if (entryOf(mount, await realpath(this.#dataDir)) !== null) await rm(this.#note, { force: true })
    else if (mount !== (await this.#noted())) await writeFile(this.#note, `${this.#dir}\n${mount}`, { flush: true })
  }

  async #noted(): Promise<string | undefined> {
    const [dir, mount] = (await readFile(this.#note, 'utf8').catch(() => '')).split('\n')
    return dir === this.#dir ? mount : undefined
  }

  /** For a missing folder, the mount on which it would be created. */
  async #mountOf(folder: string): Promise<string> {
    const real = await realpath(folder).catch(() => null)
    const parent = path.dirname(real ?? folder)
    if (parent === (real ?? folder)) return parent
    if (real !== null && (await this.#deviceOf(real)) !== (await this.#deviceOf(parent))) return real
    return this.#mountOf(parent)
  }
}
