/**
 * Linux's inotify, with every event that can mean a change.
 *
 * `fs.watch` is not enough. It hides an overflow of the kernel's queue, and it does not report that a file was closed, which is
 * the only trace that a write through a memory map leaves. Node cannot make the system calls itself, so a small Perl process makes
 * them. It holds no logic, and ends with its input. Any failure closes the instance.
 */
import type { ChildProcess } from 'node:child_process'
import { createInterface } from 'node:readline'
import { spawnIsolated } from '../../../process/child/spawn-isolated.ts'
import { nameOf, systemName } from './core/names.ts'

export type InotifyEvent = { readonly watch: number; readonly mask: number; readonly name: string }

export const masks = { entries: 0x3c0, unmounted: 0x2000, overflow: 0x4000, removed: 0x8000 } as const
/** Modified, attributes changed, closed after writing, and the changes of a directory's entries. Links are not followed. */
const watchMask = 0x2 | 0x4 | 0x8 | masks.entries | 0x2000000
const nonBlocking = 0o4000
const replyWaitMs = 10_000

/** The numbers of inotify_init1 and inotify_add_watch. */
const systemCalls: Partial<Record<string, readonly number[]>> = { x64: [294, 254], arm64: [26, 27] }

/** A line of paths in hex gets their watch numbers. An empty line gets the queued events in hex. */
const script = `
  my ($init, $add, $flags, $mask) = map { 0 + $_ } @ARGV;
  my $fd = syscall($init, $flags);
  open(my $events, '<&=', $fd) or exit 1;
  $| = 1;
  while (my $line = <STDIN>) {
    my @paths = map { pack('H*', $_) } split(' ', $line);
    print join(' ', map { my $watch = syscall($add, $fd, $_, $mask); $watch < 0 ? -(0 + $!) : $watch } @paths);
    if (!@paths) { print unpack('H*', $_) while sysread($events, $_, 65536); $! == 11 or exit 1 }
    print "\\n";
  }`
const noSuchFile = -2

export class Inotify {
  readonly #process: ChildProcess
  readonly #waiting: ((reply: string | null) => void)[] = []
  #isClosed = false

  private constructor(calls: readonly number[]) {
    const args = ['-e', script, ...[...calls, nonBlocking, watchMask].map(String)]
    const env = { PATH: process.env['PATH'] }
    this.#process = spawnIsolated('perl', args, { cwd: '/', env, stdio: ['pipe', 'pipe', 'ignore'] })
    const { stdin, stdout } = this.#process.on('error', () => this.close()).on('exit', () => this.close())
    stdin?.on('error', () => this.close())
    if (stdout) createInterface({ input: stdout }).on('line', (line) => this.#waiting.shift()?.(line))
  }

  /** Null on a system that has none. */
  static open(): Inotify | null {
    const calls = systemCalls[process.arch]
    return process.platform === 'linux' && calls !== undefined ? new Inotify(calls) : null
  }

  /** Watches names in an open directory. Returns a number for each, which is negative if the name is gone. Null after a failure. */
  async watch(descriptor: number, names: readonly string[]): Promise<number[] | null> {
    const hexOf = (name: string): string =>
      Buffer.from(systemName(`/proc/${process.pid}/fd/${descriptor}/${name}`)).toString('hex')
    const watches = (await this.#ask(names.map(hexOf).join(' ')))?.split(' ').map(Number)
    const isValid = (watch: number, at: number): boolean => watch > 0 || (watch === noSuchFile && names[at] !== '.')
    return watches?.length === names.length && watches.every(isValid) ? watches : null
  }

  /** The events of everything that happened before this call. Null after a failure. */
  async drain(): Promise<InotifyEvent[] | null> {
    const reply = await this.#ask('')
    if (reply === null) return null
    const data = Buffer.from(reply, 'hex')
    const events: InotifyEvent[] = []
    for (let at = 0; at + 16 <= data.length; at += 16 + data.readUInt32LE(at + 12)) {
      const padded = data.subarray(at + 16, at + 16 + data.readUInt32LE(at + 12))
      const name = nameOf(padded.subarray(0, Math.max(0, padded.indexOf(0))))
      events.push({ watch: data.readInt32LE(at), mask: data.readUInt32LE(at + 4), name })
    }
    return events
  }

  close(): void {
    this.#isClosed = true
    this.#process.kill('SIGKILL')
    for (const resolve of this.#waiting.splice(0)) resolve(null)
  }

  #ask(line: string): Promise<string | null> {
    if (this.#isClosed) return Promise.resolve(null)
    const timer = setTimeout(() => this.close(), replyWaitMs)
    this.#process.stdin?.write(`${line}\n`)
    return new Promise<string | null>((resolve) => this.#waiting.push(resolve)).finally(() => clearTimeout(timer))
  }
}
