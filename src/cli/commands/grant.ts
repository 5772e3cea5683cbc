/** `quorate grant`: the MCP clients that users have allowed to act for them. */
import type { Command } from 'commander'
import { grantList, grantRevoke } from '../../features/security/authorization-server/operations.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import type { ExitCode } from '../exit-codes.ts'
import { nameColumn, printJson, printRows, timeText } from '../printers/printers.ts'
import { say, warn } from '../printers/terminal.ts'

type ListOptions = NodeOptions & { readonly principal?: string }

export function addGrant(program: Command, context: CommandContext): void {
  const grant = program.command('grant').description('list and revoke the access that users gave to MCP clients')
  talksToNode(grant.command('list').description("list your grants, or everyone's if you are an admin"))
    .option('--principal <id>', 'only those of one principal, such as key:ada')
    .action((options: ListOptions) => context.run(() => list(context, options)))
  talksToNode(grant.command('revoke <id>').description('revoke a grant on all nodes')).action(
    (id: string, options: NodeOptions) => context.run(() => revoke(context, id, options)),
  )
}

function list(context: CommandContext, options: ListOptions): Promise<ExitCode> {
  const { terminal } = context
  const filter = { principal: options.principal, limit: 1000 }
  return withClient(context, options, async (client) => {
    let page = await client.call(grantList, filter)
    const grants = [...page.grants]
    let { names } = page
    while (page.next !== undefined) {
      page = await client.call(grantList, { ...filter, after: page.next })
      grants.push(...page.grants)
      names = page.names ? { ...names, ...page.names } : names
    }
    if (options.json === true) return printJson(terminal, { isEnabled: page.isEnabled, grants, names })
    printRows(terminal, grants, [
      { title: 'ID', text: ({ id }) => id },
      { title: 'PRINCIPAL', text: ({ principal }) => principal },
      { title: 'CLIENT', text: ({ client }) => client },
      { title: 'REDIRECTS TO', text: ({ redirectsTo }) => redirectsTo },
      { title: 'ENDPOINT', text: ({ endpoint }) => endpoint },
      { title: 'REFRESHED', text: ({ refreshedAt }) => timeText(refreshedAt) },
      ...nameColumn(names),
    ])
    if (!page.isEnabled)
      say(terminal, 'the cluster neither issues nor accepts tokens of its own; see auth.authorizationServer')
    else if (grants.length === 0) say(terminal, 'there are no grants; one appears when a user allows an MCP client')
  })
}

function revoke(context: CommandContext, id: string, options: NodeOptions): Promise<ExitCode> {
  return withClient(context, options, async (client) => {
    const result = await client.call(grantRevoke, { id })
    if (options.json === true) return printJson(context.terminal, result)
    say(context.terminal, `revoked grant ${id}`)
    for (const node of result.unconfirmed)
      warn(context.terminal, `node ${node} did not confirm; it may accept the tokens until it reaches the leader again`)
  })
}
