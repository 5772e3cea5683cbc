/** Converts between the content of a volume and a tar stream. An import never touches the file system. */
import { pipeline, Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { Header, type HeaderData } from 'tar/header'
import { Parser } from 'tar/parse'
import { Pax } from 'tar/pax'
import type { ReadEntry } from 'tar/read-entry'
import type { Parts } from '../../../blobs/keys.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import {
  chunkBytes,
  dataBytesOf,
  holeHash,
  limits,
  overflowOf,
  parentOf,
  pathProblem,
  quotedPath,
} from './core/image.ts'
import type { Entry, FileEntry } from './core/image.ts'
import { hasRawBytes, systemName } from './core/names.ts'
import { chunkHash, type Chunk, type LayerSource } from './layers.ts'

const blockBytes = 512
const zeros = Buffer.alloc(chunkBytes)
const paddingOf = (bytes: number): number => (blockBytes - (bytes % blockBytes)) % blockBytes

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

function headerOf(path: string, entry: Entry, time: number): Buffer {
  const data: HeaderData = { uid: 0, gid: 0, size: 0, mode: 0o777, mtime: new Date(time), path }
  if (entry.kind === 'link') Object.assign(data, { type: 'SymbolicLink', linkpath: entry.target })
  else if (entry.kind === 'directory') Object.assign(data, { type: 'Directory', path: `${path}/`, mode: entry.mode })
  else Object.assign(data, { type: 'File', size: entry.bytes, mode: entry.mode, mtime: new Date(entry.mtimeMs) })
  const block = Buffer.alloc(blockBytes)
  const needsPax = new Header(data).encode(block)
  if (needsRawPax(path) || needsRawPax(data.linkpath ?? '')) return Buffer.concat([rawPaxOf(data), block])
  return needsPax ? Buffer.concat([new Pax(data).encode(), block]) : block
}

/** The tar library reads bytes that are not UTF-8 as this character. */
const replacement = '\uFFFD'
const needsRawPax = (name: string): boolean => hasRawBytes(name) || name.includes(replacement)
const namesComment = 'quorate-names='

/** An extended header with the names as bytes, for other programs, and again as a comment in ASCII, for an import. */
function rawPaxOf({ path = '', linkpath, size = 0 }: HeaderData): Buffer {
  const comment = namesComment + Buffer.from(JSON.stringify([path, linkpath ?? ''])).toString('base64')
  const values = { comment, path, ...(linkpath !== undefined && { linkpath }), size: String(size) }
  const records = Object.entries(values).map(([key, value]) => {
    const rest = Buffer.from(systemName(` ${key}=${value}\n`))
    // A record's length includes its own digits.
    const length = rest.length + String(rest.length + String(rest.length).length).length
    return Buffer.concat([Buffer.from(String(length)), rest])
  })
  const body = Buffer.concat(records)
  const block = Buffer.alloc(blockBytes)
  new Header({ path: 'PaxHeader', type: 'ExtendedHeader', size: body.length, mode: 0o644 }).encode(block)
  return Buffer.concat([block, body, Buffer.alloc(paddingOf(body.length))])
}

function namesOf({ path, linkpath = '', extended }: ReadEntry): readonly [path: string, linkpath: string] {
  if (extended?.comment?.startsWith(namesComment)) {
    const names = parseNames(Buffer.from(extended.comment.slice(namesComment.length), 'base64').toString())
    if (names === null) throw invalid('it is damaged')
    return names
  }
  if (!(path + linkpath).includes(replacement)) return [path, linkpath]
  throw invalid(`${quotedPath(path)} has a name that is not UTF-8, which only an exported volume can carry; rename it`)
}

