import { styleText, type InspectColor } from 'node:util'
import { escapeControls } from '../../std/text/escape-controls.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { userShell } from '../../std/os/platform.ts'

/**
 * A command's access to the outside: streams, environment and program name. The process supplies the real one, and
 * tests supply their own. Data goes to stdout and messages go to stderr.
 */
export type Terminal = {
  readonly stdout: Output
  readonly stderr: Output
  readonly stdin: AsyncIterable<Uint8Array | string>
  readonly env: Readonly<Record<string, string | undefined>>
  /** How the user calls this program, for messages that say what to run next. */
  readonly self: string
  /** Aborted when stdout's reader has gone. If the command never reads this signal, the process exits at once. */
  readonly unread: AbortSignal
  /** Aborted at the first SIGINT, SIGTERM or SIGHUP. */
  readonly interrupted: AbortSignal
  /** Aborted at a later signal, which means that the user does not want to wait. */
  readonly insisted: AbortSignal
  /** Makes SIGHUP call the listener instead of interrupting. */
  onHangup?(listener: () => void): void
  /** Tells the process that its command talks to a node. */
  onClient?(): void
  /** Set if root runs a command on a machine with the service, and has no other login that can work. */
  readonly machineLogin?: MachineLogin
  /** Set while the command replaces a CA that is not valid yet. See net/http-client/future-certificate.ts. */
  readonly acceptsFutureCa?: boolean
}

export type MachineLogin = { readonly url: string; readonly ca: string | undefined; readonly key: string }

export type Output = {
  write(data: string | Uint8Array): unknown
  readonly isTTY?: boolean
  readonly columns?: number | undefined
  /** The stream behind a text-only output. */
  readonly raw?: Output
}

/**
 * The terminal that every command gets: whatever it writes to a TTY stays text, so stored values and servers cannot
 * send escape sequences. Pipes and files get the exact bytes.
 */
export function textOnly(terminal: Terminal): Terminal {
  // Spreading would call the getters, which mark stdin as used.
  return Object.defineProperties({} as Terminal, {
    ...Object.getOwnPropertyDescriptors(terminal),
    stdout: { value: textOutput(terminal.stdout), enumerable: true },
    stderr: { value: textOutput(terminal.stderr), enumerable: true },
  })
}

function textOutput(raw: Output): Output {
  if (raw.isTTY !== true) return raw
  return {
    raw,
    isTTY: true,
    get columns() {
      return raw.columns
    },
    write(data) {
      const text = typeof data === 'string' ? data : Buffer.from(data).toString()
      return raw.write(escapeControls(text.replaceAll(/\r\n?/g, '\n')))
    },
  }
}

/** Writes the CLI's own colours and cursor movements. Pass any foreign text through `oneLine` or `harmless` first. */
export function writeStyled(output: Output, text: string): void {
  const target = output.raw ?? output
  target.write(text)
}

/** Waits for input that may never arrive. An interrupt ends the wait with `cancelled`. */
export async function unlessInterrupted<T>({ interrupted }: Terminal, input: Promise<T>): Promise<T> {
  const interruption = Promise.withResolvers<never>()
  const interrupt = (): void => interruption.reject(new OperatingError('cancelled', 'interrupted; nothing was changed'))
  interrupted.addEventListener('abort', interrupt)
  if (interrupted.aborted) interrupt()
  try {
    return await Promise.race([input, interruption.promise])
  } finally {
    interrupted.removeEventListener('abort', interrupt)
  }
}

/** Writes a line to stderr. Messages quote servers and users, so control characters never reach a terminal. */
export function say(terminal: Terminal, text: string): void {
  terminal.stderr.write(`${harmless(terminal.stderr, text)}\n`)
}

export function warn(terminal: Terminal, text: string): void {
  say(terminal, `warning: ${text}`)
}

/** Quotes an argument for a command that the user can paste into their shell. */
export function shellWord(text: string): string {
  return userShell().word(text)
}

/** Colour is used only on a terminal, and only if the user has not turned it off. */
export function hasColour(terminal: Terminal, output: Output): boolean {
  const { NO_COLOR: declined, TERM: kind } = terminal.env
  return output.isTTY === true && (declined === undefined || declined === '') && kind !== 'dumb'
}

/** Returns a function that styles text, or leaves it plain if the output has no colour. */
export function painterFor(terminal: Terminal, output: Output): (style: InspectColor, text: string) => string {
  const isColoured = hasColour(terminal, output)
  return (style, text) => (isColoured ? styleText(style, text, { validateStream: false }) : text)
}

/** Removes control characters from untrusted text, so that it can neither control a terminal nor break a row. */
export function oneLine(text: string): string {
  return text.replaceAll(/[\p{Cc}\u2028\u2029]+/gu, ' ').trim()
}

/** Returns untrusted text unchanged, except for what a terminal would interpret. */
export function harmless(output: Output, text: string): string {
  if (output.isTTY !== true) return text
  return text.replaceAll(/[\p{Cc}]/gu, (character) => (character === '\n' || character === '\t' ? character : ''))
}

/** Warns that a list may be incomplete, because these nodes did not report their latest requests. */
export function warnOfUnreachable(terminal: Terminal, nodes: readonly string[]): void {
  for (const node of nodes) warn(terminal, `node ${node} did not answer, so its latest requests may be missing`)
}
