/** `quorate config reload`: make one running node read its configuration file again. */
import type { Command } from 'commander'
import type { ApiClient } from '../../api/client/client.ts'
import { configReload } from '../../features/cluster/reload/operations.ts'
import { serverShow } from '../../features/servers/registry/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { View } from '../../operations/operation.ts'
import { pause } from '../../std/pause.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { printJson, printPairs } from '../printers/printers.ts'
import { say, warn, type Terminal } from '../printers/terminal.ts'

export function addConfigReload(config: Command, context: CommandContext): void {
  const { terminal } = context
  const reload = config
    .command('reload')
    .description("apply the changes in a running node's file: all of them or none")
    .option('--no-wait', 'do not wait for the new processes of changed servers')
  talksToNode(reload).action((options: NodeOptions & { readonly wait: boolean }) =>
    context.run(() =>
      withClient(context, options, async (client) => {
        const result = await client.call(configReload, {})
        if (options.json === true) printJson(terminal, result)
        else printReload(terminal, result)
        if (options.wait) await awaitReplacements(terminal, client, result)
      }),
    ),
  )
}

type Reloaded = View<typeof configReload.output>
type Replacement = View<typeof serverShow.output>['replacements'][number]

const pollMs = 200

function printReload(terminal: Terminal, result: Reloaded): void {
  for (const warning of result.warnings) warn(terminal, warning)
  const kinds = ['added', 'changed', 'removed', 'settings'] as const
  const changes = kinds.flatMap((kind) => result[kind].map((name) => [kind, name] as const))
  printPairs(terminal, changes)
  say(terminal, `reloaded ${result.file}${changes.length === 0 ? '; nothing has changed' : ''}`)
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
