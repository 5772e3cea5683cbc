/** Reads a zip file as the members of a tar stream, so that one set of rules checks both. */
import { open, type FileHandle } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { callbackify } from 'node:util'
import { buffer } from 'node:stream/consumers'
import yauzl, { type Entry, type ZipFile } from 'yauzl'
import { OperatingError } from '../../../../model/operating-error.ts'
import { serverFileLengthMax } from '../../../../model/server/upload.ts'
import { decodeText } from '../../../../std/text/decode-text.ts'
import { crc32 } from '../../../../std/hash.ts'
import { quotedPath } from '../../volumes/core/image.ts'
import { hasRawBytes, nameOf } from '../../volumes/core/names.ts'
import type { Member } from '../../volumes/tar.ts'
import { invalidPackage, packageTooLarge, tooManyEntries, type TreeLimits } from '../core/tree.ts'

const typeMask = 0o170000
const types: Readonly<Record<number, string>> = {
  0: 'File',
  0o100000: 'File',
  0o040000: 'Directory',
  0o120000: 'SymbolicLink',
}
/** The systems whose zip programs record Unix modes: Unix and macOS. */
const unixSystems = new Set([3, 19])
const linkBytesMax = 4096

export async function* zipMembers(
  file: string,
  limits: TreeLimits,
  { withContent = true }: { withContent?: boolean } = {},
): AsyncGenerator<Member | Buffer> {
  const handle = await open(file)
  try {
    const zip = await openZip(handle)
    // A repository in the archive is skipped, but still has to be read.
    if (zip.entryCount > 2 * limits.entries) throw tooManyEntries(limits)
    let bytes = 0
    for await (const entry of zip.eachEntry()) {
      const member = memberOf(entry)
      if (entry.isEncrypted()) throw invalidPackage(`${quotedPath(member.path)} is encrypted; zip it with no password`)
      if ((bytes += member.size) > 2 * limits.bytes) throw packageTooLarge(limits)
      const content = contentOf(zip, entry, member.path)
      const isLink = withContent && member.type === 'SymbolicLink' && member.size < linkBytesMax
      yield isLink ? { ...member, linkpath: nameOf(await buffer(content)) } : member
      if (withContent && member.type === 'File') yield* content
    }
  } catch (cause) {
    throw damaged(cause)
  } finally {
    await handle.close()
  }
}

/** The text of a bundle's manifest, or null. Windows puts a folder around the files when it zips one. */
export async function manifestInZip(file: string): Promise<string | null> {
  const handle = await open(file)
  try {
    const zip = await openZip(handle)
    const candidates = new Map<string, Entry>()
    for await (const entry of zip.eachEntry())
      if (/^(?:(?!__MACOSX)[^/]+\/)?manifest\.json$/.test(pathOf(entry))) candidates.set(pathOf(entry), entry)
    const entry = candidates.get('manifest.json') ?? (candidates.size === 1 ? [...candidates.values()][0] : undefined)
    if (entry === undefined) return null
    if (entry.uncompressedSize > serverFileLengthMax)
      throw invalidPackage(`its manifest.json exceeds ${serverFileLengthMax} bytes`)
    return decodeText(await buffer(contentOf(zip, entry, 'manifest.json')))
  } catch (cause) {
    throw damaged(cause)
  } finally {
    await handle.close()
  }
}

const damaged = (cause: unknown): OperatingError =>
  cause instanceof OperatingError
    ? cause
    : invalidPackage(`its zip data is damaged, incomplete or of an unsupported kind (${(cause as Error).message})`)

const endRecord = { mark: Buffer.from('PK\x05\x06', 'latin1'), bytes: 22 }
/** Space for the longest comment, and for a signature after it. */
const tailBytesMax = 2 ** 18
const pieceBytes = 2 ** 16

/**
 * A signed bundle has bytes after the zip's end, which the library refuses. It is therefore told where the zip ends.
 */
async function openZip(handle: FileHandle): Promise<ZipFile> {
  const { size } = await handle.stat()
  const start = Math.max(0, size - tailBytesMax)
  const { buffer: tail } = await handle.read(Buffer.alloc(size - start), 0, size - start, start)
  const at = tail.subarray(0, endRecord.mark.length - endRecord.bytes).lastIndexOf(endRecord.mark)
  const end = at === -1 ? size : start + at + endRecord.bytes + tail.readUInt16LE(at + endRecord.bytes - 2)
  const options = { autoClose: false, decodeStrings: false }
  return yauzl.fromRandomAccessReaderPromise(new HandleReader(handle), Math.min(size, end), options)
}

class HandleReader extends yauzl.RandomAccessReader {
  readonly #handle: FileHandle

  constructor(handle: FileHandle) {
    super()
    this.#handle = handle
  }

  override _readStreamForRange(start: number, end: number): Readable {
    return Readable.from(this.#pieces(start, end), { objectMode: false })
  }

  override read(
    into: Buffer,
    offset: number,
    length: number,
    position: number,
    done: (error: Error | null) => void,
  ): void {
    const read = async (): Promise<void> => {
      const { bytesRead } = await this.#handle.read(into, offset, length, position)
      if (bytesRead < length) throw new Error('unexpected end of the file')
    }
    callbackify(read)(done)
  }

  async *#pieces(start: number, end: number): AsyncGenerator<Buffer> {
    for (let at = start; at < end; at += pieceBytes) {
      const length = Math.min(pieceBytes, end - at)
      const { buffer: piece, bytesRead } = await this.#handle.read(Buffer.allocUnsafe(length), 0, length, at)
      yield piece.subarray(0, bytesRead)
    }
  }
}

function memberOf(entry: Entry): Member {
  const path = pathOf(entry)
  const mode = unixSystems.has(entry.versionMadeBy >> 8) ? entry.externalFileAttributes >>> 16 : 0
  const type = path.endsWith('/') ? 'Directory' : (types[mode & typeMask] ?? 'Device')
  // An archive from Windows does not say which files are programs.
  return { type, path, linkpath: '', mode: mode === 0 ? 0o755 : mode, size: entry.uncompressedSize, mtimeMs: 0 }
}

/** Many programs write UTF-8 without saying so, and some on Windows separate names with backslashes. */
function pathOf({ fileNameRaw, generalPurposeBitFlag, extraFields }: Entry): string {
  const name = nameOf(fileNameRaw)
  if (!hasRawBytes(name)) return name.replaceAll('\\', '/')
  return yauzl.getFileNameLowLevel(generalPurposeBitFlag, fileNameRaw, extraFields, false)
}

/** The library verifies the length, but not the checksum. */
async function* contentOf(zip: ZipFile, entry: Entry, path: string): AsyncGenerator<Buffer> {
  let checksum = 0
  for await (const part of (await zip.openReadStreamPromise(entry)) as AsyncIterable<Buffer>) {
    checksum = crc32(part, checksum)
    yield part
  }
  if (checksum !== entry.crc32) throw invalidPackage(`${quotedPath(path)} is damaged`)
}
