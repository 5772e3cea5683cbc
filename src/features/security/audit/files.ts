import { dirname, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { syncFolder, withFile, type Files } from '../../../std/os/files.ts'
import type { Link } from './core/chain.ts'
import { LossMarker } from './loss-marker.ts'

/** The files of one audit log. A file is identified by the link that precedes its first record. */
export class AuditFiles {
  readonly unwritten: LossMarker
  readonly #files: Files
  readonly #folder: string

  constructor(files: Files, folder: string) {
    this.#files = files
    this.#folder = folder
    this.unwritten = new LossMarker(files, `${folder}.unwritten`)
  }

  /** Oldest first. */
  async list(): Promise<Link[]> {
    const names = (await this.#files.readdir(this.#folder).catch(ignoreMissing)) ?? []
    return names.sort().flatMap((name) => {
      const [, first, hash] = /^(\d{15})-([0-9a-f]{64})\.jsonl$/.exec(name) ?? []
      return hash === undefined ? [] : [{ seq: Number(first) - 1, hash }]
    })
  }

  /** Appends durably, or not at all. Returns the new size. The file is opened each time in case it was replaced. */
  async append(file: Link, text: string): Promise<number> {
    await this.#files.mkdir(this.#folder, { recursive: true, mode: 0o700 })
    const handle = await this.#files.open(this.#path(file), 'a', 0o600)
    try {
      const size = Number((await handle.stat({ bigint: true })).size)
      const bytes = Buffer.from(text)
      try {
        await handle.writeFile(bytes)
        await handle.datasync()
        // The folder may be as new as the file.
        if (size === 0) for (const each of [this.#folder, dirname(this.#folder)]) await syncFolder(this.#files, each)
      } catch (error) {
        await handle.truncate(size)
        throw error
      }
      return size + bytes.length
    } finally {
      await handle.close()
    }
  }

  /** Throws if an append to `file`, or to a new file, would fail now. Leaves nothing behind. */
  async probe(file: Link | undefined): Promise<void> {
    await this.#files.mkdir(this.#folder, { recursive: true, mode: 0o700 })
    const scratch = join(this.#folder, '.probe')
    try {
      await this.#files.writeFile(scratch, '\n', { mode: 0o600 })
    } finally {
      await this.#files.rm(scratch, { force: true })
    }
    if (file !== undefined) await (await this.#files.open(this.#path(file), 'r+').catch(ignoreMissing))?.close()
  }

  /** Yields complete lines in batches, and lets other work run in between. */
  async *lines(files: readonly Link[], order: 'oldest-first' | 'newest-first'): AsyncGenerator<string[]> {
    for (const file of order === 'oldest-first' ? files : files.toReversed()) {
      const lines = String((await this.#files.readFile(this.#path(file)).catch(ignoreMissing)) ?? '')
        .split('\n')
        .slice(0, -1)
      if (order === 'newest-first') lines.reverse()
      for (let at = 0; at < lines.length; at += batchLines) yield await setImmediate(lines.slice(at, at + batchLines))
    }
  }

  /** 0 if the file has been rotated out. */
  async size(file: Link): Promise<number> {
    return (await this.#files.stat(this.#path(file)).catch(ignoreMissing))?.size ?? 0
  }

  /** Reads from `offset`, and returns the part of the buffer that was filled. */
  async read(file: Link, offset: number, buffer: Buffer): Promise<Buffer> {
    const opening = this.#files.open(this.#path(file), 'r')
    const read = await withFile(opening, (handle) => handle.read(buffer, 0, buffer.length, offset)).catch(ignoreMissing)
    return buffer.subarray(0, read?.bytesRead ?? 0)
  }

  /** Removes the partial line that a crash may have left. Returns the size. */
  async trimPartialLine(file: Link): Promise<number> {
    const bytes = await this.#files.readFile(this.#path(file))
    const size = bytes.lastIndexOf('\n') + 1
    if (size < bytes.length) await this.#files.truncate(this.#path(file), size)
    return size
  }

  remove(file: Link): Promise<void> {
    return this.#files.rm(this.#path(file), { force: true })
  }

  #path({ seq, hash }: Link): string {
    return join(this.#folder, `${String(seq + 1).padStart(15, '0')}-${hash}.jsonl`)
  }
}

const batchLines = 1000

function ignoreMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error
}
