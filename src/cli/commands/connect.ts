/**
 * `quorate connect`: trusts the CA that a link pins, gets and saves a key, and sets up the MCP clients on this machine.
 *
 * Every entry runs the stdio bridge, which reads the saved login. So the key is in one file and can be rotated, no client has to
 * trust the CA itself, and each fails over between the nodes.
 */
import { existsSync } from 'node:fs'
import { Option, type Command } from 'commander'
import { authWhoami } from '../../features/security/access/operations.ts'
import { clientSetup, invitationAccept, invitationCa } from '../../features/security/invitations/operations.ts'
import { pinOf } from '../../features/security/invitations/pins.ts'
import { loginShow } from '../../features/security/sign-in/operations.ts'
import { formatLink, parseLink, type ClusterLink } from '../../model/cluster-link.ts'
import { describeError, OperatingError } from '../../model/operating-error.ts'
import { fetchOnce } from '../../net/http-client/fetch-once.ts'
import { assert } from '../../std/assert.ts'
import { clientNames, installedClients, type ClientName } from '../client-install/clients.ts'
import { makeClient, objectOf } from '../client.ts'
import { argumentText, printsJson, type CommandContext } from '../command.ts'
import { exitCodes, type ExitCode } from '../exit-codes.ts'
import { withExamples } from '../help/examples.ts'
import { loginAdvice } from '../login-advice.ts'
import { printJson } from '../printers/printers.ts'
import { say, warn, type Terminal } from '../printers/terminal.ts'
import { callOnce, exchange, holderOf, keyFromUser } from '../saved-keys.ts'
import { clusterUrl, keyFields, SavedLogins, type Destination, type SavedLogin } from '../saved-logins.ts'
import { answers, learntUrls, signInAt, type SignIn } from '../sign-in-destination.ts'
import { installClient, machineOf, type Installed } from './client.ts'

type Options = Readonly<
  Partial<{ client: ClientName[]; clients: boolean; keyFile: string; force: boolean; json: boolean }>
>

export function addConnect(program: Command, context: CommandContext): void {
  const about = 'a client to set up; repeat it for several (default: those on this machine)'
  const command = printsJson(
    program.command('connect').description('join a cluster with a link, and set up your clients'),
  )
    .argument(
      '[link]',
      "an invitation, or a cluster's address; - reads stdin (default: the cluster that you have joined)",
    )
    .addOption(new Option('--client <name...>', about).choices(clientNames))
    .addOption(new Option('--no-clients', 'set up no client').conflicts('client'))
    .option('--key-file <file>', 'for a link without an invitation: your API key; - reads stdin')
    .option('--force', 'replace a saved key that still works, a saved CA, and differing entries of clients')
    .action((link: string | undefined, options: Options) => context.run(() => connect(context.terminal, link, options)))
  withExamples(command, 'connect LINK', 'connect --client cursor # Later, for one more client')
}

async function connect(shell: Terminal, text: string | undefined, options: Options): Promise<ExitCode> {
  const store = SavedLogins.require(shell.env)
  const link = text === undefined ? savedLink(store) : linkOf(await argumentText(shell, text))
  const known = store.find(link.urls.find((url) => store.find(url)) ?? '')?.urls ?? []
  await saveLogin(shell, store, link, options)
  // From here on, only the saved login counts, as it will for the clients.
  const overriding = ['QUORATE_URL', 'QUORATE_API_KEY', 'QUORATE_CA_FILE'].filter((name) => shell.env[name])
  const env = Object.fromEntries(Object.entries(shell.env).filter(([name]) => !overriding.includes(name)))
  const terminal: Terminal = Object.create(shell, { env: { value: env } })
  const { principal, roles, groups, urls } = await learnNodes(terminal, store, [...known, ...link.urls])
  say(terminal, `signed in as ${principal} (${roles.join(', ')}) at ${urls.join(', ')}; the login is in ${store.file}`)
  const { installed, hasFailed } = await setUpClients(terminal, groups, options)
  if (overriding.length > 0) warn(terminal, `unset ${overriding.join(' and ')}, or commands use that instead`)
  if (options.json) printJson(terminal, { principal, roles, urls, clients: installed })
  return hasFailed ? exitCodes.failed : exitCodes.done
}

