/**
 * Tells from /proc which files a server is rewriting: it has them open for writing only, and not for appending.
 * Databases open their files for reading too, and recover from any instant by themselves.
 *
 * A log can be open in the same way for the life of a process. So a file may be counted as a log, which lasts until it
 * is closed. A file that is opened again looks the same in /proc, so inotify reports each opening and closing.
 */
import fs from 'node:fs'
import { descriptorTarget, namesIn, processTree, readProc } from '../../../std/os/process-tree.ts'
import { Inotify, masks, type InotifyEvent, type InotifyListener } from './inotify.ts'

export type OpenFiles = Omit<ServerFiles, keyof InotifyListener>

/** Files are named by their inodes. Other file systems may share a number. */
export type Inodes = ReadonlySet<bigint>

export class ServerFiles implements InotifyListener {
  readonly #root: number
  /** The link in /proc of each file that was open at the last look. */
  #open = new Map<bigint, string>()
  /** For each log, its inotify watch if it has one, and how many others have opened it since and not closed it. */
  readonly #logs = new Map<bigint, { readonly watch?: number | undefined; others: number }>()
  /** The server itself, and the launchers around it. */
  #ownProcesses: number[] = []
  #inotify: Inotify | null = null
  #isReleased = false

  constructor(root: number) {
    this.#root = root
  }

  /** The files that are being rewritten, without the logs. */
  async rewritten(): Promise<Inodes> {
    if (this.#logs.size > 0) await this.#inotify?.drain()
    this.#open = new Map(processTree(this.#root).flatMap(rewrittenBy))
    for (const inode of this.#logs.keys()) if (!this.#open.has(inode)) this.#forget(inode)
    return new Set(this.#open.keys()).difference(this.#logs)
  }

  /** Which of these files of the last look are closed now. It costs one system call for each. */
  closedAmong(inodes: Inodes): Inodes {
    return new Set(inodes.values().filter((inode) => inodeAt(this.#open.get(inode)) !== inode))
  }

  /** Takes files of the last look. */
  async countAsLogs(inodes: Inodes): Promise<void> {
    const added = [...this.#open].filter(([inode]) => inodes.has(inode) && !this.#logs.has(inode))
    if (added.length === 0 || this.#isReleased) return
    for (const [inode] of added) this.#logs.set(inode, { others: 0 })
    this.#inotify ??= Inotify.join(this)
    const links = added.map(([, link]) => link)
    const watches = await this.#inotify?.watchOpenings(this, links)
    for (const [at, [inode]] of added.entries()) this.#logs.set(inode, { watch: watches?.[at], others: 0 })
    // A file that was closed before it had a watch has raised no event.
    for (const inode of this.closedAmong(new Set(added.map(([each]) => each)))) this.#forget(inode)
  }

  /**
   * Notes the processes whose end is the end of the server. They write to the node: their output is that of the first
   * process, or its error output, as behind the adapter of `listen`.
   */
  noteOwnProcesses(): void {
    const pipes = new Set([descriptorTarget(this.#root, 1), descriptorTarget(this.#root, 2)]).difference(
      new Set([null]),
    )
    this.#ownProcesses = processTree(this.#root).filter((pid) => pipes.has(descriptorTarget(pid, 1)))
  }

  /**
   * A process that dies closes its files unfinished, and the node learns of that only later. So a look counts only if
   * this is false afterwards.
   */
  hasLostProcess(): boolean {
    return this.#ownProcesses.some((pid) => descriptorTarget(pid, 1) === null)
  }

  release(): void {
    this.#isReleased = true
    for (const inode of this.#logs.keys()) this.#forget(inode)
    this.#inotify?.leave(this)
    this.#inotify = null
  }

  onEvent({ watch, mask }: InotifyEvent): void {
    for (const [inode, log] of this.#logs) {
      if (log.watch === watch && mask & masks.opened) log.others += 1
      if (log.watch === watch && mask & (masks.closedWriter | masks.closedReader)) log.others -= 1
      if (mask & masks.overflow || log.others < 0) this.#forget(inode)
    }
  }

  /** Without inotify, a log ends when a look finds it closed. */
  onClosed(): void {
    this.#inotify = null
    for (const inode of this.#logs.keys()) this.#logs.set(inode, { others: 0 })
  }

  #forget(inode: bigint): void {
    const watch = this.#logs.get(inode)?.watch
    this.#logs.delete(inode)
    if (watch !== undefined) this.#inotify?.unwatch(this, [watch])
  }
}

function rewrittenBy(pid: number): [inode: bigint, link: string][] {
  const { O_APPEND, S_IRUSR, S_IWUSR } = fs.constants
  return namesIn(`${pid}/fd`).flatMap((descriptor) => {
    const link = `/proc/${pid}/fd/${descriptor}`
    // The permissions of the link are those of the descriptor, and cheaper to read than its flags.
    const mode = whileOpen(() => fs.lstatSync(link).mode) ?? 0
    const inode = (mode & (S_IRUSR | S_IWUSR)) === S_IWUSR ? inodeAt(link) : null
    if (inode === null) return []
    const flags = /^flags:\s+(\d+)/m.exec(readProc(`${pid}/fdinfo/${descriptor}`))?.[1] ?? '0'
    return Number.parseInt(flags, 8) & O_APPEND ? [] : [[inode, link]]
  })
}

/** Null for anything but a regular file. */
function inodeAt(link: string | undefined): bigint | null {
  const stats = link === undefined ? null : whileOpen(() => fs.statSync(link, { bigint: true }))
  return stats?.isFile() ? stats.ino : null
}

/** Null if the descriptor has been closed, or its process has ended or hides its descriptors. */
function whileOpen<Result>(read: () => Result): Result | null {
  try {
    return read()
  } catch {
    return null
  }
}
