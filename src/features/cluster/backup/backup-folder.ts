/**
 * The folder of a node's scheduled backups. The names of the files are its only record, so nothing can disagree with
 * them. Other nodes and earlier clusters may have files in the same folder, and this node never deletes those.
 */
import { mkdir, readdir, rename, rm } from 'node:fs/promises'
import path from 'node:path'
import { OperatingError } from '../../../model/operating-error.ts'
import { realFiles, syncFolder } from '../../../std/os/files.ts'
import { mebibytes } from '../../../std/text/bytes.ts'
import type { BackupMount } from './backup-mount.ts'
import type { ExportedBackup } from './export.ts'
import { verifyWritten, writeParts } from './snapshot-file.ts'

/** Which cluster a backup is from, and the fingerprint of the secret that it needs. */
export type Origin = { readonly clusterId: string; readonly secretId: string }

export type SavedBackup = {
  readonly file: string
  /** When it began, in whole seconds. */
  readonly time: number
  readonly secretId: string
  /** False if it lacks a part of a volume, a package or an API's document, which no node had any more. */
  readonly isComplete: boolean
}

export type BackupFolderOptions = {
  readonly dir: string
  readonly node: string
  readonly keep: number
  /** A backup must leave this much of its disk free. */
  readonly spareBytes: number
  readonly freeBytes: (folder: string) => Promise<number>
  /** Whether to create a missing folder again. A running sandbox could see one that is outside the data directory. */
  readonly mayCreate: boolean
  readonly mount: Pick<BackupMount, 'require' | 'remember'>
}

/** Others write to the disk too, so its free space is checked again after this much. */
const recheckBytes = 2 ** 24
/** A backup dated further ahead than this was saved under a wrong clock. */
const aheadMsMax = 60_000
const namePattern =
  /^(?<node>.+)-(?<time>\d{8}T\d{6})Z-(?<cluster>[^-]+)-(?<secretId>[\da-f]+)(?<ending>\.snapshot|\.incomplete\.snapshot|\.tmp)$/

export class BackupFolder {
  readonly #options: BackupFolderOptions

  constructor(options: BackupFolderOptions) {
    this.#options = options
  }

  /** Throws `storage-failed`. */
  async newest(clusterId: string, now: number): Promise<SavedBackup | undefined> {
    const saved = await this.#reporting(() => this.#saved(clusterId, now))
    return saved.find(({ time }) => time <= now + aheadMsMax)
  }

  /**
   * Writes and verifies a backup, and only then deletes older ones. Throws `storage-failed`, `disk-full`, or the error
   * of the source, and then leaves the folder as it was.
   */
  save(source: ExportedBackup, origin: Origin, now: number, signal: AbortSignal): Promise<SavedBackup> {
    const { dir, node } = this.#options
    const { clusterId, secretId } = origin
    const stamp = new Date(now).toISOString().replaceAll(/[-:]|\.\d+/g, '')
    const stem = path.join(dir, `${node}-${stamp}-${clusterTag(clusterId)}-${secretId}`)
    const temporary = `${stem}.tmp`
    return this.#reporting(async () => {
      for (const { file, ending } of await this.#own()) if (ending === '.tmp') await rm(file, { force: true })
      try {
        await writeParts(temporary, this.#whileThereIsSpace(source, signal))
        const missing = new Set((await verifyWritten(temporary, source.blobs)).map(({ key }) => key))
        const isComplete = !source.blobs.some(({ key, isEssential }) => isEssential && missing.has(key))
        const file = `${stem}${isComplete ? '' : '.incomplete'}.snapshot`
        await rename(temporary, file)
        await syncFolder(realFiles, dir)
        const saved = { file, time: now - (now % 1000), secretId, isComplete }
        await this.#prune(saved, clusterId, now)
        return saved
      } finally {
        await rm(temporary, { force: true })
      }
    })
  }

  async *#whileThereIsSpace({ bytes, parts }: ExportedBackup, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const { dir, spareBytes, freeBytes } = this.#options
    let written = 0
    let checkAt = 0
    for await (const part of parts) {
      signal.throwIfAborted()
      if (written >= checkAt) {
        checkAt = written + recheckBytes
        const free = (await freeBytes(dir)) + written
        if (free < bytes + spareBytes)
          throw new OperatingError(
            'disk-full',
            `it needs ${mebibytes(bytes, Math.ceil)} and must leave ${mebibytes(spareBytes, Math.ceil)} free, but the disk of ${dir} has only ${mebibytes(free, Math.floor)}; free some space, or move backup.dir to a larger disk`,
          )
      }
      yield part
      written += part.length
    }
  }

  /** An incomplete backup never takes the place of a complete one, which may be the last copy of what it lacks. */
  async #prune(newest: SavedBackup, clusterId: string, now: number): Promise<void> {
    const others = (await this.#saved(clusterId, now)).filter(({ file }) => file !== newest.file)
    const complete = others.filter(({ isComplete }) => isComplete)
    const kept = newest.isComplete ? complete.slice(0, this.#options.keep - 1) : complete
    for (const each of others) if (!kept.includes(each)) await rm(each.file, { force: true })
  }

  /** Newest first. Those with a date in the future come last. */
  async #saved(clusterId: string, now: number): Promise<SavedBackup[]> {
    const rank = ({ time }: SavedBackup): number => (time > now + aheadMsMax ? 0 : time)
    return (await this.#own())
      .filter(({ cluster, ending }) => cluster === clusterTag(clusterId) && ending !== '.tmp')
      .map(({ file, time, secretId, ending }) => ({ file, time, secretId, isComplete: ending === '.snapshot' }))
      .toSorted((left, right) => rank(right) - rank(left))
  }

  async #own(): Promise<(Omit<SavedBackup, 'isComplete'> & { cluster: string; ending: string })[]> {
    const { dir, node, mayCreate, mount } = this.#options
    await mount.require()
    if (mayCreate) await mkdir(dir, { recursive: true, mode: 0o700 })
    const names = await readdir(dir)
    await mount.remember()
    return names.flatMap((name) => {
      const {
        node: writer,
        time: stamp = '',
        cluster = '',
        secretId = '',
        ending = '',
      } = namePattern.exec(name)?.groups ?? {}
      const time = Date.parse(stamp.replace(/^(.{4})(..)(..)T(..)(..)(..)$/, '$1-$2-$3T$4:$5:$6Z'))
      return writer === node && !Number.isNaN(time)
        ? [{ file: path.join(dir, name), time, cluster, secretId, ending }]
        : []
    })
  }

  async #reporting<Result>(work: () => Promise<Result>): Promise<Result> {
    try {
      return await work()
    } catch (cause) {
      if (cause instanceof OperatingError) throw cause
      const isMissing = cause instanceof Error && 'code' in cause && cause.code === 'ENOENT'
      const advice = isMissing
        ? 'create or mount it, and restart the node, so that its sandboxes cannot see it'
        : "it must be a folder that the node's user can write to; under systemd, list it in ReadWritePaths="
      throw new OperatingError('storage-failed', `cannot use ${this.#options.dir}; ${advice}`, { cause })
    }
  }
}

function clusterTag(clusterId: string): string {
  return clusterId.replaceAll(/\W/g, '').slice(0, 8)
}
