/**
 * Reads what has changed in a volume's directory, as it was at one instant.
 *
 * No call is writing, but the server may write in the background, so its processes are frozen meanwhile. A second scan
 * confirms that nothing changed during the read. It fails only if a writer was not frozen, such as one in a container,
 * and then the capture reads again. The result is what a kill of the server at that instant would have left, except
 * that a file which is being rewritten keeps its stored content (rewrites.ts).
 */
import { OperatingError } from '../../../model/operating-error.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { sameValue } from '../../../std/same-value.ts'
import { sizeText } from '../../../std/text/bytes.ts'
import type { ChunkHashes } from './chunk-hashes.ts'
import {
  chunkBytes,
  dataBytesOf,
  limits,
  overflowOf,
  quotedPath,
  refusalOf,
  tmpAdvice,
  VolumeFull,
} from './core/image.ts'
import type { Entry, Image, Usage } from './core/image.ts'
import { databaseOfJournal, journalsOf } from './core/databases.ts'
import { isPlaceholder, placeholderOf } from './core/placeholders.ts'
import { isFile, type Found, type FoundFile } from './directory.ts'
import type { Chunk, LayerSource } from './layers.ts'
import type { Inodes } from './open-files.ts'
import type { Processes } from './server-processes.ts'
import type { ShippedFiles } from './shipped-files.ts'
import { changedBetween, type Differences, type Directory, type Known, type Survey } from './survey.ts'

type CaptureOptions = {
  readonly name: string
  readonly directory: Directory
  readonly survey: Survey
  readonly image: Image
  readonly hashes: ChunkHashes
  readonly shipped: ShippedFiles
  /** Null if no process is running. */
  readonly processes: Processes | null
  /** Of these changed files, those that must keep their stored content. The server is frozen during the call. */
  readonly heldAmong: (files: readonly FoundFile[]) => Promise<Inodes>
  readonly bytesMax: number
  readonly keepsTmp: boolean
  /** The size of the newest checkpoint. A volume whose limit was lowered may keep it, or shrink. */
  readonly storedBytes: number
  readonly refuseGrowth?: ((bytes: number) => string | null) | undefined
  readonly clock: Clock
}

type Read = Known & { readonly found: Found; readonly entry: Entry }

const attemptsMax = 20
/**
 * The first read freezes the server for at most this long, and then lets it answer again. If the server then writes,
 * the read is repeated with the server frozen throughout.
 */
const firstFreezeMs = 2000

export class Capture {
  /** Both are final once `changes` has returned. */
  known: Differences<Known> = new Map()
  usage: Usage = { bytes: 0, entries: 0 }
  readonly #options: CaptureOptions
  readonly #read = new Map<string, Read>()
  readonly #yielded = new Set<string>()
  #yieldedBytes = 0

  constructor(options: CaptureOptions) {
    this.#options = options
  }

