/** This node's blobs on disk, as `blobs/KEY` in the data directory. */
import { createHash, randomUUID, type Hash } from 'node:crypto'
import path from 'node:path'
import { OperatingError } from '../model/operating-error.ts'
import { windowPartBytes } from '../net/flow/delay-window.ts'
import { readRange, syncFolder, withFile, type Files, type OpenFile } from '../std/os/files.ts'
import { answersGroup, groupOf, hashOf, isBlobKey, prefixOf } from './keys.ts'
import type { BlobKey, Parts, StoredBlob } from './keys.ts'

/** The most that one step of a stream or a transfer holds in memory. */
export const partBytes = windowPartBytes

const durableFoldersMax = 4096
/** Follows the key in the name of an unfinished download. */
const partialSuffix = '.part'

type WriteOptions = {
  readonly expected: BlobKey | undefined
  readonly partial?: { readonly file: string; readonly wholeBytes: number }
}

export class BlobFiles {
  readonly #files: Files
  readonly #dataDir: string
  readonly #root: string
  /** Temporary files of writes in progress. */
  readonly #writing = new Set<string>()
  /** Unfinished downloads that nothing has continued since the last scan. */
  readonly #abandoned = new Set<string>()
  /** Folders whose own entries this process has synced. */
  readonly #durable = new Set<string>()

  constructor(files: Files, dataDir: string) {
    this.#files = files
    this.#dataDir = dataDir
    this.#root = path.join(dataDir, 'blobs')
  }

  /**
   * Writes the parts to a file, which is durable once this resolves. Its key is `prefix` and the hash. With `expected`,
   * other content is discarded and the result is null. An error of `parts` is passed on as it is.
   */
  add(prefix: string, parts: Parts, expected?: BlobKey): Promise<StoredBlob | null> {
    return this.#write(prefix, parts, { expected })
  }

