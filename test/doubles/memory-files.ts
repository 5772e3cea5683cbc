/**
 * A file system in memory, as strict as POSIX allows: a file's content outlives a power cut only if the file was
 * synced, and a name only if its directory was. It has no symbolic links outside volumes, and no permissions. Paths are
 * absolute.
 */
import path from 'node:path'
import type { Files } from '../../src/std/os/files.ts'

const failure = (code, at) => Object.assign(new Error(`${code}: ${at}`), { code, syscall: 'memory', path: at })
const empty = Buffer.alloc(0)

export class MemoryFileSystem {
  /** While set, every write to a file fails with ENOSPC. */
  isFull = false
  /** Gets the path of each file that the node has just written to. */
  onWritten: ((file: string) => void) | null = null
  boots = 0
  #now
  #changes = 0
  #root

  constructor(now = () => 0) {
    this.#now = now
    this.wipe()
  }

  wipe() {
    this.boots += 1
    this.#root = this.#inode('directory', 0o755, new Map())
  }

  /** `survives` is asked about each file and directory with unsynced changes. */
  powerCut(survives = () => false) {
    this.boots += 1
    this.#settle(this.#root, survives)
  }

  /** Does what the kernel does in time. */
  syncAll() {
    this.#settle(this.#root, () => true)
  }

  /** Contents are replaced and never changed, so a sync only keeps a reference. */
  sync(inode) {
    inode.durable = inode.content
  }

  find(at) {
    let inode = this.#root
    for (const name of at.split('/'))
      if (name !== '') inode = inode?.kind === 'directory' ? inode.content.get(name) : undefined
    return inode
  }

  get(at, kind) {
    const inode = this.find(at)
    if (inode === undefined) throw failure('ENOENT', at)
    if (kind !== undefined && inode.kind !== kind) throw failure(kind === 'file' ? 'EISDIR' : 'ENOTDIR', at)
    return inode
  }

  names(at) {
    return [...this.get(at, 'directory').content.keys()]
  }

  /** Every path below a directory with its inode, parents first. */
  *walk(at, prefix = '') {
    for (const [name, inode] of this.get(at, 'directory').content) {
      yield [prefix + name, inode]
      if (inode.kind === 'directory') yield* this.walk(`${at}/${name}`, `${prefix}${name}/`)
    }
  }

  mkdir(at, mode = 0o755) {
    const found = this.find(at)
    if (found !== undefined && found.kind !== 'directory') throw failure('EEXIST', at)
    if (found !== undefined) return found
    this.mkdir(path.dirname(at), mode)
    return this.#name(at, this.#inode('directory', mode, new Map()))
  }

  open(at, flags, mode = 0o644) {
    if (flags === 'wx' && this.find(at) !== undefined) throw failure('EEXIST', at)
    if (!['w', 'wx', 'a'].includes(flags)) return this.get(at)
    if (this.find(at) === undefined) return this.#name(at, this.#inode('file', mode, empty))
    return flags === 'w' ? this.#change(this.get(at, 'file'), empty) : this.get(at, 'file')
  }

  write(inode, data, offset = 0) {
    if (this.isFull && data.length > 0) throw failure('ENOSPC', `inode ${inode.ino}`)
    const [bytes, before] = [Buffer.from(data), inode.content]
    return this.#change(
      inode,
      Buffer.concat([before.subarray(0, offset), bytes, before.subarray(offset + bytes.length)]),
    )
  }

  /** Writes a whole file, and makes its directory. */
  put(at, data, mode) {
    this.mkdir(path.dirname(at))
    return this.write(this.open(at, 'w', mode), data)
  }

  truncate(inode, size) {
    this.#change(inode, Buffer.concat([inode.content], size))
  }

  symlink(target, at) {
    return this.#name(at, this.#inode('link', 0o777, Buffer.from(target)))
  }

  link(from, to) {
    if (this.find(to) !== undefined) throw failure('EEXIST', to)
    this.#name(to, this.get(from))
  }

  rename(from, to) {
    this.#name(to, this.get(from))
    this.remove(from)
  }

  remove(at) {
    if (this.find(at) !== undefined) this.#name(at, null)
  }

  #inode(kind, mode, content) {
    const inode = { kind, mode, ino: (this.#changes += 1), durable: content, bornMs: this.#now() }
    return this.#change(inode, content)
  }

  /** `version` stands for the change time. */
  #change(inode, content) {
    return Object.assign(inode, { content, mtimeMs: Math.floor(this.#now()), version: (this.#changes += 1) })
  }

  #name(at, inode) {
    const parent = this.get(path.dirname(at), 'directory')
    const entries = parent.content === parent.durable ? new Map(parent.content) : parent.content
    if (inode === null) entries.delete(path.basename(at))
    else entries.set(path.basename(at), inode)
    this.#change(parent, entries)
    return inode
  }

  #settle(inode, survives) {
    if (inode.content !== inode.durable && !survives()) this.#change(inode, inode.durable)
    this.sync(inode)
    if (inode.kind === 'directory') for (const child of inode.content.values()) this.#settle(child, survives)
  }
}