  async *changes(): LayerSource {
    const { processes, clock, image } = this.#options
    const lapse = clock.after(firstFreezeMs, () => processes?.thaw())
    let differences: Differences
    try {
      differences = yield* this.#readInstant(() => lapse.cancel())
    } finally {
      lapse.cancel()
      processes?.thaw()
    }
    const reads = [...differences].map(([path, found]) => [path, found && (this.#read.get(path) as Read)] as const)
    this.known = new Map(reads.map(([path, read]) => [path, read && { stamp: read.stamp, dataBytes: read.dataBytes }]))
    this.usage = this.#checkedUsage(this.known)
    return reads
      .map(([path, read]) => [path, read?.entry ?? null] as const)
      .filter(([path, entry]) => !sameValue(image.entries.get(path) ?? null, entry))
  }

  async *#readInstant(firstFailed: () => void): AsyncGenerator<Chunk, Differences> {
    const { directory, survey, processes, heldAmong, bytesMax, clock } = this.#options
    let moving: string[] = []
    for (let attempt = 1; ; attempt += 1) {
      await processes?.freeze()
      const changed = await this.#differences()
      const held = await heldAmong([...changed.values()].filter(isFile))
      const differences = without(changed, held)
      const unread = (): Found[] =>
        [...differences.values()].filter(
          (found): found is Found => found !== null && this.#read.get(found.path)?.found.stamp !== found.stamp,
        )
      const stale = unread()
      const files = stale.filter(isFile)
      const tick = files.length > 0 ? await directory.settle(files, processes?.mappedInodes()) : 0n
      for (const file of files) await this.#recordIfShipped(file, tick, differences)
      this.#checkedUsage(this.#withReadSizes(differences))
      for (const found of unread()) yield* this.#readEntry(found, tick)
      const next = without(await survey.differences(), held)
      const wasMoving = moving
      moving = changedBetween(differences, next)
      const isSteady =
        moving.length === 0 || (sameValue(moving, wasMoving) && (await this.#onlyGrew(moving, stale, next)))
      if (isSteady && unread().length === 0) return differences
      if (attempt === attemptsMax || this.#yieldedBytes > 2 * bytesMax)
        throw new OperatingError(
          'conflict',
          `the server keeps changing ${quotedPath(moving[0] ?? '.')} outside of calls`,
        )
      firstFailed()
      // Catch up at once with a writer that changes little; otherwise wait for a pause.
      if (attempt % 2 === 0) await pause(5 * attempt, { clock })
    }
  }

  /** A database whose journal has changed counts as changed too, if the checkpoint has only its placeholder. */
  async #differences(): Promise<Differences> {
    const { survey, image } = this.#options
    const changed = await survey.differences()
    const databases = [...changed.values()].flatMap((found) => {
      const database = isFile(found) && found.bytes > 0 ? databaseOfJournal(found.path) : null
      const entry = database === null || changed.has(database) ? undefined : image.entries.get(database)
      return database !== null && entry?.kind === 'file' && isPlaceholder(entry.bytes, entry.mtimeMs) ? [database] : []
    })
    if (databases.length === 0) return changed
    survey.distrust(databases)
    return survey.differences()
  }

  /** A database is the server's once that has written its journal. */
  async #recordIfShipped(found: FoundFile, tick: bigint, differences: Differences): Promise<void> {
    const { shipped, image } = this.#options
    if (!(await shipped.has(found))) return
    for (const path of journalsOf(found.path)) {
      const changed = differences.get(path)
      const journal = changed === undefined ? image.entries.get(path) : changed
      if (journal?.kind === 'file' && journal.bytes > 0 && !(changed?.kind === 'file' && (await shipped.has(changed))))
        return
    }
    const entry = placeholderOf(found.mode)
    this.#read.set(found.path, { found, entry, ...knownOf(found, entry, tick), dataBytes: 0 })
  }

  #withReadSizes(differences: Differences): Differences<Pick<Known, 'dataBytes'>> {
    return new Map(
      differences.entries().map(([path, found]) => {
        const read = this.#read.get(path)
        return [path, read !== undefined && read.found.stamp === found?.stamp ? read : found]
      }),
    )
  }

  #checkedUsage(changes: Differences<Pick<Known, 'dataBytes'>>): Usage {
    const { name, survey, bytesMax, storedBytes, refuseGrowth, keepsTmp } = this.#options
    const usage = survey.usageWith(changes)
    const advice = (): string => (keepsTmp ? tmpAdvice(name, survey.tmpBytesWith(changes), usage) : '')
    if (overflowOf(usage, Math.max(bytesMax, storedBytes)) !== null) throw refusalOf(name, usage, bytesMax, advice())
    const refusal = usage.bytes > storedBytes ? refuseGrowth?.(usage.bytes) : null
    if (refusal) throw new VolumeFull(refusal + advice(), usage)
    return usage
  }

  /**
   * Whether one file is all that changed since the previous attempt, and only by data at its end, as a log does. Its
   * earlier content and the other files were then current together. That does not hold for two files, which are read
   * one after the other.
   */
  async #onlyGrew(
    [path = '', ...others]: readonly string[],
    stale: readonly Found[],
    next: Differences,
  ): Promise<boolean> {
    const { directory, hashes, bytesMax } = this.#options
    const found = next.get(path)
    const { found: before, entry } = this.#read.get(path) ?? {}
    if (others.length > 0 || stale.some((each) => each.path !== path)) return false
    if (found?.kind !== 'file' || before?.kind !== 'file' || entry?.kind !== 'file') return false
    if (found.inode !== before.inode || found.bytes <= before.bytes) return false
    const chunks: string[] = []
    for await (const span of directory.read(path, before.bytes)) chunks.push(...hashes.of(span, bytesMax))
    return sameValue(chunks, entry.chunks)
  }

  /** Records nothing for a file that changed its size meanwhile. */
  async *#readEntry(found: Found, tick: bigint): AsyncGenerator<Chunk> {
    const { directory, image, hashes, bytesMax } = this.#options
    const refusal = (problem: string): OperatingError =>
      new OperatingError('storage-failed', `the path ${quotedPath(found.path)} ${problem}`)
    const record = (entry: Entry): unknown =>
      this.#read.set(found.path, { found, entry, ...knownOf(found, entry, tick) })
    if (found.kind === 'link') record({ kind: 'link', target: found.target })
    if (found.kind === 'directory') record({ kind: 'directory', mode: found.mode })
    if (found.kind !== 'file') return
    if (found.bytes > limits.fileBytes)
      throw refusal(
        `is longer than ${sizeText(limits.fileBytes)}, with its holes; shorten it, or list it in volume.exclude`,
      )
    const chunks: string[] = []
    let bytes = 0
    for await (const span of directory.read(found.path, found.bytes)) {
      bytes += span.length
      for (const [at, hash] of hashes.of(span, bytesMax).entries()) {
        chunks.push(hash)
        if (this.#yielded.has(hash) || image.locate(hash) !== undefined) continue
        const data = span.subarray(at * chunkBytes, (at + 1) * chunkBytes)
        this.#yielded.add(hash)
        this.#yieldedBytes += data.length
        yield { hash, data }
      }
    }
    if (bytes === found.bytes) record({ kind: 'file', mode: found.mode, mtimeMs: found.mtimeMs, bytes, chunks })
  }
}

function without(differences: Differences, inodes: Inodes): Differences {
  if (inodes.size === 0) return differences
  return new Map(differences.entries().filter(([, found]) => !isFile(found) || !inodes.has(found.inode)))
}

/** `tick` comes from `settle`. A file system that compresses reports fewer blocks than the data needs. */
export function knownOf(found: Found, entry: Entry, tick: bigint): Known {
  const stamp = isFile(found) && found.ctimeNs === tick ? '' : found.stamp
  return { stamp, dataBytes: Math.max(found.dataBytes, dataBytesOf(entry)) }
}
