/**
 * `quorate server login`, `logout` and `credentials`. The CLI receives the browser's redirect but never sees a token.
 */
import {
  serverAuthorize,
  serverCredentials,
  serverLogin,
  serverLogout,
} from '../../../features/security/credentials/operations.ts'
import { addRedirectOptions, openReceiver } from '../../browser-redirect.ts'
import { printJson, printPairs, timeText } from '../../printers/printers.ts'
import type { ServerInvocation, ServerVerb } from './server.ts'
import { say } from '../../printers/terminal.ts'

export function addLoginVerbs(verb: ServerVerb): void {
  addRedirectOptions(verb('login <name>', 'log the cluster in to a hosted server with OAuth', login))
  verb('logout <name>', "delete and revoke a server's OAuth tokens", logout)
  verb('credentials <name>', "show the state of a server's OAuth tokens", credentials)
}

const slow = { waitMs: 70_000 }

async function login({ terminal, client, options, name }: ServerInvocation): Promise<void> {
  // A custom role may allow the login without the status.
  const configured = (await client.call(serverCredentials, { name }).catch(() => null))?.redirectUri
  const receiver = await openReceiver(terminal, {
    ...options,
    redirectUri: options.redirectUri ?? configured ?? undefined,
  })
  try {
    const { redirectUri } = receiver
    const { authorizationUrl, ticket } = await client.call(serverLogin, { name, redirectUri }, slow)
    const callbackUrl = await receiver.visit(authorizationUrl, `log in to server ${name}`)
    const body = await client.call(serverAuthorize, { name, ticket, callbackUrl }, slow)
    if (options.json) return printJson(terminal, body)
    say(terminal, `logged in; server ${name} is reconnecting`)
    if (!body.refreshable && body.expiresAt !== null)
      say(terminal, `the issuer sent no refresh token, so the login ends at ${timeText(body.expiresAt)}`)
  } finally {
    receiver.close()
  }
}

async function logout({ terminal, client, options, name }: ServerInvocation): Promise<void> {
  const body = await client.call(serverLogout, { name }, slow)
  if (options.json) printJson(terminal, body)
  else if (!body.removed) say(terminal, `server ${name} has no tokens`)
  else
    say(
      terminal,
      `deleted the tokens of server ${name}; the issuer ${body.revoked ? 'revoked' : 'did not revoke'} them`,
    )
}

async function credentials({ terminal, client, report, name }: ServerInvocation): Promise<void> {
  report(await client.call(serverCredentials, { name }), (body) => {
    printPairs(terminal, [
      ['status', body.status],
      ['grant', body.grant],
      ['issuer', body.issuer ?? '-'],
      ['scope', body.scope || '-'],
      ['expires', timeText(body.expiresAt)],
      ['refreshable', body.refreshable ? 'yes' : 'no'],
      ...(body.reason ? [['reason', body.reason] as const] : []),
    ])
  })
}
