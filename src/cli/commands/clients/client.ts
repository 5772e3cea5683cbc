/** `quorate client install`: adds the cluster to the configuration file of an MCP client. */
import path from 'node:path'
import { Argument, Option, type Command } from 'commander'
import { groupList } from '../../../features/clients/groups/operations.ts'
import { offerShow } from '../../../features/clients/offer/operations.ts'
import { toolList } from '../../../features/clients/tools/operations.ts'
import { authWhoami } from '../../../features/security/access/operations.ts'
import { endpointsInstead } from '../../../model/server/group.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { fetchOnce } from '../../../net/http-client/fetch-once.ts'
import { problemOfServers, queryOf } from '../../../model/server/tool-choice.ts'
import {
  changedEnvironment,
  isOnWindowsDrive,
  machineOf,
  userConfigVariables,
  windowsHost,
  wslDistribution,
} from '../../../std/os/platform.ts'
import { bridgeCommand, saveLauncher, type BridgeCommand } from '../../client-install/bridge-command.ts'
import { tlsHint } from '../../../net/http-client/trust.ts'
import {
  clientNames,
  clients,
  type Client,
  type ClientName,
  type Connection,
  type Key,
} from '../../client-install/clients.ts'
import { repeatedServersWarning, type ClusterOffer } from '../../client-install/repeated-servers.ts'
import { clientAt, makeClient } from '../../client.ts'
import { caFileOf, trustedCa, urlsOf } from '../../cluster-address.ts'
import type { CommandContext, NodeOptions } from '../../command.ts'
import { withExamples } from '../../help/examples.ts'
import { itemsOf } from '../../lists.ts'
import { mcpUrls } from '../../mcp-urls.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printJson } from '../../printers/printers.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { readKeyFile } from '../../secret-input.ts'

type Options = NodeOptions &
  Readonly<
    Partial<
      Record<'group' | 'name' | 'keyFile' | 'file', string | undefined> &
        Record<'project' | 'bridge' | 'direct' | 'dryRun' | 'force' | 'search', boolean | undefined> & {
          servers: readonly string[] | null
        }
    >
  >

export type Installed = Readonly<Record<string, unknown>>

const keyVariable = 'QUORATE_API_KEY'
const checkWithinMs = 3000

export function addClient(program: Command, context: CommandContext): void {
  const group = program.command('client').description('connect MCP clients to the cluster')
  const command = verbsOf(group, context)('install', "add the cluster to an MCP client's configuration", install)
    .addArgument(new Argument('<client>', 'the client to connect').choices(clientNames))
    .option('--group <name>', 'connect to this group instead of all servers')
    .option('--servers <name,...>', 'give the client only these servers', itemsOf)
    .option('--search', 'give the client only two tools, which find and call the others')
    .option('--name <name>', 'name of the entry (default: quorate, or quorate-GROUP)')
    .addOption(
      new Option('--key-file <file>', 'store the API key from this file in the entry; - reads stdin').conflicts(
        'project',
      ),
    )
    .addOption(new Option('--project', "write the current directory's file instead of your own").conflicts('file'))
    .option('--file <file>', "write this file, in the client's format")
    .option('--bridge', 'connect through "quorate stdio", which can use your "quorate login"')
    .addOption(new Option('--direct', "write one node's URL, for the client's own sign-in").conflicts('bridge'))
    .option('--force', 'change the connection and key of an existing entry, or accept an unknown group')
    .option('--dry-run', 'print the entry, and change nothing')
  withExamples(
    command,
    'client install claude-code',
    'client install vscode --project --group support --dry-run',
    'client install claude-desktop --key-file desktop.key # With a key from "key create"',
  )
}

async function install({ terminal, options }: Invocation<Options>, name: ClientName): Promise<void> {
  await installClient(terminal, name, options, { isChecked: true })
  for (const note of otherPlaces(terminal, name, options)) say(terminal, note)
}

