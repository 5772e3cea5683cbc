/**
 * The content of a volume at one checkpoint. Files are cut into chunks that are named by their hash. Each layer is one
 * blob: the chunks that older layers lack, followed by a JSON index with the entries that changed.
 */
import { OperatingError } from '../../../../model/operating-error.ts'
import { sizeText } from '../../../../std/text/bytes.ts'
import { byteLengthOf } from './names.ts'

export const chunkBytes = 64 * 1024
/** Files are read in pieces of this size. */
export const spanBytes = 16 * chunkBytes
/** The hash of a chunk of zeros, which is what a hole in a file reads as. */
export const holeHash = '3i8lYGSgr3l3R8K5dQXcC5898N5PSJ6scxwjrpypzDE'

export const limits = {
  /** The highest `volume.bytesMax`. */
  bytes: 16 * 2 ** 30,
  /** Files, directories and links. */
  entries: 100_000,
  /** The length of one file, with its holes. */
  fileBytes: 16 * 2 ** 30,
  pathBytes: 2048,
  nameBytes: 255,
  depth: 128,
} as const

/** Paths are relative and use `/`. They and the targets of links hold bytes as `names.ts` describes. */
export type Entry = FileEntry | { kind: 'directory'; mode: number } | { kind: 'link'; target: string }
export type FileEntry = { kind: 'file'; mode: number; mtimeMs: number; bytes: number; chunks: readonly string[] }

export type Usage = { readonly bytes: number; readonly entries: number }
export type Layer = { readonly key: string; readonly bytes: number; readonly indexBytes: number }

export type LayerIndex = {
  /** In the order of their data. */
  readonly chunks: readonly (readonly [hash: string, bytes: number])[]
  /** Null deletes the path. */
  readonly changes: readonly (readonly [path: string, entry: Entry | null])[]
}

export type ChunkPlace = { readonly layer: Layer; readonly offset: number; readonly bytes: number }

type Stacked = { readonly layer: Layer; readonly paths: readonly string[]; readonly chunks: Map<string, ChunkPlace> }

const layersMax = 16
/** Obsolete data below this size is not worth a rewrite. */
const slackBytes = 8 * 1024 * 1024

export class Image {
  readonly #entries = new Map<string, Entry>()
  readonly #stack: Stacked[] = []
  /** An upper estimate of the size of one layer that holds everything. */
  #neededBytes = 0

  get entries(): ReadonlyMap<string, Entry> {
    return this.#entries
  }

  get layers(): Layer[] {
    return this.#stack.map(({ layer }) => layer)
  }

  /** Puts a layer on top of the `keep` oldest ones. */
  push(layer: Layer, index: LayerIndex, keep = this.#stack.length): void {
    const chunks = new Map<string, ChunkPlace>()
    let offset = 0
    for (const [hash, bytes] of index.chunks) {
      chunks.set(hash, { layer, offset, bytes })
      offset += bytes
    }
    for (const [path, entry] of index.changes) {
      this.#neededBytes += layerBytesOf(path, entry) - layerBytesOf(path, this.#entries.get(path) ?? null)
      if (entry === null) this.#entries.delete(path)
      else this.#entries.set(path, entry)
    }
    this.#stack.splice(keep, Infinity, { layer, chunks, paths: index.changes.map(([path]) => path) })
  }

  locate(hash: string, among = this.#stack.length): ChunkPlace | undefined {
    return this.#stack.find(({ chunks }, at) => at < among && chunks.has(hash))?.chunks.get(hash)
  }

