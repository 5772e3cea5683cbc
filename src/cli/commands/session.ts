/** `quorate session`: list and end the sessions of MCP clients. */
import type { Command } from 'commander'
import { sessionList, sessionClose, sessionMount, sessionUnmount } from '../../features/clients/sessions/operations.ts'
import type { SessionView } from '../../features/clients/sessions/operations.ts'
import { fieldText } from '../client.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import type { ExitCode } from '../exit-codes.ts'
import { printJson, printRows, timeText, type Column } from '../printers/printers.ts'
import { say } from '../printers/terminal.ts'

export function addSession(program: Command, context: CommandContext): void {
  const session = program.command('session').description('list and close MCP client sessions')
  talksToNode(session.command('list').description('list all sessions in the cluster, oldest first')).action(
    (options: NodeOptions) => context.run(() => list(context, options)),
  )
  talksToNode(session.command('close <id>').description('close a session and cancel its calls')).action(
    (id: string, options: NodeOptions) => context.run(() => close(context, id, options)),
  )
  for (const [verb, operation] of Object.entries({ unmount: sessionUnmount, mount: sessionMount }))
    talksToNode(session.command(`${verb} <id> <server>`).description(operation.summary.toLowerCase())).action(
      (id: string, server: string, options: NodeOptions) =>
        context.run(() =>
          withClient(context, options, async (client) => {
            const body = await client.call(operation, { id, server })
            if (options.json === true) return printJson(context.terminal, body)
            say(context.terminal, `servers unmounted in session ${id}: ${body.unmounted.join(', ') || 'none'}`)
          }),
        ),
    )
}

function list(context: CommandContext, options: NodeOptions): Promise<ExitCode> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    const body = await client.call(sessionList, {})
    if (options.json === true) return printJson(terminal, body)
    const rows = body.sessions
    printRows(terminal, rows, columns)
    if (rows.length === 0) say(terminal, `no sessions: point an MCP client at ${client.url}/mcp`)
  })
}

const columns: readonly Column<SessionView>[] = [
  { title: 'SESSION', text: (row) => fieldText(row, 'id') },
  { title: 'CLIENT', text: (row) => fieldText(row, 'client') },
  { title: 'PROTOCOL', text: (row) => fieldText(row, 'protocolVersion') },
  { title: 'PATH', text: (row) => fieldText(row, 'path') },
  { title: 'SINCE', text: (row) => timeText(row.startedAt) },
  { title: 'LAST USED', text: (row) => timeText(row.lastUsedAt) },
]

function close(context: CommandContext, id: string, options: NodeOptions): Promise<ExitCode> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    const body = await client.call(sessionClose, { id })
    if (options.json === true) return printJson(terminal, body)
    say(terminal, `session ${id} is closed on every node; its client must initialize again`)
  })
}
