/** `quorate grant`: the MCP clients that users have allowed to act for them. */
import type { Command } from 'commander'
import { grantList, grantRevoke } from '../../../features/security/authorization-server/operations.ts'
import type { CommandContext, NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { allPages } from '../../pages.ts'
import { nameColumn, printRows, timeText } from '../../printers/printers.ts'
import { say, warn } from '../../printers/terminal.ts'

type ListOptions = NodeOptions & { readonly principal?: string }

export function addGrant(program: Command, context: CommandContext): void {
  const grant = program.command('grant').description('list and revoke the access that users gave to MCP clients')
  const verb = verbsOf(grant, context)
  verb('list', "list your grants, or everyone's if you are an admin", list).option(
    '--principal <id>',
    'only those of one principal, such as key:ada',
  )
  verb('revoke <id>', 'revoke a grant on all nodes', revoke)
}

async function list({ terminal, client, options, report }: Invocation<ListOptions>): Promise<void> {
  const { principal } = options
  const { isEnabled, grants, names } = await allPages('grants', (page) =>
    client.call(grantList, { principal, ...page }),
  )
  report({ isEnabled, grants, names }, () => {
    printRows(terminal, grants, [
      { title: 'ID', text: ({ id }) => id },
      { title: 'PRINCIPAL', text: ({ principal }) => principal },
      { title: 'CLIENT', text: ({ client }) => client },
      { title: 'REDIRECTS TO', text: ({ redirectsTo }) => redirectsTo },
      { title: 'ENDPOINT', text: ({ endpoint }) => endpoint },
      { title: 'REFRESHED', text: ({ refreshedAt }) => timeText(refreshedAt) },
      ...nameColumn(names),
    ])
    if (!isEnabled)
      say(terminal, 'the cluster neither issues nor accepts tokens of its own; see auth.authorizationServer')
    else if (grants.length === 0) say(terminal, 'there are no grants; one appears when a user allows an MCP client')
  })
}

async function revoke({ terminal, client, report }: Invocation, id: string): Promise<void> {
  report(await client.call(grantRevoke, { id }), (result) => {
    say(terminal, `revoked grant ${id}`)
    for (const node of result.unconfirmed)
      warn(terminal, `node ${node} did not confirm; it may accept the tokens until it reaches the leader again`)
  })
}
