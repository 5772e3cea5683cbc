/** Recognizes the usual mistakes in the target of `server add` and `server update`. */
import { existsSync } from 'node:fs'
import type { Command } from 'commander'
import { isLoopbackHost } from '../../../model/addresses.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { userShell } from '../../../std/os/platform.ts'

const separator = (): string => userShell().separator

/** Explains options that were meant for the server's command, as in `server add m npx -y pkg`. */
export function explainsCommandOptions(command: Command): Command {
  return command.hook('preAction', warnOfTakenOptions).configureOutput({
    outputError(text, write) {
      const option = /^error: unknown option '([^'=]+)/.exec(text)?.[1]
      const [name, program = '-'] = command.args
      if (option === undefined || /^[-{]|:\/\//.test(program) || text.includes('Did you mean')) return write(text)
      const corrected = `server ${command.name()} ${name} ${separator()} ${program} ${option} ...`
      write(
        `error: unknown option '${option}'; to pass it to ${program}, put ${separator()} before the command: ${corrected}\n`,
      )
    },
  })
}

/**
 * In `server add m docker run -e A=1 image`, this program takes `-e`, and the command would silently run without it.
 */
function warnOfTakenOptions(command: Command): void {
  const [name = '', ...target] = command.args
  // Commander keeps the words on the root command, but does not declare that.
  const words = (command.parent?.parent as { readonly rawArgs?: readonly string[] } | undefined)?.rawArgs ?? []
  if (target.length < 2 || words.includes('--')) return
  const start = words.indexOf(target[0] ?? '', words.indexOf(name) + 1)
  const taken = words.slice(start, start + target.length).find((word, index) => word !== target[index])
  if (!taken?.startsWith('-')) return
  const option = taken.split('=')[0]
  command
    .configureOutput()
    .writeErr?.(`warning: Quorate takes ${option}; to pass it to ${target[0]}, put ${separator()} before the command\n`)
}

/** Throws if the name is really the target. */
export function checkServerName(name: string, [first]: readonly string[]): void {
  if (/^https?:\/\//i.test(name)) throw mistake("the server's name is missing; write: server add NAME URL")
  if (first?.startsWith('-'))
    throw mistake(`the server's name is missing before --; write: server add NAME ${separator()} ${name} ${first} ...`)
}

/** Throws if what would be run as a command is an address or a package. A file of that name is left alone. */
export function checkCommand(command: string, args: readonly string[]): void {
  if (existsSync(command)) return
  if (/^https?(?::\/|:(?!\d)|\/\/)/i.test(command))
    throw mistake('the URL is mistyped: it must start with http:// or https://')
  const host = hostOf(command)
  if (host !== undefined && args.length === 0) {
    const scheme = isLoopbackHost(host.replaceAll(/[[\]]/g, '')) || !/\.[a-z]+$/i.test(host) ? 'http' : 'https'
    // The query may hold a key.
    throw mistake(`a URL needs its scheme; write ${scheme}://${command.replace(/\?.*/s, '?...')}`)
  }
  if (/^@[\w.-]+\/[\w.-]+(?:@\S+)?$/.test(command))
    throw mistake(`${command} is an npm package, not a command; write: ${separator()} npx -y ${command}`)
  if (/^(?:npx|uvx|node|python3?|docker|uv|bunx|deno) /.test(command))
    throw mistake(
      `the command and its arguments are one word; remove the quotes around them, and put ${separator()} before them`,
    )
}

/** The host in HOST:PORT[/PATH], localhost[/PATH] or a dotted name before an MCP path. */
function hostOf(text: string): string | undefined {
  const [, host = '', port, path = ''] = /^(\[[\da-f:]+\]|\w[\w.-]*)(:\d+)?([/?].*)?$/is.exec(text) ?? []
  const isAddress = host === 'localhost' || /^\[|^\d+(?:\.\d+){3}$/.test(host)
  const isEndpoint =
    /\.[a-z]{2,}$/i.test(host) && (/\/(?:mcp|sse)\/?(?:\?|$)/.test(path) || /\.(?:com|org|net|io|dev|ai)$/i.test(host))
  return port !== undefined || isAddress || isEndpoint ? host : undefined
}

function mistake(message: string): OperatingError {
  return new OperatingError('bad-request', message)
}
