/** `quorate client install`: adds the cluster to the configuration file of an MCP client. */
import { readFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import path from 'node:path'
import { Argument, Option, type Command } from 'commander'
import { groupList } from '../../features/clients/groups/operations.ts'
import { toolList } from '../../features/clients/tools/operations.ts'
import { authWhoami } from '../../features/security/access/operations.ts'
import { endpointsInstead } from '../../model/group.ts'
import { describeError, OperatingError } from '../../model/operating-error.ts'
import { fetchOnce } from '../../net/http-client/fetch-once.ts'
import { decodeText } from '../../std/decode-text.ts'
import { packageRoot } from '../../std/package-root.ts'
import {
  clientNames,
  clients,
  type Client,
  type ClientName,
  type Connection,
  type Key,
} from '../client-install/clients.ts'
import { anonymousClient, makeClient, trustedCa, urlsOf } from '../client.ts'
import { argumentText, talksToNode, type CommandContext, type NodeOptions } from '../command.ts'
import { exitCodes, type ExitCode } from '../exit-codes.ts'
import { withExamples } from '../help/examples.ts'
import { mcpUrls } from '../mcp-urls.ts'
import { printJson } from '../printers/printers.ts'
import { say, warn, type Terminal } from '../printers/terminal.ts'

type Options = NodeOptions &
  Readonly<
    Partial<
      Record<'group' | 'name' | 'keyFile' | 'file', string> & Record<'project' | 'bridge' | 'dryRun' | 'force', boolean>
    >
  >

const keyVariable = 'QUORATE_API_KEY'
const checkWithinMs = 3000

export function addClient(program: Command, context: CommandContext): void {
  const group = program.command('client').description('connect MCP clients to the cluster')
  const command = talksToNode(group.command('install').description("add the cluster to an MCP client's configuration"))
    .addArgument(new Argument('<client>', 'the client to connect').choices(clientNames))
    .option('--group <name>', 'connect to this group instead of all servers')
    .option('--name <name>', 'name of the entry (default: quorate, or quorate-GROUP)')
    .addOption(
      new Option('--key-file <file>', 'store the API key from this file in the entry; - reads stdin').conflicts(
        'project',
      ),
    )
    .addOption(new Option('--project', "write the current directory's file instead of your own").conflicts('file'))
    .option('--file <file>', "write this file, in the client's format")
    .option('--bridge', 'connect through "quorate stdio", which can use your "quorate login"')
    .option('--force', 'change the connection and key of an existing entry, or accept an unknown group')
    .option('--dry-run', 'print the entry, and change nothing')
    .action((name: ClientName, options: Options) => context.run(() => install(context.terminal, name, options)))
  withExamples(
    command,
    'client install claude-code',
    'client install vscode --project --group support --dry-run',
    'client install claude-desktop --key-file desktop.key # With a key from "key create"',
  )
}

async function install(terminal: Terminal, clientName: ClientName, options: Options): Promise<ExitCode> {
  const { applyChange, entryText, planChange } = await import('../client-install/client-file.ts')
  const client = clients[clientName]
  const { group, name = group === undefined ? 'quorate' : `quorate-${group}`, dryRun = false } = options
  if (group !== undefined && !/^\w[\w.-]*$/.test(group)) throw badUsage('--group must be the name of a group')
  if (!/^[A-Za-z0-9][\w-]{0,63}$/.test(name)) throw badUsage('give a --name of 1 to 64 characters from A-Z a-z 0-9 _ -')
  const file = fileOf(terminal, client, options)
  const key = await keyOf(terminal, clientName, options)
  const connection = forWindows(terminal, options, connectionOf(terminal, client, options))
  if (group !== undefined) await checkGroup(terminal, options, group)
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
  const backup = dryRun || action === 'none' ? null : applyChange(change, holdsKey)
  const { removed } = change
  if (options.json === true)
    printJson(terminal, { client: clientName, file, name, action, dryRun, entry: shown, removed, backup })
  if (action === 'none') say(terminal, `${file} already has the entry "${name}"`)
  else if (dryRun) say(terminal, `dry run: this would ${action} the entry "${name}" in ${file}`)
  else say(terminal, `wrote the entry "${name}" to ${file}; restart ${client.title} to load it`)
  if (backup !== null) say(terminal, `the previous file is in ${backup}`)
  if (removed.length > 0)
    say(terminal, `the entry loses what belongs to its old connection or key: ${removed.join(', ')}`)
  for (const step of furtherSteps(terminal, client, options, connection, key)) say(terminal, step)
  if (!dryRun) await checkAccess(terminal, options, connection, key, `next, in ${client.title}: ${client.signIn(name)}`)
  return exitCodes.done
}

/** What else the client needs before the entry works. */
function* furtherSteps(
  { env }: Terminal,
  client: Client,
  options: Options,
  { kind }: Connection,
  key: Key,
): Generator<string> {
  const { title, projectStep, variableProblem } = client
  if (options.project === true && projectStep !== undefined) yield `next, in ${title}: ${projectStep}`
  if (key !== null && 'variable' in key) {
    yield `${title} reads its key from ${keyVariable} in its own environment; to store a key instead, use --key-file`
    if (kind === 'http' && variableProblem !== undefined)
      yield `if ${title} gets 401, use --key-file: ${variableProblem}`
  }
  if (env['WSL_DISTRO_NAME'] && options.file === undefined && options.project !== true)
    yield `this file is inside WSL; if ${title} runs on Windows, name its file there with --file /mnt/c/...`
}

/** A Windows program starts a command of this WSL distribution through wsl.exe, which passes on only the variables in WSLENV. */
function forWindows({ env }: Terminal, { file = '' }: Options, connection: Connection): Connection {
  const distribution = env['WSL_DISTRO_NAME']
  if (connection.kind === 'http' || !distribution || !/^\/mnt\/[a-z]\//.test(file && path.resolve(file)))
    return connection
  return {
    kind: 'stdio',
    command: 'wsl.exe',
    args: ['--distribution', distribution, '--exec', connection.command, ...connection.args],
    env: { ...connection.env, WSLENV: `${keyVariable}:QUORATE_CA_FILE` },
  }
}

function fileOf({ env }: Terminal, client: Client, { file, project }: Options): string {
  if (file !== undefined) return path.resolve(file)
  const { platform } = process
  const home = env[platform === 'win32' ? 'USERPROFILE' : 'HOME'] || homedir()
  if (project !== true) return client.userFile({ platform, home, env })
  if (client.projectFile === null) throw badUsage(`${client.title} has no project file; omit --project`)
  return client.projectFile(process.cwd())
}

/** Clients take one URL and trust only public authorities. The stdio bridge adds failover and a private CA. */
function connectionOf(terminal: Terminal, client: Client, options: Options): Connection {
  const { env } = terminal
  const mcpPath = options.group === undefined ? '/mcp' : `/mcp/group/${options.group}`
  const given = urlsOf(terminal, options.url)
  const nodes = options.group === undefined ? given : given.map((url) => url.replace(/\/mcp\/?$/, ''))
  const urls = mcpUrls(nodes, mcpPath).map(({ href }) => href)
  if (options.group !== undefined && !urls.every((url) => url.endsWith(mcpPath)))
    throw badUsage("the URL already names an MCP endpoint; with --group, give the node's own URL")
  const hasPrivateCa = urls.some((url) => url.startsWith('https:')) && trustedCa(env) !== undefined
  const [url, second] = urls
  const needsBridge = second !== undefined || hasPrivateCa || client.isStdioOnly || options.bridge === true
  if (url !== undefined && !needsBridge) return { kind: 'http', url }
  return {
    kind: 'stdio',
    // A client that starts from the desktop does not have the shell's PATH or directory.
    command: process.execPath,
    args: [path.join(packageRoot, 'dist/cli/main.js'), 'stdio', '--url', urls.join(',')],
    env: hasPrivateCa ? { QUORATE_CA_FILE: path.resolve(env['QUORATE_CA_FILE'] ?? '') } : {},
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
  const unreadable = (cause: unknown): never => {
    throw new OperatingError('bad-request', 'cannot read --key-file; it takes a path, or - for stdin', {
      cause: (cause as NodeJS.ErrnoException).code,
    })
  }
  const text =
    keyFile === '-' ? await argumentText(terminal, '-') : await readFile(keyFile).then(decodeText, unreadable)
  if (!/^[!-~]+$/.test(text.trim())) throw badUsage('--key-file must hold one API key and nothing else')
  return { value: text.trim() }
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
  const env = key !== null && 'value' in key ? { ...terminal.env, [keyVariable]: key.value } : terminal.env
  const nodes = nodeUrls(terminal, options)
  // Only the bridge can use the login that this CLI has saved.
  const isAnonymous = key === null && connection.kind === 'http'
  const client = isAnonymous
    ? anonymousClient(terminal, nodes, terminal.interrupted)
    : makeClient({ ...terminal, env }, nodes.join(','))
  try {
    const { tools } = await client.call(toolList, {}, { waitMs: checkWithinMs })
    if (tools.length === 0) await checkEndpoint(terminal, client, options)
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error
    if (error.code !== 'unauthenticated' || key !== null)
      warn(terminal, `the client may fail to connect: ${describeError(error)}`)
    else if (connection.kind === 'http' && (await offersSignIn(connection.url))) say(terminal, signInStep)
    else {
      const otherwise = connection.kind === 'http' ? 'set auth.authorizationServer' : `run "${terminal.self} login"`
      warn(terminal, `the cluster requires authentication; repeat this with --key-file and --force, or ${otherwise}`)
    }
  } finally {
    await client.close()
  }
}

/** A key whose role is held to groups connects anywhere, and then lists nothing. */
async function checkEndpoint(
  terminal: Terminal,
  client: ReturnType<typeof makeClient>,
  options: Options,
): Promise<void> {
  const rights = await client.call(authWhoami, {}, { waitMs: checkWithinMs }).catch(() => null)
  // An older node reports no groups.
  if (rights?.groups === undefined) return
  const { groups } = rights
  const group = options.group ?? /\/mcp\/group\/([^/?]+)/.exec(urlsOf(terminal, options.url)[0] ?? '')?.[1]
  if (endpointsInstead(rights, group).length > 0)
    warn(
      terminal,
      `${rights.principal} reaches no server through this entry; repeat this with --group ${groups.join(' or ')}`,
    )
}

/** A client that is refused looks for the endpoint's metadata in the challenge. */
async function offersSignIn(url: string): Promise<boolean> {
  const response = await fetchOnce(url, { purpose: 'the check of access', timeoutMs: checkWithinMs }).catch(() => null)
  return response?.headers.get('www-authenticate')?.includes('resource_metadata') === true
}

function badUsage(message: string): OperatingError {
  return new OperatingError('bad-request', message)
}
