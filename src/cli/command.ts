/** What every command file is given, and the options that all commands that talk to a node share. */
import { isUtf8 } from 'node:buffer'
import { Option, type Command } from 'commander'
import { OperatingError } from '../model/operating-error.ts'
import type { ApiClient } from '../api/client/client.ts'
import { defaultUrl, makeClient } from './client.ts'
import { exitCodes, type ExitCode } from './exit-codes.ts'
import { shellWord, unlessInterrupted, type Terminal } from './printers/terminal.ts'

/** Does the work of one command. What it returns is the exit code; an OperatingError becomes one by the table. */
export type Work = () => Promise<ExitCode>

export type CommandContext = {
  readonly terminal: Terminal
  readonly version: string
  /** Hands in what the chosen command does; it runs when parsing is over. */
  run(work: Work): void
}

export type NodeOptions = { readonly url?: string; readonly json?: boolean }

/** Adds `--url` and `--json`. */
export function talksToNode(command: Command): Command {
  return printsJson(command).addOption(urlOption())
}

export function printsJson(command: Command): Command {
  return command.addOption(jsonOption())
}

export function urlOption(): Option {
  return new Option('--url <url>', `node URL, or several separated by commas (or QUORATE_URL; default ${defaultUrl})`)
}

export function jsonOption(): Option {
  return new Option('--json', 'print JSON')
}

/** Runs work with a client of the node that the options name, and lets its sockets go. */
export async function withClient(
  context: CommandContext,
  options: NodeOptions,
  work: (client: ApiClient) => Promise<void>,
): Promise<ExitCode> {
  const client = makeClient(context.terminal, options.url)
  try {
    await work(client)
    return exitCodes.done
  } finally {
    await client.close()
  }
}

/** A command to run next, which talks to the same node. */
export function onward({ self }: Terminal, { url }: NodeOptions, words: string): string {
  return `${self} ${words}${url === undefined ? '' : ` --url ${shellWord(url)}`}`
}

/** An option's text as a whole number. */
export function wholeNumberOption(name: string, text: string, min: number): number {
  const value = /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN
  if (value >= min) return value
  throw new OperatingError('bad-request', `${name} must be an integer of at least ${min}, got ${JSON.stringify(text)}`)
}

/** An option's text as a revision: they have as many digits as the log grows to, and begin anew far above (see snapshot restore). */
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
  // Decoding would put other characters in the place of what is none, and nobody would notice.
  if (!isUtf8(all)) throw new OperatingError('bad-request', 'stdin is not UTF-8')
  return all.toString()
}
