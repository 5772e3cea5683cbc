/**
 * A volume's directory on this node. Its content is untrusted: the server may put a link in place of anything at any
 * time, so no link is ever followed. On Linux each name is resolved relative to an open directory, which also rules out
 * races.
 *
 * System calls are synchronous, because a check must take microseconds. Long work yields to the event loop.
 */
import fs, { type BigIntStats } from 'node:fs'
import { chmod, cp, mkdir, readdir, rm } from 'node:fs/promises'
import path from 'node:path'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import pLimit from 'p-limit'
import type { Parts } from '../../../blobs/keys.ts'
import { isLauncherFile } from '../../../process/child/launcher-home.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isMountPoint } from '../../../model/server/volume.ts'
import { noFollowReadFlags, openDirectoryNoFollow, type OpenDirectory } from '../../../std/os/no-follow.ts'
import { ChangeTracker, type Scope } from './change-tracker.ts'
import type { Exclusion } from './core/exclusions.ts'
import {
  chunkBytes,
  isBelowAny,
  limits,
  parentOf,
  pathProblem,
  quotedPath,
  spanBytes,
  type Entry,
  type FileEntry,
} from './core/image.ts'
import { nameOf, systemName } from './core/names.ts'
import type { Processes } from './server-processes.ts'

/** An entry as a scan finds it. `stamp` changes whenever the entry does. `dataBytes` leaves out the holes of a file. */
export type Found = { readonly path: string; readonly stamp: string; readonly dataBytes: number } & (
  | Exclude<Entry, FileEntry>
  | (Omit<FileEntry, 'chunks'> & { readonly inode: bigint; readonly ctimeNs: bigint })
)
export type FoundFile = Extract<Found, { kind: 'file' }>

export const isFile = (found: Found | null): found is FoundFile => found?.kind === 'file'

type ScanOptions = {
  /** Null for the whole directory. */
  readonly scope?: Scope | null
  readonly tracker?: ChangeTracker | null
  readonly isExcluded?: Exclusion
}

/** The errors of a name that was removed or replaced meanwhile. */
const vanishedCodes = new Set(['ENOENT', 'ENOTDIR', 'ELOOP', 'EINVAL', 'ENXIO'])
const turnMs = 4
/** Kernels advance file times at least every 10 ms. */
const tickMs = 12

export class VolumeDirectory {
  readonly #root: string
  #turnEndsAt = 0
  /** Of the directory that the last full scan saw. */
  #identity: string | null = null

  constructor(root: string) {
    this.#root = root
  }