  /** How much of a blob earlier calls of `resume` have left. */
  receivedBytes(key: BlobKey): Promise<number> {
    return this.#files.stat(this.#pathOf(key) + partialSuffix).then(
      ({ size }) => size,
      () => 0,
    )
  }

  /**
   * Like `add`, for the parts after `receivedBytes`. If they end early, what has arrived is kept. One call at a time
   * per blob.
   */
  resume({ key, bytes }: StoredBlob, parts: Parts): Promise<StoredBlob | null> {
    return this.#write(prefixOf(key), parts, {
      expected: key,
      partial: { file: this.#pathOf(key) + partialSuffix, wholeBytes: bytes },
    })
  }

  /** Writes a temporary file, syncs it, renames it to its key, and then syncs the folder. */
  async #write(prefix: string, parts: Parts, { expected, partial }: WriteOptions): Promise<StoredBlob | null> {
    const folder = path.dirname(this.#pathOf(prefix + '0'.repeat(64)))
    const temporary = partial?.file ?? path.join(folder, `${randomUUID()}.tmp`)
    const failed = (cause: unknown): never => {
      throw new OperatingError('storage-failed', `cannot write to ${folder}; check the disk's free space`, { cause })
    }
    const open = (): Promise<OpenFile> => this.#files.open(temporary, partial === undefined ? 'wx' : 'a', 0o600)
    let isDurable = this.#durable.has(folder)
    const openInNewFolder = async (): Promise<OpenFile> => {
      isDurable = false
      this.#durable.delete(folder)
      await this.#files.mkdir(folder, { recursive: true, mode: 0o700 })
      return open()
    }
    const create = (): Promise<OpenFile> =>
      (isDurable ? open().catch(openInNewFolder) : openInNewFolder()).catch(failed)
    const hash = createHash('sha256')
    let handle: OpenFile | undefined
    let bytes = 0
    this.#abandoned.delete(temporary)
    this.#writing.add(temporary)
    try {
      if (partial !== undefined && this.#files.existsSync(temporary))
        bytes = await this.#hashFile(temporary, hash).catch(failed)
      for await (const part of parts) {
        handle ??= await create()
        hash.update(part)
        bytes += part.length
        await handle.writeFile(part).catch(failed)
      }
      const key = prefix + hash.digest('hex')
      // Keep an unfinished download: the `finally` block deletes only files that are still in `#writing`.
      if (partial !== undefined && bytes < partial.wholeBytes) this.#writing.delete(temporary)
      if (expected !== undefined && key !== expected) return null
      handle ??= await create()
      await handle.sync().catch(failed)
      await this.#files.rename(temporary, this.#pathOf(key)).catch(failed)
      this.#writing.delete(temporary)
      isDurable &&= this.#durable.has(folder)
      const folders = isDurable ? [folder] : [...new Set([folder, path.dirname(folder), this.#dataDir])]
      await Promise.all(folders.map((each) => syncFolder(this.#files, each))).catch(failed)
      if (this.#durable.size === durableFoldersMax) this.#durable.clear()
      this.#durable.add(folder)
      return { key, bytes }
    } finally {
      await handle?.close().catch(() => undefined)
      if (this.#writing.delete(temporary)) await this.#files.rm(temporary, { force: true }).catch(() => undefined)
    }
  }

  /** Null: missing or damaged. */
  async read(key: BlobKey): Promise<Buffer | null> {
    const data = await this.#files.readFile(this.#pathOf(key)).catch(() => null)
    return data !== null && key.endsWith(hashOf(data)) ? data : null
  }

  /** Like `read`, for callers that cannot await. Parsing the content blocks for longer than reading it does. */
  readSync(key: BlobKey): Buffer | null {
    try {
      const data = this.#files.readFileSync(this.#pathOf(key))
      return key.endsWith(hashOf(data)) ? data : null
    } catch {
      return null
    }
  }

  /** Not verified. Empty if the blob is missing. */
  readRange(key: BlobKey, offset: number, length: number): Promise<Uint8Array> {
    return readRange(this.#files, this.#pathOf(key), offset, length).catch(() => new Uint8Array())
  }

  /** Whether the file exists and matches its hash. */
  async isIntact(key: BlobKey): Promise<boolean> {
    const hash = createHash('sha256')
    const bytes = await this.#hashFile(this.#pathOf(key), hash).catch(() => null)
    return bytes !== null && prefixOf(key) + hash.digest('hex') === key
  }

  /** Returns the file's size. */
  #hashFile(file: string, hash: Hash): Promise<number> {
    return withFile(this.#files.open(file, 'r'), async (handle) => {
      const buffer = Buffer.allocUnsafe(partBytes)
      for (let size = 0; ;) {
        const { bytesRead } = await handle.read(buffer, 0, partBytes)
        if (bytesRead === 0) return size
        hash.update(buffer.subarray(0, bytesRead))
        size += bytesRead
      }
    })
  }

  /** Null if the blob is missing. */
  sizeOf(key: BlobKey): Promise<number | null> {
    return this.#files.stat(this.#pathOf(key)).then(
      ({ size }) => size,
      () => null,
    )
  }

  async groups(): Promise<string[]> {
    return [answersGroup, ...(await this.#files.readdir(this.#root).catch(() => []))]
  }

  /** Lists a group, and deletes the temporary files that an earlier process left in it, and abandoned downloads. */
  async scan(group: string): Promise<BlobKey[]> {
    const folder = this.folderOf(group)
    const keys: BlobKey[] = []
    for (const name of await this.#files.readdir(folder).catch(() => [])) {
      const file = path.join(folder, name)
      if (isBlobKey(`${group}/${name}`)) keys.push(`${group}/${name}`)
      else if (this.#writing.has(file)) continue
      else if (/^[0-9a-f-]{36}(?:\.tmp)?$/.test(name) || this.#abandoned.delete(file))
        await this.#files.rm(file, { force: true })
      else if (name.endsWith(partialSuffix)) this.#abandoned.add(file)
    }
    return keys
  }

  remove(key: BlobKey): Promise<void> {
    return this.#files.rm(this.#pathOf(key), { force: true })
  }

  /** Does nothing while a blob of the group is being written. */
  async removeGroup(group: string): Promise<void> {
    const folder = this.folderOf(group)
    if ([...this.#writing].some((file) => path.dirname(file) === folder)) return
    this.#durable.delete(folder)
    await this.#files.rm(folder, { recursive: true, force: true })
  }

  /** Where this node keeps the blobs of a group. */
  folderOf(group: string): string {
    return path.join(group === answersGroup ? this.#dataDir : this.#root, path.basename(group))
  }

  /** Validates the key before it becomes a path, because keys also come from backup files. */
  #pathOf(key: BlobKey): string {
    if (!isBlobKey(key)) throw new OperatingError('storage-failed', `invalid blob key ${JSON.stringify(key)}`)
    return path.join(this.folderOf(groupOf(key)), path.basename(key))
  }
}
