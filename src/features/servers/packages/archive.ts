/**
 * Packs a directory into a package's archive, and unpacks one.
 *
 * An archive is a tar stream compressed with gzip. Its bytes depend only on names, content, permissions and link
 * targets: entries are sorted, and times, owners and hard links are dropped. The same content therefore gets the same
 * digest.
 *
 * Unpacking trusts nothing. Every path is checked before it is used, and symbolic links are created last, once each is
 * known to end inside the directory. No write can therefore pass through a link.
 *
 * Both directions stream. They use synchronous file calls, which are several times faster for small files, and yield to
 * the event loop every few milliseconds.
 */
import fs from 'node:fs'
import { readdir } from 'node:fs/promises'
import path from 'node:path'
import { pipeline, Readable } from 'node:stream'
import { createGzip } from 'node:zlib'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Clock } from '../../../std/clock.ts'
import { noFollowReadFlags, removeNoFollow } from '../../../std/os/no-follow.ts'
import { TimeSlice } from '../../../std/time-slice.ts'
import { parentOf, quotedPath } from '../volumes/core/image.ts'
import { nameOf, systemName } from '../volumes/core/names.ts'
import {
  blockBytes,
  headerOf,
  isLinkTarget,
  normalized,
  paddingOf,
  readTar,
  unsupportedReason,
  type Member,
} from '../volumes/tar.ts'
import {
  invalidPackage,
  leavingLink,
  modeOf,
  packageLimits,
  packageTooLarge,
  PackageTree,
  type TreeEntry,
  type TreeLimits,
} from './core/tree.ts'
import type { DiskSpace } from './disk-space.ts'

export type ArchiveOptions = {
  readonly clock: Clock
  readonly signal?: AbortSignal | undefined
  /** Default: `packageLimits`. */
  readonly limits?: TreeLimits
}

export type ScanOptions = ArchiveOptions & {
  /** Whether to leave out an entry, with all that it contains. */
  readonly leaveOut?: (path: string, isDirectory: boolean) => boolean
  /** Another path that the directory had when its links were made. */
  readonly formerly?: string | undefined
  /** Told of each link that leads out of the directory, which is then left out. Without it, such a link is an error. */
  readonly onOutsideLink?: (path: string, target: string) => void
}

export type PackOptions = ArchiveOptions & {
  /** Told how many of the tree's bytes have been read. */
  readonly onProgress?: (bytes: number) => void
}

/** The compressor always gets pieces of this size, so its output cannot depend on how files were read. */
const pieceBytes = 256 * 1024

export const placeOf = (directory: string, relative: string): string | Buffer => systemName(`${directory}/${relative}`)

export async function* packDirectory(
  directory: string,
  options: ScanOptions & PackOptions,
): AsyncGenerator<Uint8Array> {
  yield* packTree(directory, await scanDirectory(directory, options), options)
}

/**
 * Lists what `packTree` packs. Sockets, pipes and devices are left out, and an absolute link into the directory becomes
 * relative.
 */
export async function scanDirectory(directory: string, options: ScanOptions): Promise<PackageTree> {
  const tree = new PackageTree(options.limits)
  const slice = new TimeSlice(options.clock)
  const roots = [path.resolve(directory), fs.realpathSync(directory), ...(options.formerly ? [options.formerly] : [])]
  function targetOf(link: string): string {
    const target = nameOf(fs.readlinkSync(placeOf(directory, link), 'buffer'))
    const root = roots.find((prefix) => `${target}${path.sep}`.startsWith(prefix + path.sep))
    if (root === undefined) return target.replaceAll(path.sep, '/')
    return path.posix.relative(`/${parentOf(link)}`, `/${target.slice(root.length).replaceAll(path.sep, '/')}`) || '.'
  }
  async function visit(parent: string): Promise<void> {
    options.signal?.throwIfAborted()
    const names = await readdir(placeOf(directory, parent), 'buffer')
    for (const name of names.map(nameOf).sort()) {
      const relative = parent === '' ? name : `${parent}/${name}`
      const stats = fs.lstatSync(placeOf(directory, relative))
      await slice.yieldIfDue()
      if (options.leaveOut?.(relative, stats.isDirectory()) === true) continue
      if (stats.isSymbolicLink()) tree.add(relative, { kind: 'link', target: targetOf(relative) })
      else if (stats.isFile()) tree.add(relative, { kind: 'file', mode: modeOf('file', stats.mode), bytes: stats.size })
      else if (stats.isDirectory()) {
        tree.add(relative, { kind: 'directory', mode: modeOf('directory', stats.mode) })
        await visit(relative)
      }
    }
  }
  await visit('')
  for (const [link, target] of await outsideLinks(tree, slice)) {
    if (options.onOutsideLink === undefined) throw invalidPackage(leavingLink(link, target))
    options.onOutsideLink(link, target)
    tree.entries.delete(link)
  }
  return tree
}

