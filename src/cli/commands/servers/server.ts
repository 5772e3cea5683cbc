/** `quorate server`: inspect and change the MCP servers of the cluster. */
import { Option, type Command } from 'commander'
import type { View } from '../../../operations/operation.ts'
import { serverHeadroom } from '../../../features/servers/placement/operations.ts'
import {
  serverAllow,
  serverRemove,
  serverRestart,
  serverUpdate,
  serverFollow,
  serverList,
  serverLogs,
  serverMatrix,
  serverShow,
  type LogLine,
} from '../../../features/servers/management/operations.ts'
import { namesLoopback } from '../../../model/hosts.ts'
import { serverFreeNames } from '../../../features/security/trust/operations.ts'
import { defaultInstallNote, withInstallKey } from '../../../model/server/server-defaults.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import { exitCodes } from '../../exit-codes.ts'
import { onward, printsJson, wholeNumberOption, type CommandContext, type NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printJson, printJsonText } from '../../printers/printers.ts'
import {
  addWithDefaults,
  checkAddition,
  getsDefaultInstall,
  isolationWithVolume,
  namedHostsFlag,
  withAnswer,
} from './server-defaults.ts'
import { entryFrom, takesEntry, type EntryOptions } from './server-entry.ts'
import { groupOptions } from './option-groups.ts'
import { isBundleFile } from './server-file.ts'
import {
  notesOf,
  printHeadroom,
  printLogLine,
  printMatrix,
  printServer,
  printServers,
  warnOfRefusals,
  warningsOf,
} from '../../printers/server-printers.ts'
import { say, warn } from '../../printers/terminal.ts'
import { declineUntriedInstall, hasDefaultInstall, startWithoutInstall } from './install-fallback.ts'
import { followInstall, installFailure, packageWithCommand, sayPackage } from './server-package.ts'
import { takesAllowances, type SandboxOptions } from './server-sandbox.ts'
import { addLoginVerbs } from './server-login.ts'
import { withUserVolumes } from './server-user-volumes.ts'
import { withVolumeAroundSettings } from './server-volume-settings.ts'
import { addVolumeVerbs, withVolumeKey } from './server-volume.ts'
import { noteReplacedEnvironment, prepareUpload, takesUpload, type PreparedUpload } from './server-upload.ts'
import { addPinVerbs } from './server-pins.ts'
import { addRolloutVerbs, followRollout, settled } from './server-rollout.ts'
import { printPlan } from '../../printers/rollout-printers.ts'
import { listRemoved, restore } from '../security/user-files.ts'
import { withUploadedDocument } from './server-document.ts'
import { sayToolsOfVersion } from './server-tools.ts'
import { confirmLosses, consentOption } from './server-consent.ts'