/** With `isChecked`, it asks the cluster whether the entry will work. */
export async function installClient(
  terminal: Terminal,
  clientName: ClientName,
  options: Options,
  { isChecked }: { readonly isChecked: boolean },
): Promise<Installed> {
  const { applyChange, entriesIn, entryText, planChange } = await import('../../client-install/client-file.ts')
  const client = clients[clientName]
  const { group, name = group === undefined ? 'quorate' : `quorate-${group}`, dryRun = false } = options
  if (group !== undefined && !/^\w[\w.-]*$/.test(group)) throw badUsage('--group must be the name of a group')
  if (!/^[A-Za-z0-9][\w-]{0,63}$/.test(name)) throw badUsage('give a --name of 1 to 64 characters from A-Z a-z 0-9 _ -')
  const problem = options.servers && problemOfServers(options.servers)
  if (problem) throw badUsage(`--servers: ${problem}`)
  const file = fileOf(terminal, client, options)
  const key = await keyOf(terminal, clientName, options)
  const bridge = bridgeCommand(terminal.env)
  const connection = forWindows(terminal, options, connectionOf(terminal, client, options, key, bridge))
  if (isChecked && group !== undefined) await checkGroup(terminal, options, group)
  if (isChecked && options.servers) await checkServers(terminal, options, options.servers)
  const holdsKey = key !== null && 'value' in key
  const shown = client.entry(connection, holdsKey ? { value: '[redacted]' } : key)
  // Printed first, so that it can be added by hand to a file that cannot be edited.
  if (dryRun && options.json !== true) terminal.stdout.write(entryText({ client, name, entry: shown }))
  const change = planChange(file, { client, name, entry: client.entry(connection, key) })
  const { action } = change
  if (action === 'replace' && options.force !== true)
    throw new OperatingError(
      'conflict',
      `${file} already has a different entry "${name}"; change it with --force, or choose another --name`,
    )
  if (!dryRun && connection.kind === 'stdio') saveLauncher(bridge)
  const backup = dryRun || action === 'none' ? null : applyChange(change, holdsKey)
  const { removed } = change
  const installed = { client: clientName, file, name, action, dryRun, entry: shown, removed, backup }
  if (options.json === true) printJson(terminal, installed)
  if (action === 'none') say(terminal, `${file} already has the entry "${name}"`)
  else if (dryRun) say(terminal, `dry run: this would ${action} the entry "${name}" in ${file}`)
  else say(terminal, `wrote the entry "${name}" to ${file}; restart ${client.title} to load it`)
  if (backup !== null) say(terminal, `the previous file is in ${backup}`)
  if (removed.length > 0)
    say(terminal, `the entry loses what belongs to its old connection or key: ${removed.join(', ')}`)
  for (const step of furtherSteps(terminal, client, options, connection, key)) say(terminal, step)
  if (options.search !== true) {
    const target = { ...options, file, name }
    const repeated = await repeatedServersWarning(entriesIn(file, client), target, () =>
      askOffer(terminal, options, key),
    )
    if (repeated !== null) warn(terminal, repeated)
  }
  if (isChecked && !dryRun)
    await checkAccess(terminal, options, connection, key, `next, in ${client.title}: ${client.signIn(name)}`)
  return installed
}

/** What else the client needs before the entry works. */
function* furtherSteps(
  { env }: Terminal,
  client: Client,
  options: Options,
  connection: Connection,
  key: Key,
): Generator<string> {
  const { title, projectStep, variableProblem, caVariable } = client
  const { kind } = connection
  const caFile = connection.kind === 'http' && connection.url.startsWith('https:') && caFileOf(env, [connection.url])
  if (caFile && caVariable !== undefined)
    yield `${title} must trust the cluster's CA: start it with ${caVariable}=${shellWord(path.resolve(caFile))}`
  else if (caFile)
    yield `${title} must trust the cluster's CA: add ${path.resolve(caFile)} to the system's certificates; whoever has the CA's key (ca-key.pem) can then pose as any site to this machine, so prefer --bridge`
  if (options.project === true && projectStep !== undefined) yield `next, in ${title}: ${projectStep}`
  if (key !== null && 'variable' in key) {
    yield `${title} reads its key from ${keyVariable} in its own environment; to store a key instead, use --key-file`
    if (kind === 'http' && variableProblem !== undefined)
      yield `if ${title} gets 401, use --key-file: ${variableProblem}`
  }
}

/** Where else the client may look. `connect` looks after these itself. */
function* otherPlaces({ env }: Terminal, name: ClientName, { file, project }: Options): Generator<string> {
  const { title, successor, userFile } = clients[name]
  if (file !== undefined) return
  if (successor !== undefined)
    yield `newer versions of ${title} use another file; for those, repeat this with "${successor}" in place of "${name}"`
  if (wslDistribution(env) !== undefined && project !== true)
    yield `this file is inside WSL; if ${title} runs on Windows, repeat this with --file ${shellWord(userFile(windowsHost(env)))}`
}