function parseNames(text: string): [string, string] | null {
  try {
    const [path, linkpath] = JSON.parse(text) as unknown[]
    return typeof path === 'string' && typeof linkpath === 'string' ? [path, linkpath] : null
  } catch {
    return null
  }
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
  for await (const event of parse(archive, bytesMax)) {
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
  return [...tree.entries]
}

class ImportedTree {
  readonly entries = new Map<string, Entry>()
  readonly #bytesMax: number
  #bytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  /** `chunks` is filled later, as the file's data arrives. */
  add(member: ReadEntry, chunks: readonly string[]): void {
    const [name, linkpath] = namesOf(member)
    const path = normalized(name)
    if (path === '' && member.type === 'Directory') return
    const problem = pathProblem(path)
    if (problem !== null) throw invalid(`${quotedPath(member.path)} ${problem}`)
    this.#addParents(path)
    const entry = this.#entryOf(member, linkpath, chunks)
    const before = this.entries.get(path)
    if (before?.kind === 'directory' && entry.kind !== 'directory')
      throw invalid(`${quotedPath(path)} is both a directory and a ${entry.kind}`)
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
    this.entries.set(parent, { kind: 'directory', mode: 0o755 })
  }

  /** The owner always gets read access, which checkpoints need. */
  #entryOf({ type, path, mode = 0o644, size, mtime }: ReadEntry, linkpath: string, chunks: readonly string[]): Entry {
    if (type === 'Directory') return { kind: 'directory', mode: (mode & 0o777) | 0o500 }
    if (type === 'File' || type === 'OldFile' || type === 'ContiguousFile')
      return { kind: 'file', mode: (mode & 0o777) | 0o400, mtimeMs: mtime?.getTime() || 0, bytes: size, chunks }
    const isValidTarget = linkpath !== '' && !linkpath.includes('\0') && Buffer.byteLength(linkpath) < 4096
    if (type === 'SymbolicLink' && isValidTarget) return { kind: 'link', target: linkpath }
    const original = type === 'Link' ? this.entries.get(normalized(linkpath)) : undefined
    if (original !== undefined && original.kind !== 'directory') return original
    throw unsupported({ type, path })
  }
}

/** Drops `.` and empty names, but keeps a leading slash, which makes the path invalid. */
const normalized = (path: string): string =>
  path
    .split('/')
    .filter((name, at) => name !== '.' && (name !== '' || at === 0))
    .join('/')

/** Yields each member, followed by its data. */
async function* parse(archive: AsyncIterable<Uint8Array>, bytesMax: number): AsyncGenerator<ReadEntry | Buffer> {
  const events: (ReadEntry | Buffer | OperatingError)[] = []
  let isComplete = false
  const parser = new Parser({ strict: true, brotli: false, zstd: false })
  parser.on('entry', (member: ReadEntry) => {
    // The parser would return the map of a sparse file as its content.
    events.push(
      /(?:^|\/)GNUSparseFile\.\d+\//.test(member.path)
        ? unsupported({ path: member.path, type: 'SparseFile' })
        : member,
    )
    member.on('data', (data: Buffer) => events.push(data))
  })
  parser.on('ignoredEntry', (member: ReadEntry) => events.push(unsupported(member)))
  parser.on('error', () => events.push(invalid('it is damaged, or is not a tar file')))
  parser.on('eof', () => (isComplete = true))
  let bytes = 0
  for await (const part of decompressed(archive)) {
    if (bytes === 0 && isGzip(part)) throw invalid('it is compressed twice')
    bytes += part.length
    if (bytes > bytesMax + headerBytesMax + limits.fileBytes)
      throw new OperatingError('too-large', 'the archive is larger than the volume')
    if (!isComplete) parser.write(Buffer.from(part.buffer, part.byteOffset, part.length))
    for (const event of events.splice(0)) {
      if (event instanceof OperatingError) throw event
      yield event
    }
  }
  if (!isComplete) throw invalid('it is incomplete, or is not a tar file')
}

/** Room for the headers and padding of the most entries that a volume can have. */
const headerBytesMax = 512 * 1024 * 1024

const isGzip = (data: Uint8Array): boolean => data[0] === 0x1f && data[1] === 0x8b

/** The first part has at least two bytes, unless the stream is shorter. */
async function* decompressed(archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const iterator = archive[Symbol.asyncIterator]()
  let head: Uint8Array = new Uint8Array()
  while (head.length < 2) {
    const next = await iterator.next()
    if (next.done === true) return
    head = Buffer.concat([head, next.value])
  }
  async function* whole(): AsyncGenerator<Uint8Array> {
    yield head
    yield* { [Symbol.asyncIterator]: () => iterator }
  }
  if (!isGzip(head)) return yield* whole()
  try {
    // The iteration reports the pipeline's errors.
    yield* pipeline(Readable.from(whole()), createGunzip({ chunkSize: chunkBytes }), () => undefined)
  } catch (error) {
    throw error instanceof OperatingError ? error : invalid('its gzip data is damaged or incomplete')
  }
}

function unsupported({ type, path }: Pick<ReadEntry, 'type' | 'path'>): OperatingError {
  return invalid(
    `${quotedPath(path)} is of type ${type}; only files, directories and links within the archive are supported`,
  )
}

function invalid(reason: string): OperatingError {
  return new OperatingError('bad-request', `cannot import the archive: ${reason}; the volume is unchanged`)
}