export function addServer(program: Command, context: CommandContext): void {
  const server = program.command('server').description('manage MCP servers')
  const nodeVerb = verbsOf(server, context)
  const verb: ServerVerb = (usage, description, handler) =>
    nodeVerb(usage, description, (invocation, name: string = '', rest: string | string[] = []) =>
      handler({ ...invocation, name, target: [rest].flat(), words: wordsOf(program) }),
    )
  const waits = (command: Command): Command => command.option('--no-wait', 'do not wait for the server to start')

  verb('list', 'list servers and where they run', (invocation) =>
    invocation.options.removed ? listRemoved(invocation) : list(invocation),
  )
    .option('--tool <name>', 'only servers that offer this tool')
    .option('--domain <name>', 'only servers in this domain')
    .option('--capability <name[=value]>', 'only servers with this capability')
    .addOption(new Option('--health <state>', 'only servers in this state').choices(healthStates))
    .option('--all', 'also servers that are disabled in their files')
    .addOption(
      new Option('--matrix', 'show tools by servers').conflicts(['tool', 'domain', 'capability', 'health', 'all']),
    )
    .addOption(
      new Option('--removed', 'show the removed servers that can be restored, and until when').conflicts([
        'tool',
        'domain',
        'capability',
        'health',
        'all',
        'matrix',
      ]),
    )
  verb('show <name>', "show a server's definition and replicas, and explain their placement", show)
  printsJson(server.command('search <words...>').description('find published servers in the MCP Registry')).action(
    (words: string[], { json }: NodeOptions) =>
      context.run(async () => {
        await (await import('./catalog-search.ts')).searchCatalog(context.terminal, words, json === true)
        return exitCodes.done
      }),
  )
  const adding = waits(takesUpload(takesEntry(verb('add <name>', 'register a server in the whole cluster', add))))
    .addOption(
      new Option('--catalog <id[@version]>', 'add a published server that "server search" lists').conflicts([
        'file',
        'upload',
      ]),
    )
    .option('--yes', 'do not ask before adding a server from the catalog')
  const updating = waits(
    takesUpload(takesEntry(verb('update <name>', 'change keys of a registered server, replica by replica', update))),
  )
    .option('--dry-run', 'show what would change, and change nothing')
    .option('--force', 'replace all replicas at once, with no health check and no rollback')
    .option(...consentOption)
    .addOption(
      new Option(
        '--watch',
        "with --upload: deploy each change until interrupted, and print the server's stderr",
      ).conflicts(['dryRun', 'force', 'wait']),
    )
  for (const command of [adding, updating]) groupOptions(command)
  waits(takesAllowances(verb('allow <name>', "add hosts or paths to a registered server's sandbox", allow)))
  waits(verb('enable <name>', 'start a disabled server', enable))
  verb('disable <name>', 'stop a server on all nodes and keep its definition', disable)
  verb('restart <name>', 'restart every replica of a server', restart)
    .option('--rolling', 'one replica at a time, replacement first; resumes a paused rollout')
    .option('--no-wait', 'do not wait for a rolling restart, or for the search for a newer package')
  addRolloutVerbs(verb)
  verb('remove <name>', 'stop and remove a registered server', remove)
  nodeVerb('restore <name>', "bring a removed server back with its users' files", restore)
    .option('--id <n>', 'which removal to undo, from "server list --removed"; default: the last')
    .option('--yes', 'if the name was added again, give that server the files without asking')
  verb('free-names <name>', 'let other servers have the tool names that a protected server has served', freeNames)
  verb('logs <name>', "print a server's recent stderr", logs)
    .option('-f, --follow', 'keep printing new lines until interrupted')
    .option('--node <id>', 'only lines from this node')
    .option('-n, --limit <n>', 'number of recent lines, at most 1000', '100')
  verb('headroom', 'tell whether the replicas still fit after losing each node', headroom)
  addLoginVerbs(verb)
  addPinVerbs(verb)
  addVolumeVerbs(server, context)
}

/** Commander keeps the words on the root command, but does not declare that. */
function wordsOf(program: Command): readonly string[] {
  const { rawArgs = [] } = program as { readonly rawArgs?: readonly string[] }
  return rawArgs.slice(rawArgs.indexOf('server'))
}

export type ServerVerb = (
  usage: string,
  description: string,
  handler: (invocation: ServerInvocation) => Promise<void>,
) => Command

type Options = NodeOptions &
  Readonly<
    Partial<
      Record<
        | 'wait'
        | 'matrix'
        | 'removed'
        | 'follow'
        | 'all'
        | 'browser'
        | 'paste'
        | 'yes'
        | 'dryRun'
        | 'force'
        | 'rolling'
        | 'watch'
        | 'stateless'
        | 'stateful',
        boolean
      > &
        Record<'node' | 'limit' | 'port' | 'redirectUri', string>
    >
  >

/** `target` holds the arguments after the server's name. */
export type ServerInvocation = Invocation<Options> & {
  readonly name: string
  readonly target: readonly string[]
  /** The command line, from the word `server` on. */
  readonly words?: readonly string[]
  /** Set if the server is new: its entry as the user gave it, without defaults. */
  readonly newEntry?: Readonly<Record<string, unknown>> | undefined
  /** Gets the printed warning that a new server has lost a default, for the JSON of `apply`. */
  readonly onFallback?: (warning: string) => void
}

