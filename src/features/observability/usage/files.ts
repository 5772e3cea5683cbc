import { dirname, join } from 'node:path'
import { constants, deflateSync, inflateSync } from 'node:zlib'
import { syncFolder, withFile, type Files } from '../../../std/os/files.ts'
import { decodeDay, encodeDay, Names } from './core/codec.ts'
import type { Origin } from './core/share.ts'
import { dayMs, dayOf, type DaySums, type Visitor } from './core/sums.ts'

/**
 * One node's `usage` folder: `origin`, a list of names for each month (`2026-12.names`), and the sums of each day
 * (`2026-12-30.sums`). A file is replaced whole, and has the checksum of zlib. A day that cannot be read before it is
 * written again becomes `2026-12-30.damaged`, so that queries go on reporting the loss. Use one method at a time.
 */
export class UsageFiles {
  readonly #files: Files
  readonly #folder: string
  /** The list that was used last, as it is on disk. */
  #cached: { readonly month: string; readonly names: Names } | null = null

  constructor(files: Files, folder: string) {
    this.#files = files
    this.#folder = folder
  }

  /** Stores `fresh` if the folder has no readable origin. */
  async origin(fresh: Origin): Promise<Origin> {
    const stored = await this.#read('origin')
    if (stored !== null) return JSON.parse(String(stored)) as Origin
    await this.#write('origin', deflateSync(JSON.stringify(fresh)))
    return fresh
  }

  /** Oldest first. */
  async days(kind: 'sums' | 'damaged' = 'sums'): Promise<number[]> {
    const names = (await this.#list()).filter((name) => name.endsWith(`.${kind}`))
    return names.map((name) => dayOf(Date.parse(name.slice(0, 10)))).filter((day) => !Number.isNaN(day))
  }

  /** Returns false, and visits nothing, if the day is damaged. */
  async visit(day: number, visitor: Visitor): Promise<boolean> {
    const names = await this.#names(monthOf(day))
    const bytes = await this.#read(`${dateOf(day)}.sums`)
    return names !== null && bytes !== null && decodeDay(bytes, names, visitor)
  }

  /** Leaves the day as it is unless the new file has fewer than `bytesMax`. */
  async save(day: number, sums: DaySums, bytesMax = Infinity): Promise<void> {
    const month = monthOf(day)
    let names = await this.#names(month)
    const known = names?.list.length
    // A new list would give the numbers in the month's other days new meanings.
    if (names === null) for (const each of await this.days()) if (monthOf(each) === month) await this.setAside(each)
    names ??= new Names()
    this.#cached = null
    // Sums hardly repeat, so a search for matches would only cost time.
    const bytes = deflateSync(encodeDay(sums, names), { strategy: constants.Z_RLE })
    if (bytes.length >= bytesMax) return
    if (names.list.length !== known) await this.#write(`${month}.names`, deflateSync(JSON.stringify(names.list)))
    this.#cached = { month, names }
    await this.#write(`${dateOf(day)}.sums`, bytes)
  }

  setAside(day: number): Promise<void> {
    const path = join(this.#folder, dateOf(day))
    return this.#files.rename(`${path}.sums`, `${path}.damaged`)
  }

  async removeBefore(day: number): Promise<void> {
    for (const name of await this.#list()) {
      const date = /^\d{4}-\d\d(?:-\d\d)?(?=\.)/.exec(name)?.[0]
      if (date !== undefined && date < dateOf(day).slice(0, date.length))
        await this.#files.rm(join(this.#folder, name), { force: true })
    }
  }

  /** The size of one day, or of the whole folder. */
  async bytes(day?: number): Promise<number> {
    let sum = 0
    for (const name of day === undefined ? await this.#list() : [`${dateOf(day)}.sums`])
      sum += (await this.#files.stat(join(this.#folder, name))).size
    return sum
  }

  async #names(month: string): Promise<Names | null> {
    if (this.#cached?.month === month) return this.#cached.names
    const text = await this.#read(`${month}.names`)
    this.#cached = text && { month, names: new Names(JSON.parse(String(text)) as string[]) }
    return this.#cached?.names ?? null
  }

  async #list(): Promise<string[]> {
    return ((await this.#files.readdir(this.#folder).catch(ignoreMissing)) ?? []).sort()
  }

  /** Null if the file is missing or damaged. */
  async #read(name: string): Promise<Buffer | null> {
    const bytes = await this.#files.readFile(join(this.#folder, name)).catch(ignoreMissing)
    try {
      return bytes === undefined ? null : inflateSync(bytes)
    } catch {
      return null
    }
  }

  async #write(name: string, bytes: Uint8Array): Promise<void> {
    const files = this.#files
    const temporary = join(this.#folder, 'next')
    if (!files.existsSync(this.#folder)) {
      await files.mkdir(this.#folder, { recursive: true, mode: 0o700 })
      await syncFolder(files, dirname(this.#folder))
    }
    await withFile(files.open(temporary, 'w', 0o600), async (handle) => {
      await handle.writeFile(bytes)
      await handle.datasync()
    })
    await files.rename(temporary, join(this.#folder, name))
    await syncFolder(files, this.#folder)
  }
}

const dateOf = (day: number): string => new Date(day * dayMs).toISOString().slice(0, 10)
const monthOf = (day: number): string => dateOf(day).slice(0, 7)

function ignoreMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error
}
