/**
 * Narrows the scan of a large volume to the paths that may have changed, and tells when an idle volume needs a scan
 * again.
 *
 * Every file and directory is watched before it is inspected, so a later change raises an event, whichever name or
 * process it comes through. A write through a memory map raises none until the file is closed, so the files that the
 * server holds are always suspects. Whenever the answer may be incomplete, there is none, and the caller scans
 * everything.
 *
 * One timer serves all idle volumes. It collects the events, and reads the change times of the files that their servers
 * hold.
 */
import fs from 'node:fs'
import { readProc } from '../../../std/os/process-tree.ts'
import type { Exclusion } from './core/exclusions.ts'
import { systemName } from './core/names.ts'
import { Inotify, masks, type InotifyEvent, type InotifyListener } from './inotify.ts'
import type { Processes } from './server-processes.ts'

/** `trees` are inspected with everything below them. */
export type Scope = { readonly paths: ReadonlySet<string>; readonly trees: ReadonlySet<string> }

type Inspected = { readonly inode: bigint; readonly ctimeNs: bigint }
type Watched = { readonly paths: Set<string>; file: Inspected | null }
type Idle = { readonly held: readonly Watched[]; readonly isExcluded: Exclusion; readonly wake: () => void }

/** File systems that only this kernel changes: ext4, XFS, Btrfs, ZFS, F2FS, tmpfs and overlayfs. */
const localFileSystems = new Set([0xef53, 0x58465342, 0x9123683e, 0x2fc12fc1, 0xf2f52010, 0x01021994, 0x794c7630])
/** More changed trees than this are found faster by a full scan. */
const treesMax = 256
/** More events than this count as an overflow. */
const eventsMax = 16_384
/** How long a change in an idle volume may go unnoticed. */
export const idlePollMs = 2000

const emptyScope = (): Record<keyof Scope, Set<string>> => ({ paths: new Set(), trees: new Set() })

export class ChangeTracker implements InotifyListener {
  /** They share half of the user's watches. The other half is left to other programs. */
  static readonly #running = new Set<ChangeTracker>()
  static readonly #idle = new Map<ChangeTracker, Idle>()
  static #poll: NodeJS.Timeout | null = null
  readonly #root: string
  readonly #processes: Processes
  readonly #watches = new Map<number, Watched>()
  readonly #byPath = new Map<string, Watched>()
  readonly #byInode = new Map<bigint, Watched>()
  readonly #watchesMax = Number(readProc('sys/fs/inotify/max_user_watches')) / 2
  /** Null once the tracker has stopped. */
  #inotify: Inotify | null = null
  /** The watches that are being placed. */
  #placing = 0
  /** Null if some were lost. */
  #events: InotifyEvent[] | null = []
  #unread = emptyScope()

  private constructor(root: string, processes: Processes) {
    this.#root = root
    this.#processes = processes
  }