async function outsideLinks(tree: PackageTree, slice: TimeSlice): Promise<[path: string, target: string][]> {
  const links: [string, string][] = []
  for (const [link, entry] of tree.entries) {
    if (entry.kind !== 'link') continue
    if (tree.resolve(link) === null) links.push([link, entry.target])
    await slice.yieldIfDue()
  }
  return links
}

export async function* packTree(
  directory: string,
  tree: PackageTree,
  options: PackOptions,
): AsyncGenerator<Uint8Array> {
  const pieces = Readable.from(inPieces(tarOf(directory, tree, options), options), { highWaterMark: 2 })
  let isFirst = true
  // The iteration reports the pipeline's errors.
  for await (const part of pipeline(pieces, createGzip({ level: 4, chunkSize: pieceBytes }), () => undefined)) {
    // The tenth byte of the gzip header names the operating system.
    if (isFirst) (part as Buffer)[9] = 0xff
    isFirst = false
    yield part as Buffer
  }
}

/** A part is valid only until the next one is requested. */
function* tarOf(directory: string, tree: PackageTree, { onProgress }: PackOptions): Generator<Buffer> {
  const buffer = Buffer.allocUnsafe(pieceBytes)
  let done = 0
  yield headerOf('.', { kind: 'directory', mode: 0o755 }, 0)
  for (const [relative, entry] of tree.entries) {
    yield headerOf(relative, entry.kind === 'file' ? { ...entry, mtimeMs: 0 } : entry, 0)
    if (entry.kind !== 'file') continue
    const file = fs.openSync(placeOf(directory, relative), noFollowReadFlags)
    try {
      for (let left = entry.bytes; left > 0;) {
        const length = fs.readSync(file, buffer, 0, Math.min(left, pieceBytes), null)
        if (length === 0) break
        left -= length
        done += length
        onProgress?.(done)
        yield buffer.subarray(0, length)
      }
      if (fs.fstatSync(file).size !== entry.bytes)
        throw new OperatingError('conflict', `${quotedPath(relative)} changed while it was packed; try again`)
    } finally {
      fs.closeSync(file)
    }
    yield Buffer.alloc(paddingOf(entry.bytes))
  }
  yield Buffer.alloc(2 * blockBytes)
}

async function* inPieces(parts: Iterable<Buffer>, { clock, signal }: ArchiveOptions): AsyncGenerator<Buffer> {
  const slice = new TimeSlice(clock)
  let piece = Buffer.allocUnsafe(pieceBytes)
  let length = 0
  for (const part of parts) {
    for (let offset = 0; offset < part.length;) {
      const copied = part.copy(piece, length, offset)
      offset += copied
      length += copied
      if (length < pieceBytes) continue
      signal?.throwIfAborted()
      yield piece
      piece = Buffer.allocUnsafe(pieceBytes)
      length = 0
    }
    await slice.yieldIfDue()
  }
  yield piece.subarray(0, length)
}

/** Reads a tar stream, which may be compressed with gzip. */
export function tarMembers(archive: AsyncIterable<Uint8Array>, limits: TreeLimits): AsyncGenerator<Member | Buffer> {
  // Leaves space for each entry's headers and padding.
  const bytesMax = limits.bytes + (limits.entries + 4) * 16 * blockBytes
  return readTar(archive, { bytesMax, invalid: invalidPackage, tooLarge: () => packageTooLarge(limits) })
}