  exists(): boolean {
    return fs.lstatSync(this.#root, { throwIfNoEntry: false })?.isDirectory() === true
  }

  track(processes: Processes): ChangeTracker | null {
    return ChangeTracker.start(this.#root, processes)
  }

  /**
   * Leaves out sockets, FIFOs and devices, and stops far beyond the entry limit. Null if the directory itself is gone.
   */
  async scan({ scope = null, tracker = null, isExcluded = () => false }: ScanOptions = {}): Promise<Found[] | null> {
    const found: Found[] = []
    this.#turnEndsAt = performance.now() + turnMs
    /** Without `only`, visits every name and everything below it. Closes the directory. */
    const visit = async (directory: OpenDirectory, prefix: string, only?: readonly string[]): Promise<void> => {
      try {
        const names = (only ?? namesIn(directory, prefix)).filter((name) => !isExcluded(prefix + name))
        if (tracker !== null) await tracker.watch(directory.descriptor, prefix, names)
        for (const name of names) {
          if (found.length > 2 * limits.entries) return
          if (performance.now() > this.#turnEndsAt) await this.#yield()
          const entry = inspect(directory, name, prefix + name)
          if (entry !== null) found.push(entry)
          if (isFile(entry)) tracker?.foundFile(entry.path, entry)
          if (entry?.kind !== 'directory' || (only !== undefined && !scope?.trees.has(entry.path))) continue
          const child = openDirectory(`${directory.path}/${name}`, entry.path)
          if (child !== null) await visit(child, `${entry.path}/`)
        }
      } finally {
        fs.closeSync(directory.descriptor)
      }
    }
    const root = openDirectory(this.#root, '.')
    if (root === null) return null
    // Events name paths below the directory that was watched, so they say nothing about one that has replaced it.
    const { ino, birthtimeNs } = fs.fstatSync(root.descriptor, { bigint: true })
    const isReplaced = this.#identity !== null && this.#identity !== `${ino}:${birthtimeNs}`
    if (scope === null) {
      this.#identity = `${ino}:${birthtimeNs}`
      await tracker?.watch(root.descriptor, '', ['.'])
      await visit(root, '')
      return found
    }
    fs.closeSync(root.descriptor)
    if (isReplaced) return null
    for (const [parent, names] of namesByParent(scope)) {
      const directory = this.#openBelow(parent)
      if (directory !== null) await visit(directory, parent === '' ? '' : `${parent}/`, names)
    }
    return found
  }

  /** How many entries a full scan would find. It inspects none of them, and so takes a small part of the time. */
  async count(isExcluded: Exclusion): Promise<number> {
    let count = 0
    const pending = ['']
    for (let at = pending.pop(); at !== undefined && count <= 2 * limits.entries; at = pending.pop()) {
      if (performance.now() > this.#turnEndsAt) await this.#yield()
      const directory = this.#openBelow(at)
      if (directory === null) continue
      try {
        for (const entry of guarded(at, () => fs.readdirSync(directory.path, { withFileTypes: true })) ?? []) {
          const name = at === '' ? entry.name : `${at}/${entry.name}`
          if (!isStorable(entry) || isExcluded(name)) continue
          count += 1
          if (entry.isDirectory()) pending.push(name)
        }
      } finally {
        fs.closeSync(directory.descriptor)
      }
    }
    return count
  }

  /**
   * Yields up to `bytes` of a file in spans, each valid until the next. Ends early if the file shrinks or is replaced.
   */
  async *read(file: string, bytes: number): AsyncGenerator<Uint8Array> {
    const descriptor = bytes === 0 ? null : this.#openFile(file)
    if (descriptor === null) return
    try {
      if (!fs.fstatSync(descriptor).isFile()) return
      const buffer = Buffer.allocUnsafe(Math.min(spanBytes, bytes))
      for (let offset = 0; offset < bytes; offset += spanBytes) {
        const length = Math.min(spanBytes, bytes - offset)
        if (guarded(file, () => fs.readSync(descriptor, buffer, 0, length, offset)) !== length) return
        yield buffer.subarray(0, length)
        if (performance.now() > this.#turnEndsAt) await this.#yield()
      }
    } finally {
      fs.closeSync(descriptor)
    }
  }

  /**
   * Makes sure that the next write to each file changes its stamp. A write to a mapped page does so only if the page is
   * clean, so the files in `mapped` are synced.
   *
   * A second write within one tick of the file system's clock leaves the change time as it is. This waits briefly for
   * the tick of the files to end, and returns the current one: a file with that change time must be read again later.
   */
  async settle(files: readonly FoundFile[], mapped?: ReadonlySet<bigint>): Promise<bigint> {
    for (const file of files) if (mapped?.has(file.inode)) await flush(this.#openFile(file.path), file.path)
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
    const each = async (list: typeof entries, act: (at: string | Buffer, entry: Entry) => unknown): Promise<void> => {
      for (const [name, entry] of list) {
        if (pathProblem(name) !== null || !directories.has(parentOf(name)))
          throw new OperatingError('storage-failed', `the checkpoint has an invalid path ${quotedPath(name)}`)
        if (entry.kind === 'directory') directories.add(name)
        if (performance.now() > this.#turnEndsAt) await this.#yield()
        await act(systemName(path.join(this.#root, name)), entry)
      }
    }
    try {
      await this.remove()
      await mkdir(this.#root, { recursive: true, mode: 0o700 })
      await each(entries, (at, entry) => {
        if (entry.kind === 'file') return writeFile(at, entry, contentOf(entry))
        return entry.kind === 'directory' && fs.mkdirSync(at, 0o700)
      })
      await each(entries, (at, entry) => entry.kind === 'link' && fs.symlinkSync(systemName(entry.target), at))
      await each(entries.toReversed(), (at, entry) => entry.kind === 'directory' && fs.chmodSync(at, entry.mode))
    } catch (cause) {
      if (cause instanceof OperatingError) throw cause
      const message = `cannot write to ${this.#root} (${codeOf(cause)}); check the disk's free space and permissions`
      throw new OperatingError('storage-failed', message, { cause })
    }
  }

  /** Adds the files of a sandbox's home, except those of package launchers. Returns whether there were any. */
  async copyFrom(home: string, isExcluded: Exclusion): Promise<boolean> {
    if (!fs.lstatSync(home, { throwIfNoEntry: false })?.isDirectory()) return false
    let hasFiles = false
    const filter = (file: string): boolean => {
      const stats = fs.lstatSync(file, { throwIfNoEntry: false })
      const name = path.relative(home, file)
      if (name === '') return true
      const isCopied = stats !== undefined && isStorable(stats) && !isLauncherFile(name) && !isExcluded(name)
      hasFiles ||= isCopied
      return isCopied
    }
    await cp(home, this.#root, { recursive: true, verbatimSymlinks: true, preserveTimestamps: true, filter })
    return hasFiles
  }

  /** Writes everything to the disk. No server may be running. */
  async sync(isExcluded: Exclusion): Promise<void> {
    const limit = pLimit(4)
    const entries = ((await this.scan({ isExcluded })) ?? []).filter(({ kind }) => kind !== 'link')
    await Promise.all(entries.map((entry) => limit(() => flush(this.#openFile(entry.path), entry.path))))
    for (const directory of [this.#root, path.dirname(this.#root), path.resolve(this.#root, '../..')])
      await flush(openDirectory(directory, '.')?.descriptor ?? null, '.')
  }

  /** No server may be running. */
  async remove(): Promise<void> {
    if (this.exists()) await makeWritable(Buffer.from(this.#root))
    await rm(this.#root, { recursive: true, force: true })
  }

  #openFile(file: string): number | null {
    const directory = this.#openBelow(parentOf(file))
    if (directory === null) return null
    try {
      return guarded(file, () => fs.openSync(systemName(`${directory.path}/${lastNameOf(file)}`), noFollowReadFlags))
    } finally {
      fs.closeSync(directory.descriptor)
    }
  }

  #openBelow(relative: string): OpenDirectory | null {
    let directory = openDirectory(this.#root, '.')
    for (const name of relative === '' ? [] : relative.split('/')) {
      if (directory === null) break
      const { descriptor, path: parent } = directory
      try {
        directory = openDirectory(`${parent}/${name}`, relative)
      } finally {
        fs.closeSync(descriptor)
      }
    }
    return directory
  }

  async #yield(): Promise<void> {
    await nextTurn()
    this.#turnEndsAt = performance.now() + turnMs
  }
}

const isStorable = (entry: fs.Stats | fs.Dirent): boolean =>
  entry.isFile() || entry.isDirectory() || entry.isSymbolicLink()

function openDirectory(at: string, shown: string): OpenDirectory | null {
  return guarded(shown, () => openDirectoryNoFollow(systemName(at)))
}

const lastNameOf = (file: string): string => file.slice(file.lastIndexOf('/') + 1)

/** Leaves out what lies within a tree of the scope, so that nothing is visited twice. */
function namesByParent({ paths, trees }: Scope): Map<string, string[]> {
  const groups = new Map<string, string[]>()
  for (const file of new Set([...paths, ...trees])) {
    if (isBelowAny(file, trees)) continue
    const names = groups.get(parentOf(file)) ?? []
    names.push(lastNameOf(file))
    groups.set(parentOf(file), names)
  }
  return groups
}

function namesIn(directory: OpenDirectory, shown: string): string[] {
  const names = guarded(shown, () => fs.readdirSync(directory.path)) ?? []
  // Node puts this character in place of bytes that are not UTF-8.
  if (!names.some((name) => name.includes('\uFFFD'))) return names
  return (guarded(shown, () => fs.readdirSync(directory.path, { encoding: 'buffer' })) ?? []).map(nameOf)
}

function inspect(directory: OpenDirectory, name: string, relative: string): Found | null {
  const at = systemName(`${directory.path}/${name}`)
  const stats = guarded(relative, () => fs.lstatSync(at, { bigint: true, throwIfNoEntry: false }))
  if (!stats || isMountPoint(Number(stats.mode))) return null
  const problem = pathProblem(relative)
  if (problem !== null) throw new OperatingError('storage-failed', `the path ${quotedPath(relative)} ${problem}`)
  if (stats.isFile()) return fileOf(relative, stats)
  if (stats.isDirectory())
    return { path: relative, kind: 'directory', mode: modeOf(stats), stamp: `d${modeOf(stats)}`, dataBytes: 0 }
  const target = stats.isSymbolicLink() ? guarded(relative, () => nameOf(fs.readlinkSync(at, 'buffer'))) : null
  return target === null ? null : { path: relative, kind: 'link', target, stamp: `l${target}`, dataBytes: 0 }
}

/** Unlike the modification time, the change time cannot be set by a program. */
function fileOf(relative: string, stats: BigIntStats): Found {
  const { ino: inode, size, blocks, ctimeNs, mtimeNs } = stats
  const mode = modeOf(stats)
  const mtimeMs = Math.round(Number(mtimeNs / 1000n) / 1000)
  const stamp = `${inode}:${size}:${ctimeNs}:${mtimeNs}:${mode}`
  const bytes = Number(size)
  const dataBytes = Math.min(Number(size), Number(blocks) * 512)
  return { path: relative, kind: 'file', mode, mtimeMs, bytes, dataBytes, inode, ctimeNs, stamp }
}

/** Syncs and closes the descriptor. */
async function flush(descriptor: number | null, shown: string): Promise<void> {
  if (descriptor === null) return
  try {
    await promisify(fs.fsync)(descriptor)
  } catch (cause) {
    // EINVAL: something that cannot be synced has replaced the file.
    if (codeOf(cause) !== 'EINVAL')
      throw new OperatingError('storage-failed', `cannot sync ${quotedPath(shown)} (${codeOf(cause)})`, { cause })
  } finally {
    fs.closeSync(descriptor)
  }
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

const zeros = Buffer.alloc(chunkBytes)

/** A chunk of zeros becomes a hole. */
async function writeFile(at: string | Buffer, { mode, mtimeMs, bytes }: FileEntry, content: Parts): Promise<void> {
  const descriptor = fs.openSync(at, 'wx', 0o600)
  try {
    let offset = 0
    for await (const part of content) {
      for (let written = zeros.equals(part) ? part.length : 0; written < part.length;)
        written += fs.writeSync(descriptor, part, written, part.length - written, offset + written)
      offset += part.length
    }
    if (bytes >= chunkBytes) fs.ftruncateSync(descriptor, bytes)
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
