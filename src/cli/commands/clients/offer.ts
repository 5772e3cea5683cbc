/** `quorate offer`: what the user can choose from with `quorate connect`. */
import type { Command } from 'commander'
import { offerShow } from '../../../features/clients/offer/operations.ts'
import type { CommandContext } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printRows } from '../../printers/printers.ts'
import { say } from '../../printers/terminal.ts'

export function addOffer(program: Command, context: CommandContext): void {
  verbsOf(program, context)('offer', 'list the servers and groups that you may use', show, 'offer')
}

async function show({ terminal, client, report }: Invocation): Promise<void> {
  report(await client.call(offerShow, {}), (offer) => {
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
  })
}
