/**
 * A volume's directory on this node. Its content is untrusted: the server may put a link in place of anything at any time, so no
 * link is ever followed. On Linux each name is resolved relative to an open directory, which also rules out races.
 *
 * System calls are synchronous, because a check must take microseconds. Long work yields to the event loop.
 */
import fs, { type BigIntStats } from 'node:fs'
import { chmod, mkdir, readdir, rm } from 'node:fs/promises'
import path from 'node:path'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import type { Parts } from '../../../blobs/keys.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { noFollowReadFlags, openDirectoryNoFollow, type OpenDirectory } from '../../../std/no-follow.ts'
import { chunkBytes, limits, parentOf, pathProblem, quotedPath, type Entry, type FileEntry } from './core/image.ts'

/** An entry as a scan finds it. `stamp` changes whenever the entry does. */
export type Found = { readonly path: string; readonly stamp: string } & (Exclude<Entry, FileEntry> | FoundFile)
export type FoundFile = Omit<FileEntry, 'chunks'> & { readonly inode: bigint; readonly ctimeNs: bigint }

/** The errors of a name that was removed or replaced meanwhile. */
const vanishedCodes = new Set(['ENOENT', 'ENOTDIR', 'ELOOP', 'EINVAL', 'ENXIO'])
const turnMs = 4
/** Kernels advance file times at least every 10 ms. */
const tickMs = 12

export class VolumeDirectory {
  readonly #root: string
  #turnEndsAt = 0

  constructor(root: string) {
    this.#root = root
  }

