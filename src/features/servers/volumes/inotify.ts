/**
 * Linux's inotify, with every event that can mean a change. All volumes share one instance, and each gets the events of
 * its watches.
 *
 * `fs.watch` is not enough. It hides an overflow of the kernel's queue, and it does not report that a file was opened
 * or closed, which are the only traces that a write through a memory map leaves. Node cannot make the system calls
 * itself, so a small Perl process makes them. It holds no logic, and ends with its input or its last listener. Any
 * failure closes the instance.
 */
import type { ChildProcess } from 'node:child_process'
import { createInterface } from 'node:readline'
import { spawnIsolated } from '../../../process/child/spawn-isolated.ts'
import { nameOf, systemName } from './core/names.ts'

export type InotifyEvent = { readonly watch: number; readonly mask: number; readonly name: string }

export type InotifyListener = {
  onEvent(event: InotifyEvent): void
  /** No more events will come. */
  onClosed(): void
}

export const masks = {
  closedWriter: 0x8,
  closedReader: 0x10,
  opened: 0x20,
  entries: 0x3c0,
  unmounted: 0x2000,
  overflow: 0x4000,
  removed: 0x8000,
} as const
const isDirectory = 0x40000000
/** Adds to the events of a watch that the file already has. */
const added = 0x20000000
/**
 * Modified, attributes changed, closed after writing, opened, and the changes of a directory's entries. Links are not
 * followed.
 */
const watchMask = 0x2 | 0x4 | masks.closedWriter | masks.opened | masks.entries | 0x2000000 | added
const openingsMask = masks.opened | masks.closedWriter | masks.closedReader | added
const nonBlocking = 0o4000
const replyWaitMs = 10_000

/** The numbers of inotify_init1, inotify_add_watch and inotify_rm_watch. */
const systemCalls: Partial<Record<string, readonly number[]>> = { x64: [294, 254, 255], arm64: [26, 27, 28] }

/**
 * A mask with paths in hex gets their watch numbers. `read` removes the watches that follow it, and gets the queued
 * events in hex.
 */
const script = `
  my ($init, $add, $remove, $flags) = map { 0 + $_ } @ARGV;
  my $fd = syscall($init, $flags);
  open(my $events, '<&=', $fd) or exit 1;
  $| = 1;
  while (my $line = <STDIN>) {
    my ($verb, @words) = split(' ', $line);
    if ($verb ne 'read') {
      print join(' ', map { my $path = pack('H*', $_); my $watch = syscall($add, $fd, $path, 0 + $verb); $watch < 0 ? -(0 + $!) : $watch } @words);
    } else {
      syscall($remove, $fd, 0 + $_) for @words;
      print unpack('H*', $_) while sysread($events, $_, 65536);
      $! == 11 or exit 1;
    }
    print "\\n";
  }`
const noSuchFile = -2

export class Inotify {
  static #shared: Inotify | null = null
  readonly #process: ChildProcess
  readonly #waiting: ((reply: string | null) => void)[] = []
  readonly #listeners = new Set<InotifyListener>()
  /** The kernel has one watch for each inode, so listeners may share it. */
  readonly #watches = new Map<number, Set<InotifyListener>>()
  /** Watches without a listener. They stay while any watch is being placed, which may turn out to be one of them. */
  readonly #unused = new Set<number>()
  #placing = 0
  #isClosed = false

