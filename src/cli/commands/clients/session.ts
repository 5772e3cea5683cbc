/** `quorate session`: list and end the sessions of MCP clients. */
import type { Command } from 'commander'
import {
  sessionList,
  sessionClose,
  sessionMount,
  sessionUnmount,
  type SessionView,
} from '../../../features/clients/sessions/operations.ts'
import { fieldText } from '../../client.ts'
import type { CommandContext } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { nameColumn, printRows, timeText, type Column } from '../../printers/printers.ts'
import { say, warnOfUnreachable } from '../../printers/terminal.ts'

export function addSession(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('session').description('list and close MCP client sessions'), context)
  verb('list', 'list all sessions in the cluster, oldest first', list)
  verb('close <id>', 'close a session and cancel its calls', close)
  for (const [name, operation] of Object.entries({ unmount: sessionUnmount, mount: sessionMount }))
    verb(
      `${name} <id> <server>`,
      operation.summary.toLowerCase(),
      async ({ client, report }, id: string, server: string) => {
        const body = await client.call(operation, { id, server })
        report(body, `servers unmounted in session ${id}: ${body.unmounted.join(', ') || 'none'}`)
      },
    )
}

async function list({ terminal, client, report }: Invocation): Promise<void> {
  report(await client.call(sessionList, {}), (body) => {
    warnOfUnreachable(terminal, body.unreachable ?? [])
    const rows = body.sessions.map((session) => ({ ...session, principal: session.principal ?? null }))
    const hasPrincipals = rows.some(({ principal }) => principal !== null)
    printRows(terminal, rows, [...columns, ...(hasPrincipals ? [principalColumn] : []), ...nameColumn(body.names)])
    if (rows.length === 0) say(terminal, `no sessions: point an MCP client at ${client.url}/mcp`)
  })
}

type Row = Omit<SessionView, 'principal'> & { readonly principal: string | null }

const principalColumn: Column<Row> = { title: 'PRINCIPAL', text: ({ principal }) => principal ?? '-' }

const columns: readonly Column<Row>[] = [
  { title: 'SESSION', text: (row) => fieldText(row, 'id') },
  { title: 'CLIENT', text: (row) => fieldText(row, 'client') },
  { title: 'PROTOCOL', text: (row) => fieldText(row, 'protocolVersion') },
  { title: 'PATH', text: (row) => fieldText(row, 'path') },
  { title: 'SINCE', text: (row) => timeText(row.startedAt) },
  { title: 'LAST USED', text: (row) => timeText(row.lastUsedAt) },
]

async function close({ client, report }: Invocation, id: string): Promise<void> {
  const body = await client.call(sessionClose, { id })
  report(body, `session ${id} is closed on every node; its client must initialize again`)
}
