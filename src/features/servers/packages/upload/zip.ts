/** Reads a zip file as the members of a tar stream, so that one set of rules checks both. */
import { buffer } from 'node:stream/consumers'
import yauzl, { type Entry, type ZipFile } from 'yauzl'
import { OperatingError } from '../../../../model/operating-error.ts'
import { crc32 } from '../../../../std/hash.ts'
import { quotedPath } from '../../volumes/core/image.ts'
import { hasRawBytes, nameOf } from '../../volumes/core/names.ts'
import type { Member } from '../../volumes/tar.ts'
import { invalidPackage, packageTooLarge, tooManyEntries, type TreeLimits } from '../core/tree.ts'

export const isZip = (head: Buffer): boolean => ['PK\x03\x04', 'PK\x05\x06'].includes(head.toString('latin1', 0, 4))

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

export async function* zipMembers(file: string, limits: TreeLimits): AsyncGenerator<Member | Buffer> {
  let zip: ZipFile | undefined
  try {
    zip = await yauzl.openPromise(file, { autoClose: false, decodeStrings: false })
    // A repository in the archive is skipped, but still has to be read.
    if (zip.entryCount > 2 * limits.entries) throw tooManyEntries(limits)
    let bytes = 0
    for await (const entry of zip.eachEntry()) {
      const member = memberOf(entry)
      if (entry.isEncrypted()) throw invalidPackage(`${quotedPath(member.path)} is encrypted; zip it with no password`)
      if ((bytes += member.size) > 2 * limits.bytes) throw packageTooLarge(limits)
      const content = contentOf(zip, entry, member.path)
      const isLink = member.type === 'SymbolicLink' && member.size < linkBytesMax
      yield isLink ? { ...member, linkpath: nameOf(await buffer(content)) } : member
      if (member.type === 'File') yield* content
    }
  } catch (cause) {
    if (cause instanceof OperatingError) throw cause
    throw invalidPackage(`its zip data is damaged, incomplete or of an unsupported kind (${(cause as Error).message})`)
  } finally {
    zip?.close()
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