/** The text is not echoed, because it may hold the secret. */
function linkOf(text: string): ClusterLink {
  const link = parseLink(text)
  if (link !== null) return link
  throw new OperatingError(
    'bad-request',
    'this is no link to a cluster, or it is incomplete; copy all of it, from "https" on',
  )
}

function savedLink(store: SavedLogins): ClusterLink {
  const urls = store.default?.urls
  if (urls !== undefined) return { urls, token: null, pin: null, isPublic: false }
  throw new OperatingError('bad-request', 'give the link that "quorate invite" has printed')
}

async function saveLogin(terminal: Terminal, store: SavedLogins, link: ClusterLink, options: Options): Promise<void> {
  const { urls, token } = link
  if (token !== null && options.keyFile !== undefined)
    throw new OperatingError('bad-request', 'an invitation brings its own key; omit --key-file')
  const ca = await pinnedCa(terminal, link)
  // Restores the saved CA's file if it has been deleted.
  if (ca && urls.map((url) => store.find(url)?.caFile).some((file) => file && !existsSync(file))) store.saveCa(ca)
  const signIn = await signInAt(terminal, store, { urls, ca }, options.force)
  const { to, saved } = signIn
  const isSameCluster = saved !== undefined && (!signIn.hasNewCa || (await confirmsCa(terminal, saved, to)))
  const holder = isSameCluster ? await savedHolder(terminal, store, saved) : null
  const place = (): Partial<SavedLogin> => ({ members: [], ...store.saveCa(to.ca), isDefault: true })
  if (token === null && options.keyFile === undefined && isSameCluster && (holder !== null || !saved.login.isKey))
    return store.update(to.urls[0] ?? '', (login) => {
      if (login === undefined || store.secretsFor(saved) === undefined) return login
      return { ...login, ...place(), urls: [...new Set([...login.urls, ...to.urls.map(clusterUrl)])] }
    })
  if (holder !== null && !options.force)
    throw new OperatingError(
      'conflict',
      `you are signed in to this cluster as ${holder.principal}, and that key would be lost; to set up clients, run "${terminal.self} connect" alone; to replace the key, add --force`,
    )
  // The key is that of this whole link, so another link with the same invitation cannot fetch it.
  const pending = token === null ? null : { ...store.pendingKey(`${formatLink(link)} ${to.ca}`), token }
  const { url, result } = await (pending === null
    ? typedKey(terminal, { ...signIn, hasNewCa: signIn.hasNewCa && !isSameCluster }, options)
    : exchange(to.urls, pending, (order) =>
        callOnce(terminal, { urls: order, ca: to.ca }, invitationAccept, { token: pending.token, newKey: pending.key }),
      ))
  const { key, principal } = result
  await store.update(url, () => ({ ...place(), urls: [clusterUrl(url)], members: [], principal, ...keyFields(key) }))
  pending?.forget()
}

/** Whether the cluster, asked under the saved CA, knows the new one, which must also fit its nodes. */
async function confirmsCa(terminal: Terminal, saved: Destination, to: Destination): Promise<boolean> {
  if (to.ca === null) return false
  const known = await callOnce(terminal, saved, invitationCa, { pin: pinOf(to.ca) }).catch(() => null)
  return known?.result.ca === to.ca && answers(terminal, to)
}

/** Null if the login is no key, or the cluster refuses it. */
async function savedHolder(
  terminal: Terminal,
  store: SavedLogins,
  { login, urls, ca }: NonNullable<SignIn['saved']>,
): ReturnType<typeof holderOf> {
  const to = { urls: [...urls, ...login.urls], ca }
  const apiKey = login.isKey ? store.secretsFor(to)?.token : undefined
  if (apiKey !== undefined) return holderOf(terminal, { ...to, apiKey })
  // A login is changed only after its cluster has answered.
  return callOnce(terminal, to, loginShow, {}).then(() => null)
}

async function typedKey(
  terminal: Terminal,
  { to, saved, hasNewCa }: SignIn,
  { keyFile }: Options,
): Promise<{ url: string; result: { key: string; principal: string } }> {
  const key = await keyFromUser(terminal, to, keyFile)
  if (key === null && hasNewCa)
    throw new OperatingError(
      'unauthenticated',
      `your saved login is never sent under another CA, so nothing was changed; ask for an invitation, or give a key with --key-file ("${terminal.self} key print" shows a saved one)`,
    )
  if (key === null && saved !== undefined)
    throw new OperatingError('unauthenticated', `the cluster refuses your saved key; ${loginAdvice}`)
  if (key === null)
    throw new OperatingError(
      'bad-request',
      'this link has no invitation; give your key with --key-file, or run "quorate login" first',
    )
  const { url, result } = await callOnce(terminal, { ...to, apiKey: key }, authWhoami, {})
  if (result.principal === null)
    throw new OperatingError('not-configured', 'this cluster needs no key; use "quorate client install"')
  return { url, result: { key, principal: result.principal } }
}

