/** Reads what has changed in a volume's directory, as it was at one instant. */
import { OperatingError } from '../../../model/operating-error.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { sameValue } from '../../../std/same-value.ts'
import { overflowOf, quotedPath, usageOf, type Entry, type Image, type Usage } from './core/image.ts'
import type { Found, FoundFile, VolumeDirectory } from './directory.ts'
import { chunkHash, type Chunk, type LayerSource } from './layers.ts'

export type Directory = Pick<VolumeDirectory, keyof VolumeDirectory>

/** The stamp of each path when it matched the image. An empty stamp matches nothing. */
export type Stamps = ReadonlyMap<string, string>

export class VolumeFull extends OperatingError {
  readonly usage: Usage

  constructor(reason: string, usage: Usage) {
    super('too-large', `the volume is full: ${reason}; delete files through the server, or raise volume.bytesMax`)
    this.usage = usage
  }
}

export class DirectoryLost extends OperatingError {
  constructor() {
    super('storage-failed', 'the directory of the volume was removed or replaced')
  }
}

type CaptureOptions = {
  readonly directory: Directory
  readonly image: Image
  readonly stamps: Stamps
  readonly bytesMax: number
  readonly clock: Clock
}

const attemptsMax = 20

export function matches(listing: readonly Found[] | null, stamps: Stamps): boolean {
  return listing?.length === stamps.size && listing.every(({ path, stamp }) => stamps.get(path) === stamp)
}

/** The stamps of a directory that was just restored. */
export async function stampsOf(directory: Directory): Promise<Stamps> {
  const listing = (await directory.scan()) ?? []
  const tick = await directory.settle(listing.filter(isFile))
  return new Map(listing.map((found) => [found.path, trustedStamp(found, tick)]))
}

/**
 * No call is writing, but the server may still write in the background. The directory is therefore scanned again after it was
 * read, until two scans agree. The result is what a power cut at that instant would have left.
 */
export class Capture {
  /** Both are final once `changes` has returned. */
  stamps: Stamps = new Map()
  usage: Usage = { bytes: 0, entries: 0 }
  readonly #options: CaptureOptions
  readonly #read = new Map<string, { readonly found: Found; readonly entry: Entry; readonly stamp: string }>()
  readonly #yielded = new Set<string>()
  #yieldedBytes = 0

  constructor(options: CaptureOptions) {
    this.#options = options
  }

  async *changes(first: readonly Found[] | null): LayerSource {
    const { directory, image, stamps, bytesMax, clock } = this.#options
    let listing = this.#checked(first)
    for (let attempt = 1; ; attempt += 1) {
      const stale = this.#staleIn(listing)
      const files = stale.filter(isFile)
      const tick = files.length > 0 ? await directory.settle(files) : 0n
      for (const found of stale) yield* this.#readEntry(found, tick)
      const next = this.#checked(await directory.scan())
      if (this.#staleIn(listing).length === 0 && (await this.#onlyGrew(listing, next))) break
      if (attempt === attemptsMax || this.#yieldedBytes > 2 * bytesMax) {
        const [{ path } = { path: '.' }] = this.#staleIn(next)
        throw new OperatingError('conflict', `the server keeps changing ${quotedPath(path)} outside of calls`)
      }
      // Catch up at once with a writer that changes little; otherwise wait for a pause.
      if (attempt % 2 === 0) await pause(5 * attempt, { clock })
      listing = attempt % 2 === 0 ? this.#checked(await directory.scan()) : next
    }
    this.stamps = new Map(listing.map(({ path }) => [path, this.#read.get(path)?.stamp ?? stamps.get(path) ?? '']))
    this.usage = usageOf(listing)
    const entryOf = (path: string): Entry => (this.#read.get(path)?.entry ?? image.entries.get(path)) as Entry
    return image.changesTo(new Map(listing.map(({ path }) => [path, entryOf(path)])))
  }

  #checked(listing: readonly Found[] | null): readonly Found[] {
    if (listing === null) throw new DirectoryLost()
    const { bytesMax, image } = this.#options
    const usage = usageOf(listing)
    const overflow = overflowOf(usage, bytesMax)
    // A volume whose limit was lowered may keep its size or shrink.
    if (overflow !== null && overflowOf(usage, usageOf(image.entries.values()).bytes) !== null)
      throw new VolumeFull(overflow, usage)
    return listing
  }

  #staleIn(listing: readonly Found[]): Found[] {
    const { stamps } = this.#options
    return listing.filter(({ path, stamp }) => stamp !== (this.#read.get(path)?.found.stamp ?? stamps.get(path)))
  }

  /** Whether `next` differs from what was read only by data at the end of files, as when a server appends to a log. */
  async #onlyGrew(listing: readonly Found[], next: readonly Found[]): Promise<boolean> {
    const paths = new Set(listing.map(({ path }) => path))
    if (next.length !== paths.size || !next.every(({ path }) => paths.has(path))) return false
    for (const found of this.#staleIn(next)) {
      const { found: before, entry } = this.#read.get(found.path) ?? {}
      if (found.kind !== 'file' || before?.kind !== 'file' || entry?.kind !== 'file') return false
      if (found.inode !== before.inode || found.bytes <= before.bytes) return false
      const hashes: string[] = []
      for await (const data of this.#options.directory.read(found.path, before.bytes)) hashes.push(chunkHash(data))
      if (!sameValue(hashes, entry.chunks)) return false
    }
    return true
  }

  /** Records nothing for a file that changed its size meanwhile. */
  async *#readEntry(found: Found, tick: bigint): AsyncGenerator<Chunk> {
    const { directory, image } = this.#options
    const record = (entry: Entry): unknown =>
      this.#read.set(found.path, { found, entry, stamp: trustedStamp(found, tick) })
    if (found.kind === 'link') record({ kind: 'link', target: found.target })
    if (found.kind === 'directory') record({ kind: 'directory', mode: found.mode })
    if (found.kind !== 'file') return
    const chunks: string[] = []
    let bytes = 0
    for await (const data of directory.read(found.path, found.bytes)) {
      const hash = chunkHash(data)
      chunks.push(hash)
      bytes += data.length
      if (this.#yielded.has(hash) || image.locate(hash) !== undefined) continue
      this.#yielded.add(hash)
      this.#yieldedBytes += data.length
      yield { hash, data }
    }
    if (bytes === found.bytes) record({ kind: 'file', mode: found.mode, mtimeMs: found.mtimeMs, bytes, chunks })
  }
}

const isFile = (found: Found): found is Found & FoundFile => found.kind === 'file'

const trustedStamp = (found: Found, tick: bigint): string =>
  isFile(found) && found.ctimeNs === tick ? '' : found.stamp
