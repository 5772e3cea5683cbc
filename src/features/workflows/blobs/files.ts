/** This node's blobs on disk, as `blobs/RUN/HASH`. Runs share no files, so deleting one never affects another. */
import { createHash, randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { mkdir, open, readdir, readFile, rename, rm, stat } from 'node:fs/promises'
import path from 'node:path'
import { syncFolder } from '../../../cluster/storage/sync-folder.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { readRange } from '../../../std/read-range.ts'

/** `RUN/HASH` or `RUN/TAG-HASH`, the key of the `blobs` table. */
export type BlobKey = string

export const hashOf = (data: Uint8Array | string): string => createHash('sha256').update(data).digest('hex')
export const matchesKey = (key: BlobKey, data: Uint8Array): boolean => key.endsWith(hashOf(data))
export const pollTag = (task: string, attempt: string): string => hashOf(`${task}/${attempt}`).slice(0, 16)

export class BlobFiles {
  readonly #root: string

  constructor(dataDir: string) {
    this.#root = path.join(dataDir, 'blobs')
  }

  /** Durable once it resolves. */
  async write(key: BlobKey, data: Uint8Array | string): Promise<void> {
    const file = this.#pathOf(key)
    const folder = path.dirname(file)
    const temporary = path.join(folder, `${randomUUID()}.tmp`)
    try {
      await mkdir(folder, { recursive: true, mode: 0o700 })
      const handle = await open(temporary, 'wx', 0o600)
      try {
        await handle.writeFile(data)
        await handle.sync()
      } finally {
        await handle.close()
      }
      await rename(temporary, file)
      await Promise.all([folder, this.#root, path.dirname(this.#root)].map(syncFolder))
    } catch (cause) {
      await rm(temporary, { force: true }).catch(() => undefined)
      throw new OperatingError('storage-failed', `cannot write ${file}; check the disk's free space`, { cause })
    }
  }

  /** Null: missing or damaged. */
  async read(key: BlobKey): Promise<Buffer | null> {
    const data = await readFile(this.#pathOf(key)).catch(() => null)
    return data !== null && matchesKey(key, data) ? data : null
  }

  /** For the synchronous engine. Parsing the text blocks for longer than reading it does. */
  readSync(key: BlobKey): Buffer | null {
    try {
      const data = readFileSync(this.#pathOf(key))
      return matchesKey(key, data) ? data : null
    } catch {
      return null
    }
  }

  /** Not verified. Empty if the blob is missing. */
  async readRange(key: BlobKey, offset: number, length: number): Promise<Uint8Array> {
    return (await this.has(key)) ? readRange(this.#pathOf(key), offset, length) : new Uint8Array()
  }

  has(key: BlobKey): Promise<boolean> {
    return stat(this.#pathOf(key)).then(
      () => true,
      () => false,
    )
  }

  runs(): Promise<string[]> {
    return readdir(this.#root).catch(() => [])
  }

  /** The blobs of a run that have a tag. */
  async pollResults(run: string): Promise<BlobKey[]> {
    const names = await readdir(path.join(this.#root, path.basename(run))).catch(() => [])
    return names.filter((name) => /^[0-9a-f]{16}-[0-9a-f]{64}$/.test(name)).map((name) => `${run}/${name}`)
  }

  remove(key: BlobKey): Promise<void> {
    return rm(this.#pathOf(key), { force: true })
  }

  removeRun(run: string): Promise<void> {
    return rm(path.join(this.#root, path.basename(run)), { recursive: true, force: true })
  }

  /** Keys also come from backup files. */
  #pathOf(key: BlobKey): string {
    if (!/^[\w-]+\/(?:[0-9a-f]{16}-)?[0-9a-f]{64}$/.test(key))
      throw new OperatingError('storage-failed', `invalid blob key ${JSON.stringify(key)}`)
    return path.join(this.#root, key)
  }
}
