/**
 * Connects the bridge to a terminal. It returns at the end of stdin, on a signal, or when stdout is closed. Stdout
 * carries only MCP messages.
 */
import { argumentsBulk } from '../../mcp/protocol/bulk.ts'
import { LineSplitter } from '../../process/child/line-splitter.ts'
import type { RawMessage } from '../../std/json/large-json.ts'
import { Random } from '../../std/random.ts'
import { randomInt } from 'node:crypto'
import { trustedCa, urlsOf } from '../cluster-address.ts'
import type { CommandContext } from '../command.ts'
import { exitCodes, type ExitCode } from '../exit-codes.ts'
import { savedAccess, withoutUnsaved } from '../login-tokens.ts'
import { mcpUrls } from '../mcp-urls.ts'
import { harmless, say, warn, type Terminal } from '../printers/terminal.ts'
import { silenceDefaults } from './silence-watch.ts'
import { StdioBridge } from './stdio-bridge.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { problemOfServers, queryOf } from '../../model/server/tool-choice.ts'
import { itemsOf } from '../lists.ts'

export type BridgeRunOptions = {
  readonly url?: string | undefined
  readonly path: string
  readonly servers?: string | undefined
  readonly search?: boolean | undefined
  readonly onFirstAnswer?: () => void
}

/** The size limit for one client message. */
const lineBytesMax = 16 * 1024 * 1024
/** How long a message waits for a node to accept it. */
const deliveryTimeoutMs = 10_000
/** How long to wait for responses after stdin has ended. */
const answersLimitMs = 5000

export async function runBridge(
  { terminal, version }: Pick<CommandContext, 'terminal' | 'version'>,
  options: BridgeRunOptions,
): Promise<ExitCode> {
  const urls = mcpUrls(withoutUnsaved(terminal, urlsOf(terminal, options.url)), options.path)
  for (const url of urls) addChoice(url, options)
  const apiKey = terminal.env['QUORATE_API_KEY']?.trim() ?? ''
  const ca = trustedCa(terminal.env, urls.map(String))
  let isFirst = true
  const bridge = new StdioBridge({
    urls,
    headers: { 'user-agent': `quorate/${version}`, ...(apiKey !== '' && { authorization: `Bearer ${apiKey}` }) },
    accessTo: (url) => savedAccess(terminal, url.href, ca) ?? { ca },
    deliveryTimeoutMs,
    silence: silenceDefaults,
    random: new Random(randomInt(2 ** 32 - 1)),
    write(line) {
      if (typeof line === 'string') terminal.stdout.write(`${line}\n`)
      else for (const piece of [...line.linePieces(), '\n']) terminal.stdout.write(piece)
      if (isFirst) options.onFirstAnswer?.()
      isFirst = false
    },
    say: (text) => say(terminal, harmless(terminal.stderr, text)),
  })
  const names = urls.map((url) => `${url.origin}${url.pathname}`)
  say(terminal, `bridging stdin and stdout to ${names.join(', ')}; close stdin to exit`)
  const read = async (): Promise<void> => {
    for await (const line of linesOf(terminal, bridge)) await bridge.take(line)
    await bridge.finish(answersLimitMs)
  }
  await Promise.race([read(), aborted(terminal.interrupted), aborted(terminal.unread)])
  const code = bridge.isRefused ? exitCodes.unavailable : exitCodes.done
  await bridge.stop()
  return code
}

function addChoice(url: URL, { servers: list, search = false }: BridgeRunOptions): void {
  const servers = list === undefined ? null : itemsOf(list)
  const problem = servers && problemOfServers(servers)
  if (problem) throw new OperatingError('bad-request', `--servers: ${problem}`)
  const query = queryOf({ servers, search })
  if (query !== '') url.search = url.search === '' ? query : `${url.search}&${query.slice(1)}`
}

async function* linesOf(terminal: Terminal, bridge: StdioBridge): AsyncGenerator<RawMessage, void, void> {
  const lines: RawMessage[] = []
  const splitter = new LineSplitter(lineBytesMax, {
    line: (text) => {
      if (text.trim() !== '') lines.push(text)
    },
    large: { shape: argumentsBulk, line: (json) => void lines.push(json) },
    tooLong() {
      const message = `a line of more than ${lineBytesMax} bytes was dropped`
      warn(terminal, message)
      bridge.refuse(message)
    },
  })
  try {
    for await (const part of terminal.stdin) {
      splitter.push(Buffer.isBuffer(part) ? part : Buffer.from(part))
      yield* lines.splice(0)
    }
  } catch {
    // A broken pipe also ends the input.
  }
  splitter.finish()
  yield* lines
}

async function aborted(signal: AbortSignal): Promise<void> {
  if (signal.aborted) return
  await new Promise<void>((resolve) => {
    signal.addEventListener('abort', () => resolve(), { once: true })
  })
}