/** How one run of a node reaches the disk. Both functions throw or hang once that run has ended. */
export type Access = {
  readonly now: <Result>(act: () => Result) => Result
  readonly later: <Result>(act: () => Result) => Promise<Result>
  readonly syncDelay?: () => Promise<unknown> | undefined
}

export function memoryFiles(system: MemoryFileSystem, { now, later, syncDelay }: Access): Files {
  const readFile = (file) => Buffer.from(system.get(file, 'file').content)
  const writeFile = (file, text, options) => {
    system.write(system.open(file, 'w', options?.mode), text)
    system.onWritten?.(file)
  }
  const mkdir = (folder, { mode }) => void system.mkdir(folder, mode)
  const readdir = (folder) => system.names(folder)
  const rm = (at, { force, recursive } = {}) => {
    if (!force) system.get(at)
    if (!recursive && system.find(at)?.kind === 'directory') throw failure('ERR_FS_EISDIR', at)
    system.remove(at)
  }
  const open = (file, flags, mode) => {
    const inode = system.open(file, flags, mode)
    let position = 0
    const sync = () => syncDelay?.()?.then(() => later(() => system.sync(inode))) ?? system.sync(inode)
    return through(later, {
      read(buffer, offset, length, at) {
        const bytesRead = inode.content.subarray(at ?? position).copy(buffer, offset, 0, length)
        if (at === undefined) position += bytesRead
        return { bytesRead }
      },
      writeFile(data) {
        system.write(inode, data, flags === 'a' ? inode.content.length : position)
        system.onWritten?.(file)
        position += Buffer.byteLength(data)
      },
      stat: () => ({
        size: BigInt(inode.content.length ?? 0),
        mtimeNs: BigInt(inode.version),
        isFile: () => inode.kind === 'file',
      }),
      truncate: (size) => system.truncate(inode, size),
      sync,
      datasync: sync,
      close() {},
    })
  }
  return {
    bootId: () => `boot-${system.boots}`,
    ...through(later, {
      open,
      readFile,
      writeFile,
      mkdir,
      readdir,
      rm,
      truncate: (file, size) => system.truncate(system.get(file, 'file'), size),
      stat(file) {
        const { content, mode, ino, mtimeMs, version } = system.get(file)
        return { size: content.length ?? 0, mode, ino, mtimeMs, ctimeMs: version }
      },
      lstat(at) {
        const { kind, version } = system.get(at)
        return { ctimeMs: version, isDirectory: () => kind === 'directory' }
      },
      rename: (from, to) => system.rename(from, to),
      link: (from, to) => system.link(from, to),
      withinNoFollow: (directory, act) => (system.get(directory, 'directory'), act(directory)),
      removeNoFollow: (at) => system.remove(at),
      emptyNoFollow: (directory) => readdir(directory).forEach((name) => system.remove(`${directory}/${name}`)),
    }),
    ...through(now, {
      existsSync: (at) => system.find(at) !== undefined,
      readFileSync: readFile,
      writeFileSync: writeFile,
      readdirSync: readdir,
      mkdirSync: mkdir,
      rmSync: rm,
      overwriteSync(file, text, isSynced) {
        const inode = system.write(system.open(file, 'a', 0o600), text)
        if (isSynced) system.sync(inode)
      },
    }),
  }
}

/** Makes each function run by way of `access`. */
export function through(access, functions) {
  const wrap =
    (act) =>
    (...args) =>
      access(() => act(...args))
  return Object.fromEntries(Object.entries(functions).map(([name, act]) => [name, wrap(act)]))
}
