/** Converts between the content of a volume and a tar stream. An import never touches the file system. */
import type { Parts } from '../../../blobs/keys.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import {
  chunkBytes,
  dataBytesOf,
  holeHash,
  limits,
  namesCounter,
  overflowOf,
  parentOf,
  pathProblem,
  quotedPath,
} from './core/image.ts'
import type { Entry, FileEntry } from './core/image.ts'
import { markedAsImported } from './core/placeholders.ts'
import { chunkHash, type Chunk, type LayerSource } from './layers.ts'
import {
  blockBytes,
  headerOf,
  isLinkTarget,
  normalized,
  paddingOf,
  readTar,
  unsupportedReason,
  type Member,
} from './tar.ts'

const zeros = Buffer.alloc(chunkBytes)

/** `time` is the modification time of directories and links, which a volume does not record. */
export function toArchive(
  entries: readonly (readonly [string, Entry])[],
  contentOf: (file: FileEntry) => Parts,
  time: number,
): { readonly bytes: number; readonly parts: AsyncIterable<Uint8Array> } {
  const all = [['.', { kind: 'directory', mode: 0o700 }] as const, ...entries]
  let bytes = 2 * blockBytes
  for (const [path, entry] of all)
    bytes += headerOf(path, entry, time).length + (entry.kind === 'file' ? entry.bytes + paddingOf(entry.bytes) : 0)
  async function* parts(): AsyncGenerator<Uint8Array> {
    for (const [path, entry] of all) {
      yield headerOf(path, entry, time)
      if (entry.kind !== 'file') continue
      yield* contentOf(entry)
      if (paddingOf(entry.bytes) > 0) yield new Uint8Array(paddingOf(entry.bytes))
    }
    yield new Uint8Array(2 * blockBytes)
  }
  return { bytes, parts: parts() }
}

/** Reads a tar stream, which may be compressed with gzip, into a layer that replaces all others. */
export async function* fromArchive(archive: AsyncIterable<Uint8Array>, bytesMax: number): LayerSource {
  const tree = new ImportedTree(bytesMax)
  const stored = new Set<string>()
  const buffer = Buffer.allocUnsafe(chunkBytes)
  let length = 0
  let chunks: string[] = []
  function* cut(): Generator<Chunk> {
    if (length === 0) return
    const data = buffer.subarray(0, length)
    const hash = zeros.equals(data) ? holeHash : chunkHash(data)
    length = 0
    chunks.push(hash)
    if (hash !== holeHash) tree.count(data.length)
    if (!stored.has(hash)) yield { hash, data }
    stored.add(hash)
  }
  const tooLarge = (): OperatingError => new OperatingError('too-large', 'the archive is larger than the volume')
  const rules = { bytesMax: bytesMax + headerBytesMax + limits.fileBytes, invalid, tooLarge }
  for await (const event of readTar(archive, rules)) {
    if (!(event instanceof Uint8Array)) {
      yield* cut()
      chunks = []
      tree.add(event, chunks)
      continue
    }
    for (let offset = 0; offset < event.length;) {
      const copied = event.copy(buffer, length, offset)
      offset += copied
      length += copied
      if (length === chunkBytes) yield* cut()
    }
  }
  yield* cut()
  return markedAsImported(tree.entries)
}

/** Space for the headers and padding of the most entries that a volume can have. */
const headerBytesMax = 512 * 1024 * 1024

class ImportedTree {
  readonly entries = new Map<string, Entry>()
  readonly #bytesMax: number
  readonly #countNames = namesCounter()
  #bytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  /** `chunks` is filled later, as the file's data arrives. */
  add(member: Member, chunks: readonly string[]): void {
    const path = normalized(member.path)
    if (path === '' && member.type === 'Directory') return
    const problem = pathProblem(path)
    if (problem !== null) throw invalid(`${quotedPath(member.path)} ${problem}`)
    this.#addParents(path)
    const entry = this.#entryOf(member, chunks)
    const before = this.entries.get(path)
    if (before?.kind === 'directory' && entry.kind !== 'directory')
      throw invalid(`${quotedPath(path)} is both a directory and a ${entry.kind}`)
    this.#countNames(path, entry.kind === 'link' ? entry.target : '')
    this.entries.set(path, entry)
    if (entry.kind === 'file' && entry.bytes > limits.fileBytes) throw invalid(`${quotedPath(path)} is too long`)
    // The data of a file is counted as it arrives, and a hard link has none of its own.
    this.count((member.type === 'Link' ? dataBytesOf(entry) : 0) - (before === undefined ? 0 : dataBytesOf(before)))
  }

  count(bytes: number): void {
    this.#bytes += bytes
    const overflow = overflowOf({ bytes: this.#bytes, entries: this.entries.size }, this.#bytesMax)
    if (overflow !== null) throw new OperatingError('too-large', `the archive does not fit in the volume: ${overflow}`)
  }

  #addParents(path: string): void {
    const parent = parentOf(path)
    const kind = parent === '' ? 'directory' : this.entries.get(parent)?.kind
    if (kind === 'directory') return
    if (kind !== undefined) throw invalid(`${quotedPath(path)} is inside ${quotedPath(parent)}, which is a ${kind}`)
    this.#addParents(parent)
    this.#countNames(parent)
    this.entries.set(parent, { kind: 'directory', mode: 0o755 })
  }

  /** The owner always gets read access, which checkpoints need. */
  #entryOf({ type, path, linkpath, mode, size, mtimeMs }: Member, chunks: readonly string[]): Entry {
    if (type === 'Directory') return { kind: 'directory', mode: (mode & 0o777) | 0o500 }
    if (type === 'File') return { kind: 'file', mode: (mode & 0o777) | 0o400, mtimeMs, bytes: size, chunks }
    if (type === 'SymbolicLink' && isLinkTarget(linkpath)) return { kind: 'link', target: linkpath }
    const original = type === 'Link' ? this.entries.get(normalized(linkpath)) : undefined
    if (original !== undefined && original.kind !== 'directory') return original
    throw invalid(unsupportedReason({ type, path }))
  }
}

function invalid(reason: string): OperatingError {
  return new OperatingError('bad-request', `cannot import the archive: ${reason}; the volume is unchanged`)
}
