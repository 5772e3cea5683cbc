/** Sends the user's browser to an issuer's login page, and receives the redirect on loopback or as a pasted URL. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer, type RequestListener, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Command } from 'commander'
import { defaultRedirectUri, isLoopbackRedirect } from '../model/server/oauth-settings.ts'
import { OperatingError } from '../model/operating-error.ts'
import { wholeNumberOption } from './command.ts'
import { say, unlessInterrupted, type Terminal } from './printers/terminal.ts'
import { browserCommand } from '../std/os/platform.ts'

export type RedirectOptions = {
  readonly redirectUri?: string | undefined
  readonly port?: string | undefined
  readonly browser?: boolean | undefined
  readonly paste?: boolean | undefined
}

export type Receiver = {
  readonly redirectUri: string
  /** Shows the login page, and resolves with the URL to which the issuer redirects. */
  visit(page: string, purpose: string): Promise<string>
  close(): void
}

export function addRedirectOptions(command: Command): Command {
  return command
    .option('--redirect-uri <uri>', `redirect URI on loopback (default: ${defaultRedirectUri})`)
    .option('--port <port>', 'local port of the redirect URI; 0 picks a free one')
    .option('--no-browser', 'print the login URL without opening it')
    .option('--paste', 'read the redirected URL from stdin, for a browser on another machine')
}

export async function openReceiver(terminal: Terminal, options: RedirectOptions): Promise<Receiver> {
  const { redirectUri: given = defaultRedirectUri, paste, browser } = options
  if (!isLoopbackRedirect(given))
    throw new OperatingError(
      'bad-request',
      '--redirect-uri must be an http URL on loopback, for example http://localhost:6279/callback',
    )
  const url = new URL(given)
  const givenPort = Number(url.port || 80)
  const port = options.port === undefined ? givenPort : wholeNumberOption('--port', options.port, paste ? 1 : 0)
  const listener = paste ? undefined : await listen(url.hostname.replaceAll(/^\[|\]$/g, ''), port)
  url.port = String(listener?.port ?? port)
  return {
    // Issuers compare the text, so an unchanged URI is not normalized.
    redirectUri: (listener?.port ?? port) === givenPort ? given : url.href,
    visit(page, purpose) {
      const target = new URL(page)
      say(terminal, `open this page to ${purpose}:\n${target.href}`)
      if (browser && !paste && terminal.stderr.isTTY) openBrowser(target)
      const received = listener?.receive(target.searchParams.get('state')) ?? readPasted(terminal, url.hostname)
      return unlessInterrupted(terminal, received)
    },
    close: () => listener?.close(),
  }
}

type Listener = { readonly port: number; receive(state: string | null): Promise<string>; close(): void }

async function listen(host: string, wantedPort: number): Promise<Listener> {
  const callback = Promise.withResolvers<string>()
  let expected: string | null | undefined
  const handle: RequestListener = (request, response) => {
    const query = new URLSearchParams(request.url?.replace(/^[^?]*/, ''))
    const isExpected = query.get('state') === expected
    response.writeHead(isExpected ? 200 : 400, { 'content-type': 'text/plain', connection: 'close' })
    response.end(
      isExpected ? 'You can close this page and return to the terminal.\n' : 'This is not the current login.\n',
    )
    if (isExpected) callback.resolve(`http://127.0.0.1/callback?${query.toString()}`)
  }
  const bind = async (address: string, at: number): Promise<Server> => {
    const server = createServer(handle)
    await once(server.listen(at, address), 'listening')
    return server
  }
  const first = await bind(host === 'localhost' ? '127.0.0.1' : host, wantedPort).catch((cause: unknown) => {
    throw new OperatingError('listen-failed', `cannot listen on ${host}:${wantedPort}; choose another --port`, {
      cause,
    })
  })
  const { port } = first.address() as AddressInfo
  // A browser may resolve `localhost` to either address, and a machine may lack IPv6.
  const second = host === 'localhost' ? await bind('::1', port).catch(() => undefined) : undefined
  const timer = setTimeout(
    () => callback.reject(new OperatingError('timeout', 'the login was not completed within 10 minutes')),
    loginWaitMs,
  )
  return {
    port,
    receive(state) {
      expected = state
      return callback.promise
    },
    close() {
      clearTimeout(timer)
      for (const server of [first, second]) server?.close().closeAllConnections()
    },
  }
}

async function readPasted(terminal: Terminal, host: string): Promise<string> {
  say(terminal, `the browser ends on a page at ${host} that does not load; paste its address here:`)
  let text = ''
  for await (const chunk of terminal.stdin) {
    text += Buffer.from(chunk).toString()
    if (text.trimStart().includes('\n') || text.length > 16_384) break
  }
  return text.trim()
}

/** Best effort, since the URL has been printed. It comes from a remote server, so no shell is involved. */
function openBrowser({ protocol, href }: URL): void {
  if (protocol !== 'https:' && protocol !== 'http:') return
  spawn(...browserCommand(href), { stdio: 'ignore', detached: true })
    .on('error', () => {})
    .unref()
}

const loginWaitMs = 600_000
