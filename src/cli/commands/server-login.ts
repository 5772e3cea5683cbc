/** `quorate server login`, `logout` and `credentials`. The CLI receives the browser's redirect but never sees a token. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import {
  serverAuthorize,
  serverCredentials,
  serverLogin,
  serverLogout,
} from '../../features/security/credentials/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { deferred } from '../../std/deferred.ts'
import { wholeNumberOption } from '../command.ts'
import { printJson, printPairs, timeText } from '../printers/printers.ts'
import type { Invocation, Verb } from './server.ts'
import { say, unlessInterrupted, type Terminal } from '../printers/terminal.ts'

export function addLoginVerbs(verb: Verb): void {
  verb('login <name>', 'log the cluster in to a hosted server with OAuth', login)
    .option('--port <port>', 'local port of the redirect URI; 0 picks a free one', '6279')
    .option('--no-browser', 'print the login URL without opening it')
    .option('--paste', 'read the redirected URL from stdin, for a browser on another machine')
  verb('logout <name>', "delete and revoke a server's OAuth tokens", logout)
  verb('credentials <name>', "show the state of a server's OAuth tokens", credentials)
}

type Receiver = { readonly port: number; receive(state: string | null): Promise<string>; close(): void }

const loginWaitMs = 600_000
const slow = { waitMs: 70_000 }

async function login({ terminal, client, options, name }: Invocation): Promise<void> {
  const port = wholeNumberOption('--port', options.port ?? '', options.paste ? 1 : 0)
  const receiver: Receiver = options.paste
    ? { port, receive: () => readPasted(terminal), close() {} }
    : await listen(port)
  try {
    const redirectUri = `http://127.0.0.1:${receiver.port}/callback`
    const { authorizationUrl, ticket } = await client.call(serverLogin, { name, redirectUri }, slow)
    const url = new URL(authorizationUrl)
    say(terminal, `open this page to log in to server ${name}:\n${url.href}`)
    if (options.browser && !options.paste && terminal.stderr.isTTY) openBrowser(url)
    const callbackUrl = await unlessInterrupted(terminal, receiver.receive(url.searchParams.get('state')))
    const body = await client.call(serverAuthorize, { name, ticket, callbackUrl }, slow)
    if (options.json) return printJson(terminal, body)
    say(terminal, `logged in; server ${name} is reconnecting`)
    if (!body.refreshable && body.expiresAt !== null)
      say(terminal, `the issuer sent no refresh token, so the login ends at ${timeText(body.expiresAt)}`)
  } finally {
    receiver.close()
  }
}

async function listen(port: number): Promise<Receiver> {
  const callback = deferred<string>()
  let expected: string | null | undefined
  const server = createServer((request, response) => {
    const query = new URLSearchParams(request.url?.replace(/^[^?]*/, ''))
    const isExpected = query.get('state') === expected
    response.writeHead(isExpected ? 200 : 400, { 'content-type': 'text/plain', connection: 'close' })
    response.end(
      isExpected ? 'You can close this page and return to the terminal.\n' : 'This is not the current login.\n',
    )
    if (isExpected) callback.resolve(`http://127.0.0.1/callback?${query.toString()}`)
  })
  try {
    await once(server.listen(port, '127.0.0.1'), 'listening')
  } catch (cause) {
    throw new OperatingError('listen-failed', `cannot listen on 127.0.0.1:${port}; choose another --port`, { cause })
  }
  const timer = setTimeout(
    () => callback.reject(new OperatingError('timeout', 'the login was not completed within 10 minutes')),
    loginWaitMs,
  )
  return {
    port: (server.address() as { port: number }).port,
    receive(state) {
      expected = state
      return callback.promise
    },
    close() {
      clearTimeout(timer)
      server.close().closeAllConnections()
    },
  }
}

async function readPasted(terminal: Terminal): Promise<string> {
  say(terminal, 'the browser ends on a page at 127.0.0.1 that does not load; paste its address here:')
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
  const openers: Record<string, string[]> = { darwin: ['open'], win32: ['rundll32', 'url.dll,FileProtocolHandler'] }
  const [command = 'xdg-open', ...args] = openers[process.platform] ?? []
  spawn(command, [...args, href], { stdio: 'ignore', detached: true })
    .on('error', () => {})
    .unref()
}

async function logout({ terminal, client, options, name }: Invocation): Promise<void> {
  const body = await client.call(serverLogout, { name }, slow)
  if (options.json) printJson(terminal, body)
  else if (!body.removed) say(terminal, `server ${name} has no tokens`)
  else
    say(
      terminal,
      `deleted the tokens of server ${name}; the issuer ${body.revoked ? 'revoked' : 'did not revoke'} them`,
    )
}

async function credentials({ terminal, client, options, name }: Invocation): Promise<void> {
  const body = await client.call(serverCredentials, { name })
  if (options.json) return printJson(terminal, body)
  printPairs(terminal, [
    ['status', body.status],
    ['grant', body.grant],
    ['issuer', body.issuer ?? '-'],
    ['scope', body.scope || '-'],
    ['expires', timeText(body.expiresAt)],
    ['refreshable', body.refreshable ? 'yes' : 'no'],
  ])
}