  /** Leaves out sockets, FIFOs and devices, and stops far beyond the entry limit. Null if the directory itself is gone. */
  async scan(): Promise<Found[] | null> {
    const found: Found[] = []
    this.#turnEndsAt = performance.now() + turnMs
    const visit = async (directory: OpenDirectory, prefix: string): Promise<void> => {
      try {
        for (const name of guarded(prefix, () => fs.readdirSync(directory.path)) ?? []) {
          if (found.length > 2 * limits.entries) return
          if (performance.now() > this.#turnEndsAt) await this.#yield()
          const entry = inspect(directory, name, prefix + name)
          if (entry !== null) found.push(entry)
          const child = entry?.kind === 'directory' ? openDirectory(`${directory.path}/${name}`, entry.path) : null
          if (child !== null) await visit(child, `${prefix}${name}/`)
        }
      } finally {
        fs.closeSync(directory.descriptor)
      }
    }
    const root = openDirectory(this.#root, '.')
    if (root === null) return null
    await visit(root, '')
    return found
  }

  /** Yields up to `bytes` of a file in chunks, each valid until the next. Ends early if the file shrinks or is replaced. */
  async *read(file: string, bytes: number): AsyncGenerator<Uint8Array> {
    const descriptor = bytes === 0 ? null : this.#openFile(file)
    if (descriptor === null) return
    try {
      if (!fs.fstatSync(descriptor).isFile()) return
      const buffer = Buffer.allocUnsafe(Math.min(chunkBytes, bytes))
      for (let offset = 0; offset < bytes; offset += chunkBytes) {
        const length = Math.min(chunkBytes, bytes - offset)
        if (guarded(file, () => fs.readSync(descriptor, buffer, 0, length, offset)) !== length) return
        yield buffer.subarray(0, length)
        if (performance.now() > this.#turnEndsAt) await this.#yield()
      }
    } finally {
      fs.closeSync(descriptor)
    }
  }

  /**
   * A second write within one tick of the file system's clock leaves the change time as it is. This waits briefly for the tick
   * of the files to end, and returns the current one: a file with that change time must be read again later.
   */
  async settle(files: readonly FoundFile[]): Promise<bigint> {
    const times = new Set(files.map(({ ctimeNs }) => ctimeNs))
    const probe = path.dirname(this.#root)
    for (const endsAt = performance.now() + tickMs; ; await sleep(1)) {
      const now = guarded('..', () => {
        fs.utimesSync(probe, new Date(), new Date())
        return fs.statSync(probe, { bigint: true }).ctimeNs
      })
      if (now === null || !times.has(now) || performance.now() > endsAt) return now ?? 0n
    }
  }

  /** Replaces the content. No server may be running. Links are created last, so that nothing is written through one. */
  async replace(entries: readonly (readonly [string, Entry])[], contentOf: (file: FileEntry) => Parts): Promise<void> {
    const directories = new Set([''])
    const each = async (list: typeof entries, act: (at: string, entry: Entry) => unknown): Promise<void> => {
      for (const [name, entry] of list) {
        if (pathProblem(name) !== null || !directories.has(parentOf(name)))
          throw new OperatingError('storage-failed', `the checkpoint has an invalid path ${quotedPath(name)}`)
        if (entry.kind === 'directory') directories.add(name)
        if (performance.now() > this.#turnEndsAt) await this.#yield()
        await act(path.join(this.#root, name), entry)
      }
    }
    try {
      await this.remove()
      await mkdir(this.#root, { recursive: true, mode: 0o700 })
      await each(entries, (at, entry) => {
        if (entry.kind === 'file') return writeFile(at, entry, contentOf(entry))
        return entry.kind === 'directory' && fs.mkdirSync(at, 0o700)
      })
      await each(entries, (at, entry) => entry.kind === 'link' && fs.symlinkSync(entry.target, at))
      await each(entries.toReversed(), (at, entry) => entry.kind === 'directory' && fs.chmodSync(at, entry.mode))
    } catch (cause) {
      if (cause instanceof OperatingError) throw cause
      const message = `cannot write to ${this.#root} (${codeOf(cause)}); check the disk's free space and permissions`
      throw new OperatingError('storage-failed', message, { cause })
    }
  }

  /** No server may be running. */
  async remove(): Promise<void> {
    if (fs.lstatSync(this.#root, { throwIfNoEntry: false })?.isDirectory()) await makeWritable(Buffer.from(this.#root))
    await rm(this.#root, { recursive: true, force: true })
  }

  #openFile(file: string): number | null {
    const names = file.split('/')
    let directory = openDirectory(this.#root, '.')
    for (const [depth, name] of names.entries()) {
      if (directory === null) break
      const { descriptor, path: parent } = directory
      try {
        if (depth === names.length - 1) return guarded(file, () => fs.openSync(`${parent}/${name}`, noFollowReadFlags))
        directory = openDirectory(`${parent}/${name}`, file)
      } finally {
        fs.closeSync(descriptor)
      }
    }
    return null
  }

  async #yield(): Promise<void> {
    await nextTurn()
    this.#turnEndsAt = performance.now() + turnMs
  }
}

function openDirectory(at: string, shown: string): OpenDirectory | null {
  return guarded(shown, () => openDirectoryNoFollow(at))
}

function inspect(directory: OpenDirectory, name: string, relative: string): Found | null {
  const at = `${directory.path}/${name}`
  const stats = guarded(relative, () => fs.lstatSync(at, { bigint: true }))
  // Node replaces invalid bytes in a name, which then names no file.
  const problem = stats === null && name.includes('\uFFFD') ? 'is not valid UTF-8' : pathProblem(relative)
  if (problem !== null) throw new OperatingError('storage-failed', `the path ${quotedPath(relative)} ${problem}`)
  if (stats?.isFile()) return fileOf(relative, stats)
  if (stats?.isDirectory())
    return { path: relative, kind: 'directory', mode: modeOf(stats), stamp: `d${modeOf(stats)}` }
  const target = stats?.isSymbolicLink() ? guarded(relative, () => fs.readlinkSync(at)) : null
  return target === null ? null : { path: relative, kind: 'link', target, stamp: `l${target}` }
}

/** Unlike the modification time, the change time cannot be set by a program. */
function fileOf(relative: string, stats: BigIntStats): Found {
  const { ino: inode, size, ctimeNs, mtimeNs } = stats
  const [mode, mtimeMs] = [modeOf(stats), Math.round(Number(mtimeNs / 1000n) / 1000)]
  const stamp = `${inode}:${size}:${ctimeNs}:${mtimeNs}:${mode}`
  return { path: relative, kind: 'file', mode, mtimeMs, bytes: Number(size), inode, ctimeNs, stamp }
}

/** Set-user-id and similar bits do not travel. */
const modeOf = ({ mode }: BigIntStats): number => Number(mode) & 0o777

const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? String(error)

/** Returns null if the name has vanished. */
function guarded<Result>(shown: string, act: () => Result): Result | null {
  try {
    return act()
  } catch (cause) {
    if (vanishedCodes.has(codeOf(cause))) return null
    throw new OperatingError('storage-failed', `cannot read ${quotedPath(shown)} (${codeOf(cause)})`, { cause })
  }
}

async function writeFile(at: string, { mode, mtimeMs }: FileEntry, content: Parts): Promise<void> {
  const descriptor = fs.openSync(at, 'wx', 0o600)
  try {
    for await (const part of content) fs.writeFileSync(descriptor, part)
    fs.fchmodSync(descriptor, mode)
    fs.futimesSync(descriptor, new Date(mtimeMs), new Date(mtimeMs))
  } finally {
    fs.closeSync(descriptor)
  }
}

/** A read-only directory cannot be emptied. Names are bytes here, since they may not be UTF-8. */
async function makeWritable(directory: Buffer): Promise<void> {
  await chmod(directory, 0o700)
  for (const name of await readdir(directory, { encoding: 'buffer' })) {
    const child = Buffer.concat([directory, Buffer.from('/'), name])
    if (fs.lstatSync(child).isDirectory()) await makeWritable(child)
  }
}