/** The certificates that the link pins. Null for the system's authorities, and undefined if it has no pin. */
async function pinnedCa(terminal: Terminal, { urls, pin, isPublic }: ClusterLink): Promise<string | null | undefined> {
  if (pin === null) return undefined
  if (isPublic && (await answers(terminal, { urls, ca: null }))) return null
  let failure: OperatingError | undefined
  for (const url of urls) {
    const request = { purpose: 'CA', timeoutMs: 10_000, signal: terminal.interrupted, isUnverified: true } as const
    try {
      const response = await fetchOnce(url + invitationCa.path.replace('{pin}', pin), request)
      const { ca } = objectOf(await response.json().catch(() => null))
      if (typeof ca === 'string' && pinOf(ca) === pin) return ca
      // Nothing else of an unverified response is shown.
      failure = [200, 404].includes(response.status)
        ? new OperatingError(
            'unauthenticated',
            `${url} lacks the CA that the link pins: the link is old or damaged, or another machine answers there; ask for a new one`,
          )
        : (failure ??
          new OperatingError('server-unavailable', `${url} answered with HTTP status ${response.status}; try again`))
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error
      failure ??= error
    }
  }
  assert(failure !== undefined, 'a link has a URL')
  throw failure
}

/** Saves the nodes that the cluster lists, in the order of `known`. `groups` has the endpoints at which the user reaches servers; undefined is `/mcp`. */
async function learnNodes(
  terminal: Terminal,
  store: SavedLogins,
  known: readonly string[],
): Promise<{ principal: string | null; roles: readonly string[]; groups: (string | undefined)[]; urls: string[] }> {
  const client = makeClient(terminal)
  try {
    const { principal, roles, groups, tools, resources, prompts } = await client.call(authWhoami, {})
    const { urls: listed } = await client.call(clientSetup, {})
    const learnt = learntUrls(terminal, store, client.url, listed)
    // The user may reach the cluster under a name that it does not know. She then keeps her addresses.
    const urls = listed.includes(client.url)
      ? learnt
      : [...(store.find(client.url)?.urls ?? []), ...known.filter((url) => learnt.includes(url))]
    await store.update(client.url, (saved) => saved && { ...saved, urls: inKnownOrder(urls, known) })
    const isOnlyInGroups = groups.length > 0 && tools.length + resources.length + prompts.length === 0
    return {
      principal,
      roles,
      urls: store.default?.urls ?? urls,
      groups: [...(isOnlyInGroups ? [] : [undefined]), ...groups],
    }
  } finally {
    await client.close()
  }
}

/** An unchanged list stays as it is, so the clients' entries do too. */
function inKnownOrder(urls: readonly string[], known: readonly string[]): string[] {
  return [...new Set([...known.filter((url) => urls.includes(url)), ...urls])]
}

/** The link is used up by now, so one client's failure does not stop the others. */
async function setUpClients(
  terminal: Terminal,
  groups: readonly (string | undefined)[],
  { client, clients, force }: Options,
): Promise<{ installed: Installed[]; hasFailed: boolean }> {
  const names = clients === false ? [] : (client ?? installedClients(machineOf(terminal)))
  const result = { installed: [] as Installed[], hasFailed: false }
  const again = `${terminal.self} connect --client`
  if (names.length === 0 && clients !== false) say(terminal, `found no MCP client here; to set one up: ${again} NAME`)
  for (const name of names)
    for (const group of groups)
      try {
        result.installed.push(await installClient(terminal, name, { group, force, bridge: true }, { isChecked: false }))
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error
        const isDifferent = error.code === 'conflict'
        const cause = isDifferent ? 'it has a different entry of that name' : describeError(error)
        warn(terminal, `${name} is not set up: ${cause}; next: ${again} ${name}${isDifferent ? ' --force' : ''}`)
        result.hasFailed = true
      }
  return result
}