  /** Null where changes cannot be tracked. The first scan must be a full one, which places the watches. */
  static start(root: string, processes: Processes): ChangeTracker | null {
    try {
      if (!localFileSystems.has(fs.statfsSync(root).type >>> 0)) return null
      const tracker = new ChangeTracker(root, processes)
      tracker.#inotify = Inotify.join(tracker)
      if (tracker.#inotify === null) return null
      ChangeTracker.#running.add(tracker)
      return tracker
    } catch {
      return null
    }
  }

  get hasStopped(): boolean {
    return this.#inotify === null
  }

  /** Call it before the names are inspected. The root is the name `.` with an empty prefix. */
  async watch(descriptor: number, prefix: string, names: readonly string[]): Promise<void> {
    if (this.#inotify === null || names.length === 0) return
    const added = names.filter((name) => !this.#byPath.has(name === '.' ? '' : `${prefix}${name}`)).length
    const held = [...ChangeTracker.#running].reduce((sum, each) => sum + each.#watches.size + each.#placing, 0)
    if (!(held + added <= this.#watchesMax)) return this.stop()
    this.#placing += added
    const numbers = await this.#inotify.watch(this, descriptor, names).finally(() => (this.#placing -= added))
    if (numbers === null) return this.stop()
    for (const [at, number] of numbers.entries()) {
      const path = names[at] === '.' ? '' : `${prefix}${names[at]}`
      this.#forget(path)
      if (number < 0) continue
      const watched = this.#watches.get(number) ?? { paths: new Set(), file: null }
      watched.paths.add(path)
      this.#watches.set(number, watched)
      this.#byPath.set(path, watched)
    }
  }

  foundFile(path: string, { inode, ctimeNs }: Inspected): void {
    const watched = this.#byPath.get(path)
    if (watched === undefined) return
    watched.file = { inode, ctimeNs }
    this.#byInode.set(inode, watched)
  }

  /** The paths that may have changed since the last call ("suspects"). Null if any path may have. */
  async suspects(): Promise<Scope | null> {
    if (this.#inotify === null) return null
    // In this order, a file that is no longer held has already raised its event.
    const held = this.#processes.heldInodes()
    await this.#inotify.drain()
    const scope = this.#unread
    const events = this.#events
    this.#unread = emptyScope()
    this.#events = []
    for (const inode of held ?? []) for (const path of this.#byInode.get(inode)?.paths ?? []) scope.paths.add(path)
    for (const event of events ?? []) {
      const suspects = event.mask & masks.entries ? scope.trees : scope.paths
      for (const subject of this.#subjectsOf(event)) if (subject !== '') suspects.add(subject)
      if (event.mask & masks.removed) this.#drop(event.watch)
    }
    return held !== null && events !== null && !this.hasStopped && scope.trees.size <= treesMax ? scope : null
  }

  /** Makes the next call of `suspects` repeat these. */
  putBack({ paths, trees }: Scope): void {
    this.#unread = { paths: new Set(paths), trees: new Set(trees) }
  }

  /**
   * Call it after a scan. Calls `wake` once, when the directory may have changed since. Returns false if it could miss
   * that.
   */
  watchIdle(isExcluded: Exclusion, wake: () => void): boolean {
    const isQuiet =
      this.#unread.paths.size + this.#unread.trees.size === 0 &&
      this.#events?.every((event) => !this.#concerns(event, isExcluded)) === true
    const inodes = isQuiet && !this.hasStopped ? this.#processes.heldInodes() : null
    if (inodes === null) return false
    const held = [...inodes].flatMap((inode) => this.#byInode.get(inode) ?? [])
    ChangeTracker.#idle.set(this, { held, isExcluded, wake })
    ChangeTracker.#poll ??= setInterval(() => ChangeTracker.#pollIdle(), idlePollMs).unref()
    return true
  }

  /** Ends `watchIdle`, if it is in effect. */
  wake(): void {
    const idle = ChangeTracker.#idle.get(this)
    ChangeTracker.#idle.delete(this)
    if (ChangeTracker.#idle.size === 0 && ChangeTracker.#poll !== null) {
      clearInterval(ChangeTracker.#poll)
      ChangeTracker.#poll = null
    }
    idle?.wake()
  }

  /** Removes the watches, so that the next scan must be a full one. No scan may be running. */
  clear(): void {
    if (this.#watches.size > 0) this.#inotify?.unwatch(this, this.#watches.keys())
    for (const map of [this.#watches, this.#byPath, this.#byInode]) map.clear()
    this.#events = []
  }

  stop(): void {
    this.clear()
    const inotify = this.#inotify
    this.#inotify = null
    inotify?.leave(this)
    ChangeTracker.#running.delete(this)
    this.wake()
  }

  onEvent(event: InotifyEvent): void {
    // Another listener has asked for these.
    if (event.mask === masks.closedReader) return
    const idle = ChangeTracker.#idle.get(this)
    const isLost = (event.mask & (masks.overflow | masks.unmounted)) !== 0 || this.#events?.length === eventsMax
    if (isLost) this.#events = null
    // A file that was opened is a suspect for as long as it is held.
    else if (event.mask !== masks.opened) this.#events?.push(event)
    if (idle !== undefined && (isLost || this.#concerns(event, idle.isExcluded))) this.wake()
  }

  onClosed(): void {
    this.stop()
  }

  static #pollIdle(): void {
    const [first] = ChangeTracker.#idle.keys()
    if (first !== undefined) void first.#inotify?.drain()
    for (const [tracker, { held }] of ChangeTracker.#idle)
      if (held.some((watched) => tracker.#hasChanged(watched))) tracker.wake()
  }

  #hasChanged({ paths: [path], file }: Watched): boolean {
    if (path === undefined) return false
    try {
      return fs.lstatSync(systemName(`${this.#root}/${path}`), { bigint: true }).ctimeNs !== file?.ctimeNs
    } catch {
      return true
    }
  }

  #subjectsOf({ watch, name }: InotifyEvent): string[] {
    const paths = this.#watches.get(watch)?.paths ?? []
    return Array.from(paths, (path) => (path === '' || name === '' ? path + name : `${path}/${name}`))
  }

  #concerns(event: InotifyEvent, isExcluded: Exclusion): boolean {
    return this.#subjectsOf(event).some((subject) => subject === '' || !isExcluded(subject))
  }

  #forget(path: string): void {
    this.#byPath.get(path)?.paths.delete(path)
    this.#byPath.delete(path)
  }

  #drop(number: number): void {
    const watched = this.#watches.get(number)
    if (watched === undefined) return
    for (const path of watched.paths) this.#forget(path)
    const inode = watched.file?.inode
    if (inode !== undefined && this.#byInode.get(inode) === watched) this.#byInode.delete(inode)
    this.#watches.delete(number)
  }
}
