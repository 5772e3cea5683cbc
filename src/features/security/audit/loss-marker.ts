import { dirname } from 'node:path'
import { syncFolder, withFile, type Files } from '../../../std/os/files.ts'

/**
 * Counts the records that exist only in memory while the log cannot be written. The file lies outside the audit folder.
 * If the node stops first, its next start turns the count into a gap record.
 */
export class LossMarker {
  readonly #files: Files
  readonly #file: string
  #saved = 0

  constructor(files: Files, file: string) {
    this.#files = files
    this.#file = file
  }

  /** A full disk may have allowed only an empty file, which stands for at least one record. */
  async read(): Promise<number> {
    try {
      this.#saved = Math.max(1, Number.parseInt(String(await this.#files.readFile(this.#file)), 10) || 0)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    }
    return this.#saved
  }

  /** 0 removes the file. */
  async save(count: number): Promise<void> {
    if (count === this.#saved) return
    // Until this succeeds, the file's state is unknown.
    this.#saved = Number.NaN
    if (count === 0) await this.#files.rm(this.#file, { force: true })
    else {
      await withFile(this.#files.open(this.#file, 'w', 0o600), async (handle) => {
        await handle.writeFile(`${count}\n`)
        await handle.datasync()
      })
      await syncFolder(this.#files, dirname(this.#file))
    }
    this.#saved = count
  }
}
