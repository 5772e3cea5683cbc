/**
 * `quorate stdio`: bridges stdin and stdout to a cluster, for MCP clients that support only stdio servers. It exits at
 * the end of stdin, on a signal, or when stdout is closed. Stdout carries only MCP messages.
 */
import { randomInt } from 'node:crypto'
import { Option, type Command } from 'commander'
import { Random } from '../../std/random.ts'
import { LineSplitter } from '../../process/child/line-splitter.ts'
import { trustedCa, defaultUrl, loginTokens, urlsOf } from '../client.ts'
import type { CommandContext } from '../command.ts'
import { exitCodes, type ExitCode } from '../exit-codes.ts'
import { mcpUrls } from '../mcp-urls.ts'
import { StdioBridge } from '../stdio-bridge/stdio-bridge.ts'
import { silenceDefaults } from '../stdio-bridge/stdio-nodes.ts'
import { harmless, say, warn, type Terminal } from '../printers/terminal.ts'

type StdioOptions = { readonly url?: string; readonly path: string }

/** The size limit for one client message. */
const lineBytesMax = 16 * 1024 * 1024
/** How long a message waits for a node to accept it. */
const deliveryTimeoutMs = 10_000
/** How long to wait for responses after stdin has ended. */
const answersLimitMs = 5000

export function addStdio(program: Command, context: CommandContext): void {
  program
    .command('stdio')
    .description('connect a stdio-only MCP client to the cluster')
    .addOption(new Option('--url <url,...>', `node HTTP URLs, tried in order (or QUORATE_URL; default ${defaultUrl})`))
    .option('--path <path>', 'MCP endpoint: /mcp, /mcp/{server} or /mcp/group/{group}', '/mcp')
    .action((options: StdioOptions) => context.run(() => bridge(context, options)))
}

async function bridge({ terminal, version }: CommandContext, options: StdioOptions): Promise<ExitCode> {
  const urls = mcpUrls(urlsOf(terminal, options.url), options.path)
  const apiKey = terminal.env['QUORATE_API_KEY']?.trim() ?? ''
  const logins = loginTokens(terminal)
  const bridge = new StdioBridge({
    urls,
    headers: { 'user-agent': `quorate/${version}`, ...(apiKey !== '' && { authorization: `Bearer ${apiKey}` }) },
    tokensFor: logins && ((url) => logins.sourceFor(url.href)),
    ca: trustedCa(terminal.env, urls.map(String)),
    deliveryTimeoutMs,
    silence: silenceDefaults,
    random: new Random(randomInt(2 ** 32 - 1)),
    write: (line) => void terminal.stdout.write(`${line}\n`),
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

async function* linesOf(terminal: Terminal, bridge: StdioBridge): AsyncGenerator<string, void, void> {
  const lines: string[] = []
  const splitter = new LineSplitter(lineBytesMax, {
    line: (text) => {
      if (text.trim() !== '') lines.push(text)
    },
    tooLong() {
      const message = `a line of more than ${lineBytesMax} bytes was dropped`
      warn(terminal, message)
      bridge.refuse(message)
    },
  })
  try {
    for await (const part of terminal.stdin) {
      splitter.push(Buffer.from(part))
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
