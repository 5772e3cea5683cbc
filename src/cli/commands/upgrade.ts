/** `quorate upgrade`: inspect and raise the cluster's feature level. */
import type { Command } from 'commander'
import { upgradeFinalize, upgradeStatus } from '../../features/cluster/upgrades/operations.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import type { ExitCode } from '../exit-codes.ts'
import { printJson, printRows } from '../printers/printers.ts'
import { say } from '../printers/terminal.ts'

export function addUpgrade(program: Command, context: CommandContext): void {
  const upgrade = program.command('upgrade').description('track and finalize a rolling upgrade')
  talksToNode(
    upgrade.command('status').description('show the feature level and the nodes that still need an upgrade'),
  ).action((options: NodeOptions) => context.run(() => run(context, upgradeStatus, options)))
  talksToNode(
    upgrade.command('finalize').description('raise a held feature level; nodes cannot be downgraded afterwards'),
  ).action((options: NodeOptions) => context.run(() => run(context, upgradeFinalize, options)))
}

function run(context: CommandContext, operation: typeof upgradeStatus, options: NodeOptions): Promise<ExitCode> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    const status = await client.call(operation, {})
    if (options.json === true) return printJson(terminal, status)
    printRows(terminal, status.nodes, [
      { title: 'NODE', text: ({ id }) => id },
      { title: 'VERSION', text: ({ version }) => version ?? '-' },
      { title: 'SUPPORTS', text: ({ supports }) => String(supports ?? '-') },
      { title: 'STATE', text: ({ state }) => state },
    ])
    say(terminal, `the cluster is at feature level ${status.featureLevel} of ${status.supportedLevel}`)
    for (const step of status.nextSteps) say(terminal, `next: ${step}`)
  })
}