/** Creates `directory`, which must not exist, with the archive's content. After a failure, nothing of it is left. */
export function unpackArchive(
  archive: AsyncIterable<Uint8Array>,
  directory: string,
  options: ArchiveOptions & { readonly space?: DiskSpace },
): Promise<PackageTree> {
  const members = tarMembers(archive, options.limits ?? packageLimits)
  return unpackMembers(options.space?.guard(members) ?? members, directory, options)
}

/** `members` yields each member, followed by exactly its data. */
export async function unpackMembers(
  members: AsyncIterable<Member | Buffer>,
  directory: string,
  { clock, signal, limits }: ArchiveOptions,
): Promise<PackageTree> {
  fs.mkdirSync(path.dirname(directory), { recursive: true, mode: 0o700 })
  fs.mkdirSync(directory, { mode: 0o700 })
  const slice = new TimeSlice(clock)
  const writer = new TreeWriter(directory, new PackageTree(limits))
  try {
    for await (const event of members) {
      signal?.throwIfAborted()
      if (event instanceof Uint8Array) writer.write(event)
      else await writer.add(event)
      await slice.yieldIfDue()
    }
    writer.closeFile()
    const [outside] = await outsideLinks(writer.tree, slice)
    if (outside !== undefined) throw invalidPackage(leavingLink(...outside))
    for (const [link, entry] of writer.tree.entries) {
      if (entry.kind !== 'link') continue
      fs.symlinkSync(systemName(entry.target), placeOf(directory, link))
      await slice.yieldIfDue()
    }
    return writer.tree
  } catch (error) {
    writer.closeFile()
    await removeNoFollow(Buffer.from(directory))
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
    throw invalidPackage("it has names that differ only in case, which this node's file system cannot tell apart")
  }
}

/** Creates files and directories, and only records links. */
class TreeWriter {
  readonly tree: PackageTree
  readonly #directory: string
  #file: number | null = null

  constructor(directory: string, tree: PackageTree) {
    this.#directory = directory
    this.tree = tree
  }

  async add(member: Member): Promise<void> {
    this.closeFile()
    const relative = normalized(member.path)
    if (relative === '' && member.type === 'Directory') return
    if (path.sep !== '/' && /[\\:]/.test(member.path + member.linkpath))
      throw invalidPackage(`${quotedPath(member.path)} has a name that Windows does not allow`)
    const entry = this.#entryOf(member)
    const isKnown = this.tree.entries.has(relative)
    const place = placeOf(this.#directory, relative)
    for (const parent of this.tree.add(relative, entry)) {
      fs.mkdirSync(placeOf(this.#directory, parent))
      fs.chmodSync(placeOf(this.#directory, parent), 0o755)
    }
    if (entry.kind === 'link') return
    if (entry.kind === 'directory') {
      if (!isKnown) fs.mkdirSync(place)
    } else if (member.type === 'File') this.#file = fs.openSync(place, isKnown ? 'w' : 'wx', 0o600)
    else await fs.promises.copyFile(placeOf(this.#directory, normalized(member.linkpath)), place)
    if (this.#file === null) fs.chmodSync(place, entry.mode)
    else fs.fchmodSync(this.#file, entry.mode)
  }

  write(data: Buffer): void {
    if (this.#file === null) return
    for (let offset = 0; offset < data.length;) offset += fs.writeSync(this.#file, data, offset)
  }

  closeFile(): void {
    const file = this.#file
    this.#file = null
    if (file !== null) fs.closeSync(file)
  }

  /** A hard link becomes a copy. */
  #entryOf({ type, path: name, linkpath, mode, size }: Member): TreeEntry {
    if (type === 'Directory') return { kind: 'directory', mode: modeOf('directory', mode) }
    if (type === 'File') return { kind: 'file', mode: modeOf('file', mode), bytes: size }
    if (type === 'SymbolicLink' && isLinkTarget(linkpath)) return { kind: 'link', target: linkpath }
    const original = type === 'Link' ? this.tree.entries.get(normalized(linkpath)) : undefined
    if (original !== undefined && original.kind !== 'directory') return original
    throw invalidPackage(unsupportedReason({ type, path: name }))
  }
}