/**
 * A Windows program starts a command of this WSL distribution through wsl.exe, which passes on only the variables in
 * WSLENV.
 */
function forWindows({ env }: Terminal, { file }: Options, connection: Connection): Connection {
  const distribution = wslDistribution(env)
  if (connection.kind === 'http' || !distribution || file === undefined || !isOnWindowsDrive(file)) return connection
  const passed = new Set([keyVariable, 'QUORATE_CA_FILE', ...Object.keys(connection.env)])
  return {
    kind: 'stdio',
    command: 'wsl.exe',
    args: ['--distribution', distribution, '--exec', connection.command, ...connection.args],
    env: { ...connection.env, WSLENV: [...passed].join(':') },
  }
}

function fileOf(terminal: Terminal, client: Client, { file, project }: Options): string {
  if (file !== undefined) return path.resolve(file)
  if (project !== true) return client.userFile(machineOf(terminal.env))
  if (client.projectFile === null) throw badUsage(`${client.title} has no project file; omit --project`)
  return client.projectFile(process.cwd())
}

/** Clients take one URL and trust only public authorities. The stdio bridge adds failover and a private CA. */
function connectionOf(
  terminal: Terminal,
  client: Client,
  options: Options,
  key: Key,
  bridge: BridgeCommand,
): Connection {
  const { env } = terminal
  const mcpPath = options.group === undefined ? '/mcp' : `/mcp/group/${options.group}`
  const given = urlsOf(terminal, options.url)
  const nodes = options.group === undefined ? given : given.map((url) => url.replace(/\/mcp\/?$/, ''))
  const urls = mcpUrls(nodes, mcpPath).map(({ href }) => href)
  if (options.group !== undefined && !urls.every((url) => url.endsWith(mcpPath)))
    throw badUsage("the URL already names an MCP endpoint; with --group, give the node's own URL")
  const hasPrivateCa = urls.some((url) => url.startsWith('https:')) && trustedCa(env, urls) !== undefined
  const [url, second] = urls
  const needsBridge = second !== undefined || hasPrivateCa || client.isStdioOnly || options.bridge === true
  if (options.direct && client.isStdioOnly) throw badUsage(`${client.title} takes no URL; omit --direct`)
  const { servers = null, search = false } = options
  if (url !== undefined && (options.direct || !needsBridge)) {
    const query = queryOf({ servers, search })
    return { kind: 'http', url: url + (url.includes('?') ? query.replace('?', '&') : query) }
  }
  const [command, ...args] = [...bridge.words, 'stdio', '--url', urls.join(',')]
  if (servers !== null) args.push('--servers', servers.join())
  if (search) args.push('--search')
  return {
    kind: 'stdio',
    command,
    args,
    env: {
      ...(hasPrivateCa && { QUORATE_CA_FILE: path.resolve(caFileOf(env, urls) ?? '') }),
      // Most clients pass on only a few variables, and the bridge must find the saved login.
      ...(key === null && userConfigVariables(env)),
    },
  }
}

/** The key in the shell is often an administrator's, so it is never copied into a file. */
async function keyOf(terminal: Terminal, name: ClientName, { keyFile, group }: Options): Promise<Key> {
  if (keyFile === undefined) {
    if (!terminal.env[keyVariable]) return null
    if (clients[name].readsVariables) return { variable: keyVariable }
    const { self } = terminal
    throw badUsage(
      `${clients[name].title} cannot read ${keyVariable}; give it its own key: ${self} key create ${name} --role client | ${self} client install ${name}${group === undefined ? '' : ` --group ${group}`} --key-file -`,
    )
  }
  return { value: await readKeyFile(terminal, keyFile) }
}

/** Asks with the shell's credentials, because a client's key usually may not list groups. */
async function checkGroup(terminal: Terminal, options: Options, group: string): Promise<void> {
  const client = makeClient(terminal, nodeUrls(terminal, options).join(','))
  try {
    const { groups, next } = await client.call(groupList, { limit: 1000 }, { waitMs: checkWithinMs })
    if (next !== undefined || groups.some(({ name }) => name === group)) return
  } catch (error) {
    if (!(error instanceof OperatingError) || error.code === 'cancelled') throw error
    return warn(terminal, `cannot check that group "${group}" exists: ${describeError(error)}`)
  } finally {
    await client.close()
  }
  if (options.force !== true)
    throw new OperatingError('not-found', `group "${group}" not found (--force writes the entry anyway)`)
  warn(terminal, `group "${group}" does not exist yet; the client cannot connect until it does`)
}

