/** `quorate config reload`: make running nodes read their configuration files again. */
import { Option, type Command } from 'commander'
import type { ApiClient } from '../../../api/client/client.ts'
import { nodeList } from '../../../features/cluster/membership/operations.ts'
import { configReload } from '../../../features/cluster/reload/operations.ts'
import { serverShow } from '../../../features/servers/management/operations.ts'
import { describeError, OperatingError, type ErrorCode } from '../../../model/operating-error.ts'
import type { View } from '../../../operations/operation.ts'
import { pause } from '../../../std/pause.ts'
import { withExamples } from '../../help/examples.ts'
import { onward, type CommandContext, type NodeOptions } from '../../command.ts'
import { talksToNode, type Invocation } from '../../node-command.ts'
import { printJson, printPairs } from '../../printers/printers.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { requestReload } from '../../supervisor.ts'

export function addConfigReload(config: Command, context: CommandContext): void {
  const reload = config
    .command('reload')
    .description("apply the changes in a running node's file")
    .option('--node <id>', 'reload this node instead of the one that answers')
    .addOption(new Option('--all', 'reload every node, one after another').conflicts('node'))
    .option('--no-wait', 'do not wait for the new processes of changed servers')
    .addOption(
      new Option('--socket <file>', 'the path of "start --reload-socket"').conflicts(['node', 'all']).hideHelp(),
    )
  talksToNode(reload, context, async (invocation: Invocation<ReloadOptions>) => {
    const { terminal, options, report } = invocation
    if (options.socket === undefined) return (options.all ? reloadAll : reloadOne)(invocation)
    report(await requestReload(options.socket, terminal.interrupted), (result) => printReload(terminal, result, false))
  })
  withExamples(reload, 'config reload --all', 'config reload --node n2')
}

async function reloadOne({ terminal, client, options, report }: Invocation<ReloadOptions>): Promise<void> {
  const result = await client.call(configReload, { node: options.node })
  report(result, () => printReload(terminal, result, false))
  if (options.node === undefined && result.node !== undefined)
    say(
      terminal,
      `only ${result.node} has reloaded; for every node, run: ${onward(terminal, options, 'config reload --all')}`,
    )
  if (options.wait) await awaitReplacements(terminal, client, result)
}

/** Nodes have their own files, so a failure on one does not stop the others. */
async function reloadAll({ terminal, client, options }: Invocation<ReloadOptions>): Promise<void> {
  const { members } = await client.call(nodeList, {})
  const nodes: Reloaded[] = []
  const skipped: string[] = []
  const failures: { node: string; code: ErrorCode; message: string }[] = []
  for (const { id: node } of members) {
    try {
      const result = await client.call(configReload, { node })
      nodes.push(result)
      if (options.json !== true) printReload(terminal, result, true)
      if (options.wait) await awaitReplacements(terminal, client, result)
    } catch (error) {
      if (!(error instanceof OperatingError) || error.code === 'cancelled') throw error
      if (error.details?.['hasFile'] === false) skipped.push(node)
      else failures.push({ node, code: error.code, message: describeError(error) })
    }
  }
  if (options.json === true) printJson(terminal, { nodes, skipped, failures })
  if (skipped.length > 0) warn(terminal, `no configuration file to reload on ${skipped.join(', ')}`)
  const [first] = failures
  if (first === undefined) return
  const lines = failures.map(({ node, message }) => `\n  ${node}: ${message}`)
  throw new OperatingError(
    first.code,
    `the reload failed on ${failures.length} of ${members.length} nodes:${lines.join('')}`,
  )
}

type ReloadOptions = NodeOptions & {
  readonly wait: boolean
  readonly all?: boolean
  readonly node?: string
  readonly socket?: string
}
type Reloaded = View<typeof configReload.output>
type Replacement = View<typeof serverShow.output>['replacements'][number]

const pollMs = 200

function printReload(terminal: Terminal, result: Reloaded, isOneOfMany: boolean): void {
  for (const warning of result.warnings) warn(terminal, warning)
  const kinds = ['added', 'changed', 'removed', 'settings'] as const
  const changes = kinds.flatMap((kind) =>
    result[kind].map((name) => [isOneOfMany ? `${result.node}.${kind}` : kind, name] as const),
  )
  printPairs(terminal, changes)
  say(
    terminal,
    `reloaded ${result.file}${result.node === undefined ? '' : ` on ${result.node}`}${changes.length === 0 ? '; nothing has changed' : ''}`,
  )
}

/** Throws if the node keeps the old process of a changed server. The node bounds each start. */
async function awaitReplacements(
  terminal: Terminal,
  client: ApiClient,
  { node, replacing = [] }: Reloaded,
): Promise<void> {
  const replacementOf = async (name: string): Promise<Replacement | undefined> => {
    try {
      return (await client.call(serverShow, { name })).replacements.find((each) => each.node === node)
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error
      // The reload itself has succeeded, also for a caller who may not read servers.
      warn(terminal, `cannot tell whether server ${name} was replaced: ${error.message}`)
      return undefined
    }
  }
  const failures: string[] = []
  for (const name of replacing) {
    let replacement = await replacementOf(name)
    if (replacement?.state === 'starting') say(terminal, `waiting for the new process of server ${name} to be healthy`)
    while (replacement?.state === 'starting') {
      await pause(pollMs, { signal: terminal.interrupted })
      replacement = await replacementOf(name)
    }
    if (replacement?.state !== 'failed' || replacement.failure === null) continue
    const { reason, stderr } = replacement.failure
    if (stderr.length > 0) say(terminal, `\nlast stderr of the new process of server ${name}:`)
    for (const line of stderr) say(terminal, `  ${line}`)
    failures.push(`server ${name} still runs its previous definition on ${node}: ${reason}`)
  }
  if (failures.length > 0)
    throw new OperatingError('server-failed', `${failures.join('; ')}; correct the file and reload again`)
}
