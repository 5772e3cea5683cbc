/** `quorate upgrade`: inspect and raise the cluster's feature level. */
import type { Command } from 'commander'
import { upgradeFinalize, upgradeStatus } from '../../../features/cluster/upgrades/operations.ts'
import type { CommandContext } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printRows } from '../../printers/printers.ts'
import { say } from '../../printers/terminal.ts'

export function addUpgrade(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('upgrade').description('track and finalize a rolling upgrade'), context)
  verb('status', 'show the feature level and the nodes that still need an upgrade', (invocation) =>
    run(invocation, upgradeStatus),
  )
  verb('finalize', 'raise a held feature level; nodes cannot be downgraded afterwards', (invocation) =>
    run(invocation, upgradeFinalize),
  )
}

async function run({ terminal, client, report }: Invocation, operation: typeof upgradeStatus): Promise<void> {
  report(await client.call(operation, {}), (status) => {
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
