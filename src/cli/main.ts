#!/usr/bin/env node
/** The process around the command line: real streams, signals, exit code. Everything else is in program.ts. */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { exitCodes } from './exit-codes.ts'
import { runProgram } from './program.ts'
import type { Terminal } from './printers/terminal.ts'

const interrupt = new AbortController()
const insistence = new AbortController()
/** A launcher passes on what the terminal has sent already: within this time it is the same one. */
const sameSignalMs = 500
/** So long is waited at the end for a reader of stderr. */
const unreadLogMs = 1000
let firstSignalMs = Infinity
let hangup: (() => void) | null = null
// The listener stays, so that a later one does not kill what is stopping.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(signal, () => {
    if (signal === 'SIGHUP' && hangup !== null) return hangup()
    const nowMs = performance.now()
    firstSignalMs = Math.min(firstSignalMs, nowMs)
    interrupt.abort()
    if (nowMs - firstSignalMs >= sameSignalMs) insistence.abort()
  })

// A reader that has seen enough (`| head`) is no failure.
const unread = new AbortController()
let unreadIsUsed = false
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  unread.abort()
  if (!unreadIsUsed) process.exit(error.code === 'EPIPE' ? 0 : exitCodes.failed)
})
// Whoever read the talk may go first (`2>&1 | tee`, at Ctrl-C): a node still drains, and a write that is done is no failure.
process.stderr.on('error', () => undefined)

let stdinIsUsed = false
const terminal: Terminal = {
  stdout: process.stdout,
  stderr: process.stderr,
  get stdin() {
    stdinIsUsed = true
    return process.stdin
  },
  env: process.env,
  get unread() {
    unreadIsUsed = true
    return unread.signal
  },
  self: ownName(process.argv[1]),
  interrupted: interrupt.signal,
  insisted: insistence.signal,
  onHangup: (listener) => void (hangup = listener),
}

process.exitCode = await runProgram({
  args: process.argv.slice(2),
  terminal,
  version: ownVersion(),
  async startNode(config, options) {
    makeTerminalNonBlocking()
    // A whole node is loaded for `start` alone: no other command has to wait for it.
    const { startNode } = await import('../node/node.ts')
    const node = await startNode(config, options)
    // Only now: changing a V8 flag invalidates the code cache of Node's built-in modules, in every thread.
    tuneHeapGrowth()
    return node
  },
})
if (stdinIsUsed) process.stdin.destroy()
// A log that nobody reads would keep the process for ever.
setInterval(() => {
  if (process.stderr.writableLength > 0 && process.stdout.writableLength === 0) process.exit()
}, unreadLogMs).unref()

/**
 * A heap is marked when it has become four times what lived after the last time. V8 lets small heaps grow by half only: that
 * of the consensus thread, where 15 MB live, was marked twice a second under load, and stood still for some 10 ms each time.
 */
function tuneHeapGrowth(): void {
  setFlagsFromString('--heap-growing-percent=300')
}

/** Each write waits for a terminal that does not read (Ctrl-S, a lost ssh), and the node with it. As to a pipe, none does now. */
function makeTerminalNonBlocking(): void {
  const { isTTY, _handle: handle } = process.stderr as { isTTY?: boolean; _handle?: TerminalHandle }
  if (isTTY === true) handle?.setBlocking?.(false)
}

/** Of node:tty, which has no other way to say it. */
type TerminalHandle = { setBlocking?(isBlocking: boolean): void }

function ownVersion(): string {
  const file = path.resolve(import.meta.dirname, '../../package.json')
  const { version } = JSON.parse(readFileSync(file, 'utf8')) as { version: string }
  return version
}

/** From a clone the program is a file, or a command that only npx finds; installed it is a command. */
function ownName(script: string | undefined): string {
  if (script === undefined || !script.endsWith('.js'))
    return process.env['npm_command'] === 'exec' ? 'npx quorate' : 'quorate'
  const short = path.relative(process.cwd(), script)
  return `node ${short.startsWith('..') ? script : short}`
}
