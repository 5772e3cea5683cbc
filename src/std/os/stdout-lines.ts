/** Output for a log collector, which may stall or exit. */
import { writeSync } from 'node:fs'
import type { Clock, Timer } from '../clock.ts'

export type StdoutLinesOptions = {
  /** Like `writeSync`. */
  readonly write?: (bytes: Buffer) => number
  readonly onLost: (lines: number) => void
  readonly clock: Pick<Clock, 'after'>
}

const queuedBytesMax = 8 * 2 ** 20
/** A pipe takes this much in one piece, so a log that shares it cannot come between the halves of a line. */
const atomicBytes = 4096
const retryMs = 20

/**
 * Writes lines to stdout without waiting for its reader. It avoids the stream `process.stdout`, which ends the process
 * when the reader has gone, and keeps it alive while the reader stalls.
 */
export class StdoutLines {
  readonly #options: StdoutLinesOptions
  /** Only the first may begin within a line. */
  #chunks: Buffer[] = []
  #bytes = 0
  #retry: Timer | null = null

  constructor(options: StdoutLinesOptions) {
    this.#options = options
  }

  /** `text` is whole lines. */
  write(text: string): void {
    const bytes = Buffer.from(text)
    for (let start = 0, end; start < bytes.length; start = end) {
      end = bytes.lastIndexOf('\n', start + atomicBytes - 1) + 1
      if (end <= start) end = bytes.indexOf('\n', start) + 1 || bytes.length
      const chunk = bytes.subarray(start, end)
      if (this.#bytes + chunk.length > queuedBytesMax) this.#lose([chunk])
      else {
        this.#chunks.push(chunk)
        this.#bytes += chunk.length
      }
      if (this.#retry === null) this.#drain()
    }
  }

  /** What the reader does not take now is lost. */
  stop(): void {
    this.#drain()
    this.#retry?.cancel()
    this.#dropAll()
  }

  #drain(): void {
    const { clock, write = writeToStdout } = this.#options
    this.#retry?.cancel()
    this.#retry = null
    try {
      for (let chunk; (chunk = this.#chunks[0]) !== undefined;) {
        const written = write(chunk)
        this.#bytes -= written
        if (written < chunk.length) this.#chunks[0] = chunk.subarray(written)
        else this.#chunks.shift()
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EAGAIN') this.#retry = clock.after(retryMs, () => this.#drain())
      else this.#dropAll()
    }
  }

  #dropAll(): void {
    this.#lose(this.#chunks)
    this.#chunks = []
    this.#bytes = 0
  }

  #lose(chunks: readonly Buffer[]): void {
    const lines = chunks.reduce((sum, chunk) => sum + String(chunk).split('\n').length - 1, 0)
    if (lines > 0) this.#options.onLost(lines)
  }
}

type Terminal = { readonly isTTY?: boolean; readonly _handle?: { setBlocking?(isBlocking: boolean): void } }

let isPrepared = false

/**
 * Reading `process.stdout` makes a pipe non-blocking. Node.js makes a terminal blocking, and has no public way to undo
 * that. The log usually shares the terminal, and would block once these lines have filled it.
 */
function writeToStdout(bytes: Buffer): number {
  if (!isPrepared && process.stdout.isTTY)
    for (const { isTTY, _handle: handle } of [process.stdout, process.stderr] as Terminal[])
      if (isTTY) handle?.setBlocking?.(false)
  isPrepared = true
  return writeSync(process.stdout.fd, bytes)
}
