/** `quorate node metrics`. */
import type { Command } from 'commander'
import { nodeMetrics } from '../../features/observability/status/operations.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { printJson, printRows } from '../printers/printers.ts'

export function addNodeMetrics(parent: Command, context: CommandContext): void {
  talksToNode(parent.command('metrics [id]').description('show the current metrics of a node'))
    .option('--match <text>', 'show only series that contain this text')
    .action((node: string | undefined, options: NodeOptions & { readonly match?: string }) =>
      context.run(() =>
        withClient(context, options, async (client) => {
          const body = await client.call(nodeMetrics, { node, match: options.match })
          if (options.json === true) return printJson(context.terminal, body)
          printRows(context.terminal, Object.entries(body.metrics), [
            { title: 'SERIES', text: ([series]) => series, max: 200 },
            { title: 'VALUE', text: ([, value]) => String(value) },
          ])
        }),
      ),
    )
}
