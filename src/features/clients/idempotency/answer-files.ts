import { randomUUID } from 'node:crypto'
import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import path from 'node:path'
import type { Clock, Timer } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import { sha256Hex } from '../../../std/hash.ts'

/** Large answers on this node's disk, named by their hash. The oldest are deleted when they expire or the space runs out. */
export class AnswerFiles {
  readonly #options: AnswerFilesOptions
  /** Oldest first. */
  readonly #files = new Map<string, { readonly bytes: number; readonly writtenAt: number }>()
  #bytes = 0
  #timer: Timer
  #loaded: Promise<void> | null = null

  constructor(options: AnswerFilesOptions) {
    this.#options = options
    this.#timer = this.#sweepLater()
  }

  stop(): void {
    this.#timer.cancel()
  }

  async write(text: string): Promise<void> {
    const { directory, clock } = this.#options
    await (this.#loaded ??= this.#load())
    const digest = sha256Hex(text)
    const temporary = path.join(directory, randomUUID())
    await mkdir(directory, { recursive: true, mode: 0o700 })
    try {
      await writeFile(temporary, text, { mode: 0o600, flush: true })
      await rename(temporary, path.join(directory, digest))
    } finally {
      await rm(temporary, { force: true })
    }
    this.#forget(digest)
    this.#add(digest, Buffer.byteLength(text), clock.now())
    await this.sweep()
  }

  /** Null if the file is missing or damaged. */
  async read(digest: string): Promise<string | null> {
    const text = await readFile(path.join(this.#options.directory, path.basename(digest)), 'utf8').catch(() => null)
    return text !== null && sha256Hex(text) === digest ? text : null
  }

  async sweep(): Promise<void> {
    const { directory, clock, ttlMs, bytesMax = defaultBytesMax } = this.#options
    await (this.#loaded ??= this.#load())
    for (const [name, { writtenAt }] of this.#files) {
      if (this.#bytes <= bytesMax && writtenAt + ttlMs + graceMs > clock.now()) return
      this.#forget(name)
      await rm(path.join(directory, name), { force: true })
    }
  }

  #sweepLater(): Timer {
    const { clock, log } = this.#options
    return clock.after(graceMs, () => {
      this.#timer = this.#sweepLater()
      this.sweep().catch((error: unknown) => log.warn('answers-not-deleted', { error }))
    })
  }

  async #load(): Promise<void> {
    const { directory } = this.#options
    const found = []
    for (const name of await readdir(directory).catch(() => [])) {
      const stats = await stat(path.join(directory, name)).catch(() => null)
      if (stats !== null) found.push({ name, size: stats.size, at: stats.mtimeMs })
    }
    for (const { name, size, at } of found.sort((a, b) => a.at - b.at)) this.#add(name, size, at)
  }

  #add(name: string, bytes: number, writtenAt: number): void {
    this.#files.set(name, { bytes, writtenAt })
    this.#bytes += bytes
  }

  #forget(name: string): void {
    this.#bytes -= this.#files.get(name)?.bytes ?? 0
    this.#files.delete(name)
  }
}

export type AnswerFilesOptions = {
  readonly directory: string
  readonly ttlMs: number
  readonly bytesMax?: number
  readonly clock: Clock
  readonly log: Log
}

const defaultBytesMax = 1024 ** 3
/** A file outlives its key, which is committed after the file is written. */
const graceMs = 600_000