const healthStates = serverList.input.shape.health.unwrap().options
const pollMs = 200

async function list({ terminal, client, options, report }: ServerInvocation): Promise<void> {
  if (options.matrix) return report(await client.call(serverMatrix, {}), (body) => printMatrix(terminal, body))
  const { tool, domain, capability, health, all } = options as View<typeof serverList.input>
  report(await client.call(serverList, { tool, domain, capability, health, all }), (body) => {
    printServers(terminal, body.servers)
    if (body.servers.length > 0) return
    if ((tool ?? domain ?? capability ?? health) !== undefined) say(terminal, 'no server matches')
    else say(terminal, `no servers: add them under mcpServers in a node's configuration, or with "server add"`)
  })
}

async function show({ terminal, client, report, name }: ServerInvocation): Promise<void> {
  report(await client.call(serverShow, { name }), (body) => printServer(terminal, body))
}

async function headroom({ terminal, client, report }: ServerInvocation): Promise<void> {
  report(await client.call(serverHeadroom, {}), (body) => printHeadroom(terminal, body))
}

async function add(invocation: ServerInvocation): Promise<void> {
  const { terminal, client, name } = invocation
  const { entry, send } = await inputOf(invocation, 'add')
  if (send) await checkAddition(invocation, entry)
  const input = send ? await send(entry) : entry
  const installs = await getsDefaultInstall(client, input)
  const { defaults, ...added } = await addWithDefaults(invocation, installs ? withInstallKey(input, true) : input)
  if (installs) say(terminal, `server ${name} ${defaultInstallNote}`)
  for (const note of defaults) say(terminal, note)
  await awaitStart({ ...invocation, newEntry: input }, 'registered', added)
}

/** The request that the flags of `server update` stand for. Uploads only after a dry run has checked it. */
async function changeOf(invocation: ServerInvocation): Promise<{ readonly name: string }> {
  const { client, options, name } = invocation
  const { dryRun, force } = options
  const { entry, send } = await inputOf(invocation, 'update')
  const input = await withAnswer(invocation, entry)
  const isolation = await isolationWithVolume(invocation, input)
  const unpackaged = await packageWithCommand(invocation, input)
  await noteReplacedEnvironment(invocation, input)
  const flags = { dryRun, force, ...namedHostsFlag(input) }
  const change = { ...input, ...isolation, ...unpackaged, name, ...flags }
  if (!send) return change
  await client.call(serverUpdate, { ...change, dryRun: true }).catch((error: unknown) => {
    // The upload itself may give the right: whoever sends the files that a server has counts as their sender.
    if (!(error instanceof OperatingError) || error.code !== 'denied') throw error
  })
  return send(change)
}

async function update(invocation: ServerInvocation): Promise<void> {
  const { terminal, client, options, report, name } = invocation
  if (options.watch) return (await import('./server-watch.ts')).watchUpload(invocation, changeOf)
  const change = await changeOf(invocation)
  await confirmLosses(invocation, () => client.call(serverUpdate, { ...change, dryRun: true }))
  const changed = await client.call(serverUpdate, change)
  const { plan, rolloutId = null, version } = changed
  if (plan === undefined && rolloutId === null) return awaitStart(invocation, 'updated', changed)
  for (const warning of changed.warnings) warn(terminal, warning)
  sayNotes(invocation, changed)
  if (plan !== undefined) {
    report(changed, () => printPlan(terminal, plan))
    if (plan.problem !== null) throw new OperatingError('conflict', `server ${name} could not run: ${plan.problem}`)
    return say(terminal, `dry run: server ${name} is unchanged`)
  }
  if (!options.wait || rolloutId === null) return reportState(invocation, 'updating', changed)
  say(terminal, `rolling out version ${changed.rollout.version} of server ${name}`)
  await followRollout(invocation, { rolloutId, version, warnings: changed.warnings })
}

