/** Finds a program's file locks and listening TCP ports in Linux's /proc. Other systems show none. */
import { readlinkSync, statSync } from 'node:fs'
import { readKernelFile } from './kernel-files.ts'
import { namesIn, processTree, readProc } from './process-tree.ts'

export type LockOrPort = {
  /**
   * `database` is the fixed lock of an embedded database, such as DuckDB, LevelDB or RocksDB. `reader` is its shared
   * lock, which keeps only writers out. `transaction` is a lock of SQLite that keeps writers out. Other shared
   * locks, and other locks on a part of a file, are left out.
   */
  readonly kind: 'lock' | 'database' | 'reader' | 'transaction' | 'port'
  /** The file's path, or the port's number. */
  readonly name: string
  /** A second copy of the program would very likely want the same one. */
  readonly isFixed: boolean
}

export type LocksAndPorts = { read(options?: { readonly withPorts: boolean }): LockOrPort[] }

export function describeHeld({ kind, name }: LockOrPort): string {
  return kind === 'port' ? `port ${name}` : `a lock on ${name}`
}

/** Covers the descendants too. One that appears later is a tool that the program runs, so nothing of it is fixed. */
export function watchLocksAndPorts(root: number): LocksAndPorts {
  const own = new Set(processTree(root))
  let last = { sockets: '', ports: [] as LockOrPort[] }
  return {
    read({ withPorts } = { withPorts: true }) {
      const found = processTree(root).map((pid) => heldBy(pid, own.has(pid)))
      const locks = found.flatMap((each) => each.locks)
      if (!withPorts) return locks
      const sockets = found.flatMap((each) => each.sockets)
      if (sockets.join() !== last.sockets) last = { sockets: sockets.join(), ports: portsOf(sockets) }
      return [...locks, ...last.ports]
    },
  }
}

/** Reading /proc/locks instead would block for longer. */
function heldBy(pid: number, isOwn: boolean): { locks: LockOrPort[]; sockets: string[] } {
  const locks: LockOrPort[] = []
  const sockets: string[] = []
  const descriptors = namesIn(`${pid}/fd`).filter((each) => Number(each) > 2)
  const files = descriptors.map((descriptor) => ({ descriptor, name: linkOf(`${pid}/fd/${descriptor}`) }))
  for (const { descriptor, name } of files) {
    if (name.startsWith('socket:[')) sockets.push(name.slice('socket:['.length, -1))
    if (!name.startsWith('/')) continue
    const info = readKernelFile(`/proc/${pid}/fdinfo/${descriptor}`)
    const [, type, mode, range] = exclusiveLock.exec(info) ?? sharedLock.exec(info) ?? []
    if (range === undefined) continue
    const isFixed = isOwn && !looksGenerated(name, pid, settingsOf(pid))
    if (range !== '0 EOF') {
      const hasSharedMemory = files.some((each) => each.name === `${name}-shm`)
      // With a shared-memory file, SQLite's writer locks a part of that, and its readers do not keep writers out.
      const isSqlite = name.endsWith('-shm') ? mode === 'WRITE' : sqliteRange.test(range) && !hasSharedMemory
      if (isFixed && isSqlite) locks.push({ kind: 'transaction', name, isFixed })
      continue
    }
    // A program that only wants its jobs to take turns mostly uses flock, or locks an empty file.
    const isDatabase =
      isFixed && type === 'POSIX' && (name.endsWith('/LOCK') || sizeOf(`${pid}/fd/${descriptor}`) >= pageBytes)
    if (mode === 'WRITE') locks.push({ kind: isDatabase ? 'database' : 'lock', name, isFixed })
    else if (isDatabase) locks.push({ kind: 'reader', name, isFixed })
  }
  // A sandbox's ports are its own.
  const mayListen = isOwn && sockets.length > 0 && linkOf(`${pid}/ns/net`) === linkOf('self/ns/net')
  return { locks, sockets: mayListen ? sockets : [] }
}

/** SQLite locks bytes just above 1 GiB, whatever the file's size. */
const sqliteRange = /^107374182[4-6] /
const exclusiveLock = /^lock:\s+\d+: (\w+) .* (WRITE) .* (\d+ \w+)$/m
const sharedLock = /^lock:\s+\d+: (\w+) .* (READ) .* (\d+ \w+)$/m

/**
 * Whether a process has probably made the path up for itself. Such a path has a part that the process was not told:
 * a file or folder name with the pid or many digits, or an entry of a folder for temporary files.
 */
export function looksGenerated(path: string, pid: number, settings: string): boolean {
  const parts = path.split('/')
  const unique = new RegExp(String.raw`(?:\d\D*){5}|(?<!\d)${pid}(?!\d)|^\.?te?mp.`, 'i')
  const isSuspect = (part: string, index: number): boolean =>
    /^(?:te?mp|shm)$/.test(parts[index - 1] ?? '') || (index >= parts.length - 2 && unique.test(part))
  return path.endsWith(' (deleted)') || parts.some((part, index) => isSuspect(part, index) && !settings.includes(part))
}

function settingsOf(pid: number): string {
  return [readProc(`${pid}/cmdline`), readProc(`${pid}/environ`), linkOf(`${pid}/cwd`)].join('\0')
}

/** A port is not fixed if it lies in the range from which the kernel picks one for a program that asks for any. */
function portsOf(sockets: readonly string[]): LockOrPort[] {
  if (sockets.length === 0) return []
  const [low = 0, high = 0] = (readProc('sys/net/ipv4/ip_local_port_range').match(/\d+/g) ?? []).map(Number)
  // A server may listen on one port with IPv4 and IPv6.
  const ports = new Set(sockets.flatMap((inode) => listeners().get(inode) ?? []))
  return [...ports].map((port) => ({
    kind: 'port',
    name: String(port),
    isFixed: port < low || port > high,
  }))
}

let portsByInode: Map<string, number> | null = null

/** The kernel takes about 10 ms for these tables, so all processes that are scanned in one go share them. */
function listeners(): ReadonlyMap<string, number> {
  if (portsByInode !== null) return portsByInode
  const rows = ['tcp', 'tcp6'].flatMap((table) => [
    ...readKernelFile(`/proc/self/net/${table}`, hasConnection).matchAll(listening),
  ])
  queueMicrotask(() => (portsByInode = null))
  portsByInode = new Map(rows.map(([, port = '', inode = '']) => [inode, Number.parseInt(port, 16)]))
  return portsByInode
}

const listening = /:(\w{4}) \w+:0000 0A(?: +\S+){5} +(\d+)/g

/** The table begins with the listening sockets, and may go on with many thousands of connections. */
const hasConnection = (text: string): boolean => /:\w{4} 0[1-9B] /.test(text)

function linkOf(file: string): string {
  try {
    return readlinkSync(`/proc/${file}`)
  } catch {
    return ''
  }
}

const pageBytes = 4096

function sizeOf(file: string): number {
  try {
    return statSync(`/proc/${file}`).size
  } catch {
    return 0
  }
}