  private constructor(calls: readonly number[]) {
    const args = ['-e', script, ...[...calls, nonBlocking].map(String)]
    const env = { PATH: process.env['PATH'] }
    this.#process = spawnIsolated('perl', args, { cwd: '/', env, stdio: ['pipe', 'pipe', 'ignore'] })
    const { stdin, stdout } = this.#process.on('error', () => this.#close()).on('exit', () => this.#close())
    stdin?.on('error', () => this.#close())
    // Replies are only digits and hex, so no file name can end a line.
    if (stdout) createInterface({ input: stdout }).on('line', (line) => this.#waiting.shift()?.(line))
  }

  /** Null on a system that has none. */
  static join(listener: InotifyListener): Inotify | null {
    const calls = systemCalls[process.arch]
    if (process.platform !== 'linux' || calls === undefined) return null
    Inotify.#shared ??= new Inotify(calls)
    Inotify.#shared.#listeners.add(listener)
    return Inotify.#shared
  }

  /** The listener must have given up its watches. */
  leave(listener: InotifyListener): void {
    if (this.#listeners.delete(listener) && this.#listeners.size === 0) this.#close()
  }

  /**
   * Watches names in an open directory. Returns a number for each, which is negative if the name is gone. Null after a
   * failure.
   */
  watch(listener: InotifyListener, descriptor: number, names: readonly string[]): Promise<number[] | null> {
    const paths = names.map((name) => `/proc/${process.pid}/fd/${descriptor}/${name}`)
    return this.#add(listener, watchMask, paths)
  }

  /** Like `watch`, for the files that these links in /proc lead to. It asks only for openings and closings. */
  watchOpenings(listener: InotifyListener, links: readonly string[]): Promise<number[] | null> {
    return this.#add(listener, openingsMask, links)
  }

  #add(listener: InotifyListener, mask: number, paths: readonly string[]): Promise<number[] | null> {
    const hexOf = (path: string): string => Buffer.from(systemName(path)).toString('hex')
    const isValid = (watch: number, at: number): boolean =>
      watch > 0 || (watch === noSuchFile && !paths[at]?.endsWith('/.'))
    this.#placing += 1
    return this.#ask([String(mask), ...paths.map(hexOf)], (reply) => {
      this.#placing -= 1
      const watches = reply?.split(' ').map(Number) ?? []
      const isPlaced = watches.length === paths.length && watches.every(isValid) && this.#listeners.has(listener)
      for (const watch of watches.filter((each) => each > 0)) {
        if (isPlaced) this.#watches.set(watch, (this.#watches.get(watch) ?? new Set()).add(listener))
        if (this.#watches.has(watch)) this.#unused.delete(watch)
        else this.#unused.add(watch)
      }
      return isPlaced ? watches : null
    })
  }

  unwatch(listener: InotifyListener, watches: Iterable<number>): void {
    for (const watch of watches) {
      const listeners = this.#watches.get(watch)
      if (!listeners?.delete(listener) || listeners.size > 0) continue
      this.#watches.delete(watch)
      this.#unused.add(watch)
    }
    if (this.#unused.size > 0 && this.#placing === 0) void this.drain()
  }

  /** Gives all listeners the events of everything that happened before this call. */
  drain(): Promise<void> {
    const unused = this.#placing === 0 ? [...this.#unused] : []
    for (const watch of unused) this.#unused.delete(watch)
    return this.#ask(['read', ...unused.map(String)], (reply) => {
      const data = Buffer.from(reply ?? '', 'hex')
      for (let at = 0; at + 16 <= data.length; at += 16 + data.readUInt32LE(at + 12)) {
        const watch = data.readInt32LE(at)
        const mask = data.readUInt32LE(at + 4)
        const listeners = mask & masks.overflow ? this.#listeners : this.#watches.get(watch)
        // Every scan opens directories.
        if (listeners === undefined || mask === (masks.opened | isDirectory)) continue
        const padded = data.subarray(at + 16, at + 16 + data.readUInt32LE(at + 12))
        const name = nameOf(padded.subarray(0, Math.max(0, padded.indexOf(0))))
        for (const listener of listeners) listener.onEvent({ watch, mask, name })
        if (mask & masks.removed) this.#watches.delete(watch)
      }
    })
  }

  #close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    Inotify.#shared = null
    this.#process.kill('SIGKILL')
    for (const listener of this.#listeners) listener.onClosed()
    for (const take of this.#waiting.splice(0)) take(null)
  }

  /** Replies are read as they arrive, so that a watch has its listener before its first event. */
  #ask<Result>(words: readonly string[], read: (reply: string | null) => Result): Promise<Result> {
    if (this.#isClosed) return Promise.resolve(read(null))
    const timer = setTimeout(() => this.#close(), replyWaitMs)
    this.#process.stdin?.write(`${words.join(' ')}\n`)
    return new Promise((resolve) => {
      this.#waiting.push((reply) => {
        clearTimeout(timer)
        resolve(read(reply))
      })
    })
  }
}
