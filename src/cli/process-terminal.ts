/** The terminal of this process: real streams, signals and the exit code. */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { isStderrJournal, withPriority } from '../std/os/journal.ts'
import { ownName } from './own-name.ts'
import { exitCodes, type ExitCode } from './exit-codes.ts'
import { type Output, type Terminal } from './printers/terminal.ts'

/** A launcher forwards the signal that the terminal already sent, so a repeat within this time is ignored. */
const sameSignalMs = 500
/** How long to wait at exit for stderr to be read. */
const unreadLogMs = 1000

const journal: Output = { write: (data) => process.stderr.write(typeof data === 'string' ? withPriority(data) : data) }

/** `onClientDone` is called after a command that talks to a node has succeeded. */
export async function withProcessTerminal(
  run: (terminal: Terminal) => Promise<ExitCode>,
  onClientDone?: () => void,
): Promise<void> {
  const interrupt = new AbortController()
  const insistence = new AbortController()
  let firstSignalMs = Infinity
  let hangup: (() => void) | null = null
  // Keep the listener, so that a later signal does not kill the process during shutdown.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.on(signal, () => {
      if (signal === 'SIGHUP' && hangup !== null) return hangup()
      const nowMs = performance.now()
      firstSignalMs = Math.min(firstSignalMs, nowMs)
      interrupt.abort()
      if (nowMs - firstSignalMs >= sameSignalMs) insistence.abort()
    })

  // A reader that closes early (`| head`) is not a failure.
  const unread = new AbortController()
  let unreadIsUsed = false
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    unread.abort()
    if (!unreadIsUsed) process.exit(error.code === 'EPIPE' ? 0 : exitCodes.failed)
  })
  // The reader of stderr may exit first (`2>&1 | tee` at Ctrl-C). A node must still drain, and a completed write must
  // not be reported as failed.
  process.stderr.on('error', () => undefined)

  let stdinIsUsed = false
  let isClient = false
  const terminal: Terminal = {
    stdout: process.stdout,
    stderr: isStderrJournal() ? journal : process.stderr,
    get stdin() {
      stdinIsUsed = true
      return process.stdin
    },
    env: process.env,
    get unread() {
      unreadIsUsed = true
      return unread.signal
    },
    self: ownName(process.argv[1], process.env),
    interrupted: interrupt.signal,
    insisted: insistence.signal,
    onHangup: (listener) => void (hangup = listener),
    onClient: () => void (isClient = true),
  }

  process.exitCode = await run(terminal)
  if (isClient && process.exitCode === exitCodes.done) onClientDone?.()
  if (stdinIsUsed) process.stdin.destroy()
  // Unread log output would keep the process alive forever.
  setInterval(() => {
    if (process.stderr.writableLength > 0 && process.stdout.writableLength === 0) process.exit()
  }, unreadLogMs).unref()
}

export function ownVersion(): string {
  const file = path.resolve(import.meta.dirname, '../../package.json')
  const { version } = JSON.parse(readFileSync(file, 'utf8')) as { version: string }
  return version
}