/** Null without an answer. The cluster may also be started later, which `checkAccess` reports. */
async function askOffer(terminal: Terminal, options: Options, key: Key = null): Promise<ClusterOffer | null> {
  const client = makeClient({ ...terminal, env: environmentWith(terminal, key) }, nodeUrls(terminal, options).join(','))
  const offer = await client.call(offerShow, {}, { waitMs: checkWithinMs }).catch(() => null)
  await client.close()
  return offer
}

function environmentWith({ env }: Terminal, key: Key): Terminal['env'] {
  return changedEnvironment(env, key !== null && 'value' in key ? { [keyVariable]: key.value } : {})
}

async function checkServers(terminal: Terminal, options: Options, servers: readonly string[]): Promise<void> {
  const offer = await askOffer(terminal, options)
  for (const name of servers)
    if (offer?.servers.every((each) => each.name !== name))
      warn(terminal, `no server "${name}" is offered to you; see "${terminal.self} offer"`)
}

function nodeUrls(terminal: Terminal, options: Options): string[] {
  return urlsOf(terminal, options.url).map((url) => url.replace(/\/mcp\/.*/, '/mcp'))
}

/** A client reports little more than "failed", so try its credentials now. The cluster may also be started later. */
async function checkAccess(
  terminal: Terminal,
  options: Options,
  connection: Connection,
  key: Key,
  signInStep: string,
): Promise<void> {
  const env = environmentWith(terminal, key)
  const nodes = nodeUrls(terminal, options)
  // Only the bridge can use the login that this CLI has saved.
  const isAnonymous = key === null && connection.kind === 'http'
  const client = isAnonymous
    ? clientAt(terminal, { urls: nodes, ca: trustedCa(env, nodes) ?? null }, terminal.interrupted)
    : makeClient({ ...terminal, env }, nodes.join(','))
  try {
    const { tools } = await client.call(toolList, {}, { waitMs: checkWithinMs })
    if (tools.length === 0) await checkEndpoint(terminal, client, options)
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error
    if (connection.kind === 'http' && error.cause instanceof Error && tlsHint(error.cause)?.includes('private CA'))
      warn(
        terminal,
        `the client will refuse the cluster's private CA; run "${terminal.self} connect LINK --force" with a link, or repeat this with --force and QUORATE_CA_FILE set to ca.pem`,
      )
    else if (error.code !== 'unauthenticated' || key !== null)
      warn(terminal, `the client may fail to connect: ${describeError(error)}`)
    else if (connection.kind === 'http' && (await offersSignIn(connection.url, trustedCa(env, [connection.url]))))
      say(terminal, signInStep)
    else {
      const otherwise = connection.kind === 'http' ? 'set auth.authorizationServer' : `run "${terminal.self} login"`
      warn(terminal, `the cluster requires authentication; repeat this with --key-file and --force, or ${otherwise}`)
    }
  } finally {
    await client.close()
  }
}

/** A key whose role is restricted to groups connects anywhere, and then lists nothing. */
async function checkEndpoint(
  terminal: Terminal,
  client: ReturnType<typeof makeClient>,
  options: Options,
): Promise<void> {
  const rights = await client.call(authWhoami, {}, { waitMs: checkWithinMs }).catch(() => null)
  if (rights === null) return
  const { groups } = rights
  const group = options.group ?? /\/mcp\/group\/([^/?]+)/.exec(urlsOf(terminal, options.url)[0] ?? '')?.[1]
  if (endpointsInstead(rights, group).length > 0)
    warn(
      terminal,
      `${rights.principal} reaches no server through this entry; repeat this with --group ${groups.join(' or ')}`,
    )
}

/** A client that is refused looks for the endpoint's metadata in the challenge. */
async function offersSignIn(url: string, ca: string | undefined): Promise<boolean> {
  const response = await fetchOnce(url, {
    purpose: 'the check of access',
    timeoutMs: checkWithinMs,
    ...(ca && { direct: { ca } }),
  }).catch(() => null)
  return response?.headers.get('www-authenticate')?.includes('resource_metadata') === true
}

function badUsage(message: string): OperatingError {
  return new OperatingError('bad-request', message)
}