async function allow(invocation: ServerInvocation): Promise<void> {
  const { terminal, client, options, name, target } = invocation
  const { read, write, deny } = options as SandboxOptions
  const changed = await client.call(serverAllow, { name, hosts: [...target], denyHosts: deny, read, write })
  const { rolloutId, version } = changed
  if (rolloutId === null) return awaitStart(invocation, 'updated', changed)
  for (const warning of changed.warnings) warn(terminal, warning)
  if (!options.wait) return reportState(invocation, 'updating', changed)
  say(terminal, `rolling out version ${changed.rollout.version} of server ${name}`)
  await followRollout(invocation, { rolloutId, version, warnings: changed.warnings })
}

async function inputOf(invocation: ServerInvocation, verb: 'add' | 'update'): Promise<PreparedUpload> {
  const { terminal, client, name, target } = invocation
  const options = invocation.options as EntryOptions
  const bundle = options.file !== undefined && (await isBundleFile(options.file)) ? options.file : undefined
  if (bundle !== undefined && options.upload !== undefined)
    throw new OperatingError('bad-request', `${bundle} is a bundle with its own code; remove --upload`)
  const platform = process.platform === 'darwin' && namesLoopback(new URL(client.url).hostname) ? 'darwin' : 'linux'
  const given = await entryFrom(terminal, name, {
    ...options,
    target,
    platform,
    isNew: verb === 'add',
    completeVolume: (entry) => withVolumeAroundSettings({ client, name, options }, entry, verb),
  })
  const entry = bundle === undefined ? await withUploadedDocument(client, given) : given
  const uploading = { ...invocation, options: { ...invocation.options, upload: bundle ?? options.upload } }
  const prepared = await prepareUpload(uploading, entry, verb)
  const forUsers = await withUserVolumes(invocation, { ...prepared.entry, name }, verb)
  return { ...prepared, entry: await withVolumeKey(invocation, forUsers, verb) }
}

async function enable(invocation: ServerInvocation): Promise<void> {
  const { client, name } = invocation
  await awaitStart(invocation, 'enabled', await client.call(serverUpdate, { name, disabled: false }))
}

async function disable(invocation: ServerInvocation): Promise<void> {
  const disabled = await invocation.client.call(serverUpdate, { name: invocation.name, disabled: true })
  for (const warning of disabled.warnings ?? []) warn(invocation.terminal, warning)
  reportState(invocation, 'disabled', disabled)
}

async function restart(invocation: ServerInvocation): Promise<void> {
  const { terminal, client, options, name } = invocation
  const restarted = await client.call(serverRestart, { name, rolling: options.rolling })
  const { rolloutId = null } = restarted
  for (const warning of restarted.warnings ?? []) warn(terminal, warning)
  if (restarted.resolving === true && options.wait) {
    const server = await client.call(serverShow, { name })
    return awaitStart(invocation, 'restarting', { ...server, warnings: [] }, rolloutId)
  }
  if (rolloutId === null || !options.wait) return reportState(invocation, 'restarting', restarted)
  say(terminal, `server ${name} is restarting, replica by replica`)
  await followRollout(invocation, { rolloutId, version: null })
}

async function remove(invocation: ServerInvocation): Promise<void> {
  const removed = await invocation.client.call(serverRemove, { name: invocation.name })
  for (const warning of removed.warnings ?? []) warn(invocation.terminal, warning)
  reportState(invocation, 'removed', removed)
}

async function freeNames({ client, report, name }: ServerInvocation): Promise<void> {
  const body = await client.call(serverFreeNames, { name })
  report(body, body.freed === 0 ? `no name is reserved for server ${name}` : `freed the names of server ${name}`)
}

function sayNotes({ terminal }: ServerInvocation, server: View<typeof serverShow.output>): void {
  for (const note of notesOf(server)) say(terminal, `note: ${note}`)
}

function reportState({ report, name }: ServerInvocation, state: string, body: unknown): void {
  report(body, `server ${name} is ${state}`)
}

