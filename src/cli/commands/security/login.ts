/** `quorate login` and `quorate logout`. */
import type { Command } from 'commander'
import type { ApiClient } from '../../../api/client/client.ts'
import { clusterStatus } from '../../../features/observability/status/operations.ts'
import { authWhoami } from '../../../features/security/access/operations.ts'
import { clientSetup } from '../../../features/security/invitations/operations.ts'
import { loginBegin, loginEnd, loginFinish, loginShow } from '../../../features/security/sign-in/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { addRedirectOptions, openReceiver, type RedirectOptions } from '../../browser-redirect.ts'
import { clientAt } from '../../client.ts'
import { isReachableFrom, urlsOf } from '../../cluster-address.ts'
import type { CommandContext, NodeOptions } from '../../command.ts'
import { moveLogin, type MovedLogin } from '../../moved-login.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printJson, timeText } from '../../printers/printers.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { callOnce, keyFromUser } from '../../saved-keys.ts'
import {
  clusterUrl,
  keyFields,
  SavedLogins,
  tokenFields,
  type Destination,
  type SavedLogin,
  type Secrets,
} from '../../saved-logins.ts'
import { learntUrls, signInAt } from '../../sign-in-destination.ts'

type LoginOptions = NodeOptions & RedirectOptions & { readonly keyFile?: string; readonly force?: boolean }
/** A sign-in's destination, and the node of it that answers. */
type Node = Destination & { readonly at: string }

export function addLogin(program: Command, context: CommandContext): void {
  const verb = verbsOf(program, context)
  const examples = ['login --url https://mcp.example.org', 'login --paste # The browser is on another machine']
  addRedirectOptions(verb('login', "sign in at the cluster's issuer, or with an API key", signIn, ...examples))
    .option('--key-file <file>', 'save the API key from this file; - reads stdin')
    .option('--force', 'replace a saved CA that no longer fits the nodes, without asking')
  verb('logout', 'delete and revoke the saved login', logout, 'logout')
}

const slow = { waitMs: 40_000 }

async function signIn({ terminal, options }: Invocation<LoginOptions>): Promise<void> {
  const store = SavedLogins.require(terminal.env)
  const urls = urlsOf(terminal, options.url)
  const [only, ...others] = urls
  const isNewSignIn = others.length > 0 || options.keyFile !== undefined || Boolean(terminal.env['QUORATE_CA_FILE'])
  const moved = only === undefined || isNewSignIn ? null : await moveLogin(terminal, store, only)
  if (moved?.isKey === true) return confirmKey(terminal, moved, options)
  const { to } = await signInAt(terminal, store, { urls }, options.force)
  const client = clientAt(terminal, to, terminal.interrupted)
  try {
    await login(terminal, client, to, options)
  } finally {
    await client.close()
  }
}

async function login(terminal: Terminal, client: ApiClient, to: Destination, options: LoginOptions): Promise<void> {
  const offer = await client.call(loginShow, {})
  if (!offer.issuer || options.keyFile !== undefined) return loginWithKey(terminal, { ...to, at: client.url }, options)
  const receiver = await openReceiver(terminal, {
    ...options,
    redirectUri: options.redirectUri ?? offer.redirectUri ?? undefined,
  })
  try {
    const { authorizationUrl, ticket } = await client.call(loginBegin, { redirectUri: receiver.redirectUri }, slow)
    const callbackUrl = await receiver.visit(authorizationUrl, 'sign in')
    const { principal, roles, ...issued } = await client.call(loginFinish, { ticket, callbackUrl }, slow)
    const fields = tokenFields(issued)
    await save(terminal, { ...to, at: client.url }, options, { principal, ...fields })
    const refreshable = issued.session !== null
    if (options.json) return printJson(terminal, { principal, roles, expiresAt: fields.expiresAt, refreshable })
    say(terminal, `signed in as ${principal} (${roles.join(', ') || 'no role; check auth.jwt.rolesClaim'})`)
    if (!refreshable)
      say(terminal, `the issuer sent no refresh token, so the login ends at ${timeText(fields.expiresAt)}`)
  } finally {
    receiver.close()
  }
}

async function confirmKey(terminal: Terminal, { to }: MovedLogin, options: LoginOptions): Promise<void> {
  const { principal, roles } = (await callOnce(terminal, to, authWhoami, {})).result
  if (options.json) return printJson(terminal, { principal, roles, expiresAt: null, refreshable: false })
  say(terminal, `signed in as ${principal} (${roles.join(', ') || 'no role'}); your login now uses ${to.urls.join()}`)
}

