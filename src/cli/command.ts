/** What every command file is given, and the options that all commands that talk to a node share. */
import { isUtf8 } from 'node:buffer'
import { Option, type Command } from 'commander'
import { OperatingError } from '../model/operating-error.ts'
import { parseDuration } from '../std/text/duration.ts'
import { defaultUrl } from './cluster-address.ts'
import type { ExitCode } from './exit-codes.ts'
import { shellWord, unlessInterrupted, type Terminal } from './printers/terminal.ts'

/** Runs one command and returns its exit code. A thrown OperatingError is mapped by `exitCodeOf`. */
export type Work = () => Promise<ExitCode>

export type CommandContext = {
  readonly terminal: Terminal
  readonly version: string
  /** Registers the chosen command's work, which runs after parsing. */
  run(work: Work): void
}

export type NodeOptions = { readonly url?: string; readonly json?: boolean }

export function printsJson(command: Command): Command {
  return command.addOption(jsonOption())
}

export function urlOption(): Option {
  return new Option('--url <url>', `node URL, or several separated by commas (or QUORATE_URL; default ${defaultUrl})`)
}

export function jsonOption(): Option {
  return new Option('--json', 'print JSON')
}

/** A command to run next, which talks to the same node. */
export function onward({ self }: Terminal, { url }: NodeOptions, words: string): string {
  return `${self} ${words}${url === undefined ? '' : ` --url ${shellWord(url)}`}`
}

/** Parses an option as a whole number. */
export function wholeNumberOption(name: string, text: string, min: number): number {
  const value = /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN
  if (value >= min) return value
  throw new OperatingError('bad-request', `${name} must be an integer of at least ${min}, got ${JSON.stringify(text)}`)
}

/** Parses an option as a revision. Revisions grow with the log and jump after a restore, so they can be long. */
export function revisionOption(name: string, text: string, min: number): number {
  const value = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN
  if (Number.isSafeInteger(value) && value >= min) return value
  throw new OperatingError(
    'bad-request',
    `${name} must be a revision (an integer of at least ${min}), got ${JSON.stringify(text)}`,
  )
}

const inputBytesMax = 16 * 1024 * 1024

/** The argument, or all of stdin where it is `-`. */
export async function argumentText(terminal: Terminal, argument: string): Promise<string> {
  return argument === '-' ? unlessInterrupted(terminal, textFrom(terminal.stdin)) : argument
}

async function textFrom(stdin: Terminal['stdin']): Promise<string> {
  const parts: Buffer[] = []
  let bytes = 0
  for await (const part of stdin) {
    const buffer = Buffer.from(part)
    bytes += buffer.byteLength
    if (bytes > inputBytesMax)
      throw new OperatingError('too-large', `stdin exceeds the limit of ${inputBytesMax} bytes`)
    parts.push(buffer)
  }
  const all = Buffer.concat(parts)
  // Decoding would silently replace invalid bytes.
  if (!isUtf8(all)) throw new OperatingError('bad-request', 'stdin is not UTF-8')
  return all.toString()
}

export function durationOption(name: string, text: string | undefined): number | undefined {
  const ms = text === undefined ? undefined : parseDuration(text)
  if (ms !== null) return ms
  throw new OperatingError('bad-request', `${name} must be a duration such as 12h or 90d, got ${JSON.stringify(text)}`)
}

const millisecondsMax = 999_999_999

/** For a flag that takes a duration, or a bare number of milliseconds. */
export function millisecondsOption(name: string, text: string, minMs: number): number {
  const ms = /^\d+$/.test(text) ? Number(text) : parseDuration(text)
  if (ms !== null && ms >= minMs && ms <= millisecondsMax) return ms
  const message = `${name} must be from ${minMs} to ${millisecondsMax} milliseconds, written as 30000 or 30s, got ${JSON.stringify(text)}`
  throw new OperatingError('bad-request', message)
}
