/** `quorate offer`: what the user can choose from with `quorate connect`. */
import type { Command } from 'commander'
import { offerShow } from '../../features/clients/offer/operations.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { withExamples } from '../help/examples.ts'
import { printJson, printRows } from '../printers/printers.ts'
import { say } from '../printers/terminal.ts'

export function addOffer(program: Command, context: CommandContext): void {
  const { terminal } = context
  const command = talksToNode(program.command('offer').description('list the servers and groups that you may use'))
  command.action((options: NodeOptions) =>
    context.run(() =>
      withClient(context, options, async (client) => {
        const offer = await client.call(offerShow, {})
        if (options.json === true) return printJson(terminal, offer)
        const rows = [
          ...offer.servers.map((each) => ({ ...each, kind: 'server', about: each.description ?? '-' })),
          ...offer.groups.map((each) => ({ ...each, kind: 'group', about: `from ${each.servers.join(', ')}` })),
        ]
        if (rows.length === 0) return say(terminal, 'the cluster has no server that you may use')
        printRows(terminal, rows, [
          { title: 'KIND', text: ({ kind }) => kind },
          { title: 'NAME', text: ({ name }) => name },
          { title: 'TOOLS', text: ({ tools }) => String(tools) },
          { title: 'DESCRIPTION', text: ({ about }) => about },
        ])
        say(terminal, `to choose for your clients: ${terminal.self} connect --servers NAMES, --group NAME or --search`)
      }),
    ),
  )
  withExamples(command, 'offer')
}