async function loginWithKey(terminal: Terminal, node: Node, options: LoginOptions): Promise<void> {
  const { at, ca } = node
  const apiKey = await keyFromUser(terminal, node, options.keyFile)
  if (apiKey === null)
    throw new OperatingError(
      'not-configured',
      `${at} offers no sign-in at an issuer; run this on a terminal to enter your API key, or give it with --key-file`,
    )
  const { principal, roles } = (await callOnce(terminal, { urls: [at], ca, apiKey }, authWhoami, {})).result
  if (principal === null) throw new OperatingError('not-configured', `${at} needs no sign-in; authentication is off`)
  await save(terminal, node, options, { principal, ...keyFields(apiKey) })
  if (options.json) return printJson(terminal, { principal, roles, expiresAt: null, refreshable: false })
  say(terminal, `signed in as ${principal} (${roles.join(', ') || 'no role'})`)
}

/**
 * Saves the login for the nodes at which the user has signed in. Further addresses, from `--url` or from an earlier
 * `quorate connect`, are kept only if the cluster lists them as its own.
 */
async function save(
  terminal: Terminal,
  { at, urls: signedIn, ca }: Node,
  { url }: NodeOptions,
  credential: Omit<SavedLogin, 'urls' | 'members'> & Secrets,
): Promise<void> {
  const store = SavedLogins.require(terminal.env)
  const own = signedIn.map(clusterUrl)
  const given = urlsOf(terminal, url).map(clusterUrl)
  const { members, listed } = await addressesOf(terminal, { urls: [at], ca, apiKey: credential.token }, at)
  await store.update(at, (old) => {
    const wanted = [...new Set([...(old?.isDefault ? old.urls : []), ...given])]
    const reported = wanted.filter((each) => !own.includes(each) && [...members, ...listed].includes(each))
    const kept = new Set([...own, ...learntUrls(terminal, store, at, reported)])
    const unknown = wanted.filter((each) => !own.includes(each) && !reported.includes(each))
    if (unknown.length > 0)
      warn(terminal, `the login is not saved for ${unknown.join(', ')}, which ${at} does not list`)
    const urls = wanted.filter((each) => kept.has(each))
    const free = members.filter((each) => [undefined, old?.urls[0]].includes(store.find(each)?.urls[0]))
    return { urls, members: free, ...store.saveCa(ca), isDefault: old?.isDefault, choices: old?.choices, ...credential }
  })
  if (terminal.env['QUORATE_API_KEY']?.trim()) warn(terminal, 'QUORATE_API_KEY is set, and commands use it instead')
}

/** `members` is empty if the user may not read the status, and `listed` if the node is too old. */
async function addressesOf(
  terminal: Terminal,
  to: Destination & { readonly apiKey: string },
  at: string,
): Promise<{ members: string[]; listed: string[] }> {
  const client = clientAt(terminal, to)
  const status = await client.call(clusterStatus, {}).catch(() => null)
  const setup = await client.call(clientSetup, {}).catch(() => null)
  await client.close()
  const usable = (urls: readonly string[] = []): string[] =>
    urls.filter((each) => URL.canParse(each) && isReachableFrom(at, each)).map(clusterUrl)
  return {
    members: usable(status?.members?.map(({ addresses }) => `${new URL(at).protocol}//${addresses.http}`)),
    listed: usable(setup?.urls),
  }
}

async function logout({ terminal, options }: Invocation): Promise<void> {
  const store = SavedLogins.require(terminal.env)
  const urls = urlsOf(terminal, options.url)
  const url = urls.find((each) => store.find(each) !== undefined)
  let removed: SavedLogin | undefined
  let ended: { readonly to: Destination; readonly session: string } | undefined
  if (url !== undefined)
    await store.update(url, (saved) => {
      removed = saved
      ended = sessionAmong(store, urls)
      return undefined
    })
  const client = ended && clientAt(terminal, ended.to, terminal.interrupted)
  const session = ended?.session
  const result = session ? await client?.call(loginEnd, { session }, slow).catch(() => null) : null
  await client?.close()
  const revoked = result?.revoked === true
  if (options.json) printJson(terminal, { removed: removed !== undefined, revoked })
  else if (removed === undefined) say(terminal, `there is no saved login for ${urls.join(', ')}`)
  else if (removed.isKey) say(terminal, 'deleted the saved key; it stays valid until an admin revokes it')
  else say(terminal, `deleted the login${session ? `; the issuer ${revoked ? 'revoked' : 'did not revoke'} it` : ''}`)
}

/** Undefined also if the login's CA cannot be read, because `logout` must still delete it. */
function sessionAmong(store: SavedLogins, urls: readonly string[]): { to: Destination; session: string } | undefined {
  try {
    const to = store.destinationAmong(urls)
    const session = to && store.secretsFor(to)?.session
    return to && session ? { to, session } : undefined
  } catch (error) {
    if (error instanceof OperatingError) return undefined
    throw error
  }
}
