/** `quorate config reload`: make one running node read its configuration file again. */
import type { Command } from 'commander'
import { configReload } from '../../features/cluster/reload/operations.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { printJson, printPairs } from '../printers/printers.ts'
import { say, warn } from '../printers/terminal.ts'

export function addConfigReload(config: Command, context: CommandContext): void {
  const { terminal } = context
  const reload = config.command('reload').description("apply the changes in a running node's file: all of them or none")
  talksToNode(reload).action((options: NodeOptions) =>
    context.run(() =>
      withClient(context, options, async (client) => {
        const result = await client.call(configReload, {})
        if (options.json === true) return printJson(terminal, result)
        for (const warning of result.warnings) warn(terminal, warning)
        const kinds = ['added', 'changed', 'removed', 'settings'] as const
        const changes = kinds.flatMap((kind) => result[kind].map((name) => [kind, name] as const))
        printPairs(terminal, changes)
        say(terminal, `reloaded ${result.file}${changes.length === 0 ? '; nothing has changed' : ''}`)
        if (result.changed.length > 0)
          say(
            terminal,
            'a changed server keeps its old process until the new one is healthy; "server show" tells if it fails',
          )
      }),
    ),
  )
}
