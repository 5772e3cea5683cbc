/** Writes and reads tar streams, for volumes and packages. It never touches the file system. */
import { pipeline, Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { Header, Parser, Pax, type EntryData, type HeaderData, type ParseEvent } from 'tar/core/raw'
import { OperatingError } from '../../../model/operating-error.ts'
import { chunkBytes, quotedPath, type Entry, type FileEntry } from './core/image.ts'
import { hasRawBytes, systemName } from './core/names.ts'

export type TarEntry = Exclude<Entry, FileEntry> | Omit<FileEntry, 'chunks'>

/** An entry as an archive states it. Nothing in it has been checked. */
export type Member = {
  /** `File`, `Directory`, `SymbolicLink`, `Link` (a hard link), or another of tar's types. */
  readonly type: string
  readonly path: string
  readonly linkpath: string
  readonly mode: number
  readonly size: number
  readonly mtimeMs: number
}

export type TarRules = {
  /** Of the decompressed stream, with its headers. */
  readonly bytesMax: number
  readonly invalid: (reason: string) => OperatingError
  readonly tooLarge: () => OperatingError
}

export const blockBytes = 512
export const paddingOf = (bytes: number): number => (blockBytes - (bytes % blockBytes)) % blockBytes

/** `time` is the modification time of a directory or link. */
export function headerOf(path: string, entry: TarEntry, time: number): Buffer {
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

function namesOf(
  { path, linkpath = '', extended }: EntryData,
  { invalid }: TarRules,
): readonly [path: string, linkpath: string] {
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

function memberOf(entry: EntryData, rules: TarRules): Member {
  const { type, mode = 0o644, size, mtime } = entry
  const [path, linkpath] = namesOf(entry, rules)
  // The parser would return the map of a sparse file as its content.
  if (entry.ignore || type === 'SparseFile') throw rules.invalid(unsupportedReason({ type, path }))
  const isFile = type === 'OldFile' || type === 'ContiguousFile'
  return { type: isFile ? 'File' : type, path, linkpath, mode, size, mtimeMs: mtime?.getTime() || 0 }
}

export const isLinkTarget = (target: string): boolean =>
  target !== '' && !target.includes('\0') && Buffer.byteLength(target) < 4096

/** Drops `.` and empty names, but keeps a leading slash, which makes the path invalid. */
export const normalized = (path: string): string =>
  path
    .split('/')
    .filter((name, at) => name !== '.' && (name !== '' || at === 0))
    .join('/')

/** Yields each member, followed by its data. The stream may be compressed with gzip. */
export async function* readTar(archive: AsyncIterable<Uint8Array>, rules: TarRules): AsyncGenerator<Member | Buffer> {
  const { invalid } = rules
  const damaged = (): OperatingError => invalid('it is damaged, or is not a tar file')
  const parser = new Parser({ strict: true })
  const next = (): ParseEvent | undefined => {
    try {
      return parser.next()
    } catch {
      throw damaged()
    }
  }
  let bytes = 0
  /** Where the second of the two blocks of zeros that end an archive starts. */
  let lastBlockAt = Infinity
  for await (const part of decompressed(archive, rules)) {
    if (bytes === 0 && isGzip(part)) throw invalid('it is compressed twice')
    const partAt = bytes
    bytes += part.length
    if (bytes > rules.bytesMax) throw rules.tooLarge()
    if (lastBlockAt === Infinity) parser.push(part)
    for (let event = next(); event !== undefined; event = next()) {
      if (event.type === 'entry') yield memberOf(event.entry, rules)
      else if (event.type === 'body') yield Buffer.from(event.data.buffer, event.data.byteOffset, event.data.length)
      else if (event.type === 'end') lastBlockAt = parser.offset
    }
    // The parser stops at the first block of zeros, so it would take an erased header for the end.
    const lastBlock = part.subarray(Math.max(0, lastBlockAt - partAt), Math.max(0, lastBlockAt + blockBytes - partAt))
    if (lastBlock.some((byte) => byte !== 0)) throw damaged()
  }
  if (bytes < lastBlockAt + blockBytes) throw invalid('it is incomplete, or is not a tar file')
}

const isGzip = (data: Uint8Array): boolean => data[0] === 0x1f && data[1] === 0x8b

/** The first part has at least two bytes, unless the stream is shorter. */
async function* decompressed(archive: AsyncIterable<Uint8Array>, { invalid }: TarRules): AsyncGenerator<Uint8Array> {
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

export const unsupportedReason = ({ type, path }: Pick<Member, 'type' | 'path'>): string =>
  `${quotedPath(path)} is of type ${type}; only files, directories and links within the archive are supported`