  /** A directory precedes what it contains. */
  sorted(): [path: string, entry: Entry][] {
    return [...this.#entries].sort(([left], [right]) => (left < right ? -1 : 1))
  }

  /**
   * The layer that should replace all but the `keep` oldest ones, or null. Small layers merge with those of a similar
   * size, and everything is rewritten once half of the stored data is obsolete. A byte is therefore copied only a few
   * times.
   */
  planMerge(): {
    readonly keep: number
    readonly hashes: readonly string[]
    readonly changes: LayerIndex['changes']
  } | null {
    const sizes = this.layers.map(({ bytes }) => bytes)
    const sumFrom = (start: number): number => sizes.slice(start).reduce((sum, bytes) => sum + bytes, 0)
    const isWasteful = sumFrom(0) > slackBytes && sumFrom(0) > slackBytes + 2 * this.#neededBytes
    if (!isWasteful && sizes.length < layersMax) return null
    let keep = isWasteful ? 0 : layersMax / 2
    while (keep > 0 && (sizes[keep - 1] ?? 0) <= 2 * sumFrom(keep)) keep -= 1
    const paths = [...new Set(this.#stack.slice(keep).flatMap((stacked) => stacked.paths))].sort()
    const changes = paths
      .map((path) => [path, this.#entries.get(path) ?? null] as const)
      .filter(([, entry]) => entry !== null || keep > 0)
    const used = new Set(changes.flatMap(([, entry]) => (entry?.kind === 'file' ? entry.chunks : [])))
    return { keep, changes, hashes: [...used].filter((hash) => this.locate(hash, keep) === undefined) }
  }
}

function layerBytesOf(path: string, entry: Entry | null): number {
  if (entry === null) return 0
  return 200 + 3 * path.length + dataBytesOf(entry) + (entry.kind === 'file' ? 110 * entry.chunks.length : 0)
}

/** The size of a file without its holes. */
export function dataBytesOf(entry: Entry): number {
  if (entry.kind !== 'file') return 0
  return entry.chunks.reduce((bytes, hash) => (hash === holeHash ? bytes - chunkBytes : bytes), entry.bytes)
}

export function usageOf(entries: readonly Entry[]): Usage {
  return { bytes: entries.reduce((bytes, entry) => bytes + dataBytesOf(entry), 0), entries: entries.length }
}

export const parentOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('/')))

export function isBelowAny(path: string, directories: ReadonlySet<string>): boolean {
  for (let parent = parentOf(path); parent !== ''; parent = parentOf(parent)) if (directories.has(parent)) return true
  return false
}

/** Why a path cannot be part of a volume or package, or null. */
export function pathProblem(path: string, whole = 'volume'): string | null {
  const names = path.split('/')
  if (path.includes('\0') || names.some((name) => name === '' || name === '.' || name === '..'))
    return `is not a relative path inside the ${whole}`
  if (byteLengthOf(path) > limits.pathBytes) return `is longer than ${limits.pathBytes} bytes`
  if (names.some((name) => byteLengthOf(name) > limits.nameBytes))
    return `has a name of more than ${limits.nameBytes} bytes`
  return names.length > limits.depth ? `is more than ${limits.depth} levels deep` : null
}

/** File names come from servers and archives. */
export const quotedPath = (path: string): string =>
  JSON.stringify(path.length > 200 ? `${path.slice(0, 200)}...` : path)

export class VolumeFull extends OperatingError {
  readonly usage: Usage

  constructor(reason: string, usage: Usage) {
    super('too-large', `the volume is full: ${reason}`)
    this.usage = usage
  }
}

/** `volume` is `SERVER`, or `SERVER/OWNER` for a user's. */
export function refusalOf(volume: string, usage: Usage, bytesMax: number, more = ''): VolumeFull {
  const remedy =
    usage.entries > limits.entries || usage.bytes > limits.bytes
      ? 'list a folder that need not be stored in volume.exclude'
      : `run ${raiseCommand(serverOf(volume), 'bytesMax', Math.min(2 * usage.bytes, limits.bytes))}`
  return new VolumeFull(
    `${overflowOf(usage, bytesMax)}; delete files through the server, or ask an admin to ${remedy}${more}`,
    usage,
  )
}

/** Further advice for a full volume in which /tmp is large. */
export function tmpAdvice(volume: string, tmpBytes: number, { bytes }: Usage): string {
  if (4 * tmpBytes < bytes) return ''
  return `; /tmp takes ${sizeText(tmpBytes)}, and if it has only scratch files, \`quorate server update ${serverOf(volume)} --set volume.tmp=false\` keeps it in memory`
}

export function raiseCommand(server: string, key: 'bytesMax' | 'totalBytesMax', bytes: number): string {
  return `\`quorate server update ${server} --set volume.${key}=${Math.ceil(bytes / 2 ** 20)}MiB\``
}

export const serverOf = (volume: string): string => volume.replace(/\/.*/s, '')

/** Why the usage does not fit, or null. */
export function overflowOf({ bytes, entries }: Usage, bytesMax: number): string | null {
  if (entries > limits.entries)
    return `it has more than ${limits.entries} files, directories and links, which is the limit`
  return bytes > bytesMax ? `its files take ${sizeText(bytes)}, and volume.bytesMax is ${sizeText(bytesMax)}` : null
}

/** This allows 128 characters for each entry of the largest package. */
const namesLengthMax = 32_000_000

/**
 * An archive's paths and link targets stay in memory, and compress to almost nothing. The result throws `too-large`.
 */
export function namesCounter(): (...names: string[]) => void {
  let length = 0
  return (...names) => {
    for (const name of names) length += name.length
    if (length <= namesLengthMax) return
    const message = `the paths and link targets have more than ${namesLengthMax} characters together, which is the limit`
    throw new OperatingError('too-large', message)
  }
}
