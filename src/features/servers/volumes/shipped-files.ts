/** Tells a capture which files are as the server's package has shipped them, so that it stores placeholders. */
import { createHash } from 'node:crypto'
import { placeInCode, stampBytesMax, stampName } from './core/placeholders.ts'
import { isFile, type FoundFile } from './directory.ts'
import type { Directory } from './survey.ts'

/** The fingerprints of each file, as packages/stored-code.ts has written them. */
type Fingerprints = Map<string, unknown>

/** Valid for one process, because the node replaces the code between two. */
export class ShippedFiles {
  readonly #directory: Directory
  readonly #stamps = new Map<string, Fingerprints>()

  constructor(directory: Directory) {
    this.#directory = directory
  }

  async has({ path, bytes }: FoundFile): Promise<boolean> {
    const place = placeInCode(path)
    if (place === null) return false
    const stamp = this.#stamps.get(place.home) ?? (await this.#readStamp(place.home))
    this.#stamps.set(place.home, stamp)
    const known = stamp.get(place.file)
    if (!Array.isArray(known)) return false
    const hash = createHash('sha256')
    for await (const span of this.#directory.read(path, bytes)) hash.update(span)
    if (known.includes(`file ${hash.digest('hex')}`)) return true
    // A file that the server keeps changing should not be read twice for each checkpoint.
    stamp.delete(place.file)
    return false
  }

  /** The server may have damaged the stamp. Its files are then stored like any others. */
  async #readStamp(home: string): Promise<Fingerprints> {
    const path = `${home}/${stampName}`
    const listing = await this.#directory.scan({ scope: { paths: new Set([path]), trees: new Set() } })
    const found = listing?.find((each) => each.path === path) ?? null
    if (!isFile(found) || found.bytes > stampBytesMax) return new Map()
    const spans = await Array.fromAsync(this.#directory.read(path, found.bytes), (span) => Buffer.from(span))
    try {
      return new Map((JSON.parse(String(Buffer.concat(spans))) as { shipped: [string, unknown][] }).shipped)
    } catch {
      return new Map()
    }
  }
}