/**
 * Unless it is disabled or `--no-wait` is given, waits for a changed server: for the install of its package, and then
 * for its rollout or its start. Throws if one of these fails. `state` is a word for the messages, such as "registered".
 * `rolloutId` is that of a rolling restart.
 */
export async function awaitStart(
  invocation: ServerInvocation,
  state: string,
  changed: View<typeof serverShow.output>,
  rolloutId: number | null = null,
): Promise<void> {
  const { terminal, options, name } = invocation
  for (const warning of changed.warnings) warn(terminal, warning)
  if (!options.wait || changed.disabled) {
    sayNotes(invocation, changed)
    return reportState(invocation, state, options.wait ? await declineUntriedInstall(invocation, changed) : changed)
  }
  say(terminal, `server ${name} is ${state}; waiting for it to start`)
  const { server: installed, failed } = await followInstall(invocation, changed)
  if (failed !== null && !hasDefaultInstall(invocation)) {
    if (options.json) printJson(terminal, installed)
    throw installFailure(invocation, failed, installed.package ? 'it keeps the one that it has' : 'it cannot start')
  }
  // A newer package has become a new version.
  const started = installed.version === changed.version ? rolloutId : installed.rollout.id
  if (started !== null) {
    if (started !== rolloutId) say(terminal, `rolling out version ${installed.version} of server ${name}`)
    return followRollout(invocation, { rolloutId: started, version: installed.version })
  }
  await pause(pollMs, { signal: terminal.interrupted })
  let server = failed === null ? await settled(invocation) : installed
  if (hasDefaultInstall(invocation) && !server.isServing && server.install?.error)
    server = await startWithoutInstall(invocation, server, server.install)
  server = await declineUntriedInstall(invocation, server)
  invocation.report(server, () => printServers(terminal, [server]))
  for (const warning of warningsOf(server)) if (!changed.warnings.includes(warning)) warn(terminal, warning)
  sayNotes(invocation, server)
  sayPackage(invocation, server)
  warnOfRefusals(terminal, server)
  if (server.package && server.rollout.status === 'failed' && server.source === 'file')
    throw new OperatingError('server-failed', `server ${name} does not start with its package ${server.rollout.reason}`)
  // A version that had a rollout is older than this command.
  if (['updated', 'stored'].includes(state) && server.rollout?.status === 'none')
    await sayToolsOfVersion(invocation, server)
  if (server.isServing) return
  if (server.install?.error) throw installFailure(invocation, server.install, 'it cannot start')
  const message = `server ${name} is ${state}, but its status is ${server.status}; see: ${onward(terminal, options, `server show ${name}`)}`
  const isInstalled = hasDefaultInstall(invocation) && server.package?.dependencies
  const advice = isInstalled ? '; if it starts with uv run itself, update it with --no-install' : ''
  if (server.status === 'failed') throw new OperatingError('server-failed', message + advice)
  const isBlocked = server.replicas.length === 0 && server.pending?.blocked === true
  warn(terminal, isBlocked ? `server ${name} is ${state}, but runs nowhere: ${server.pending?.reason}` : message)
}

async function logs({ terminal, client, options, report, name }: ServerInvocation): Promise<void> {
  const query = { name, node: options.node, limit: wholeNumberOption('--limit', options.limit ?? '', 0) }
  if (options.follow) {
    for await (const { event, data } of client.stream(serverFollow, { ...query, follow: true })) {
      if (event !== 'line') continue
      if (options.json) printJsonText(terminal, data)
      else printLogLine(terminal, JSON.parse(data) as LogLine)
    }
    throw new OperatingError('timeout', `${client.url} ended the stream; try another node`)
  }
  report(await client.call(serverLogs, query), (body) => {
    for (const line of body.lines) printLogLine(terminal, line)
    if (body.unreachable.length > 0) warn(terminal, `no answer from ${body.unreachable.join(', ')}`)
    else if (body.lines.length === 0) say(terminal, `server ${name} has written nothing to stderr`)
  })
}
