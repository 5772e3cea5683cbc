/** `quorate audit`: search and verify the audit logs. */
import type { Command } from 'commander'
import {
  auditList,
  auditVerify,
  type AuditFilter,
  type AuditRecord,
} from '../../../features/security/audit/operations.ts'
import { wholeNumberOption, type CommandContext, type NodeOptions } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { allPages } from '../../pages.ts'
import { nameColumn, printRows, timeText } from '../../printers/printers.ts'
import { say, warn } from '../../printers/terminal.ts'
import { timeRange, withTimeRange, type RangeOptions } from '../../time-range.ts'
import { shownOutcome } from '../../../features/security/audit/shown-outcome.ts'

type VerifyOptions = NodeOptions & { readonly node?: string }
type ListOptions = VerifyOptions & AuditFilter & RangeOptions & { readonly limit: string }

export function addAudit(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('audit').description('search and verify the audit log'), context)
  withTimeRange(verb('list', 'list the records of all nodes, newest first; text filters accept *', list))
    .option('--principal <id>', 'who acted, such as key:ci or a name')
    .option('--kind <kind>', 'call, step, change, denial, policy or gap')
    .option('--action <name>', 'MCP method or operation, such as tools/call or key.*')
    .option('--target <name>', 'tool, URI or other object of the action')
    .option('--server <name>', 'server that was called')
    .option('--outcome <outcome>', 'ok, error, denied, rate-limited, cancelled, unknown or held')
    .option('--run <id>', 'workflow run')
    .option('--trace-id <id>', 'trace id')
    .option('--node <id>', 'node that wrote the record')
    .option('--limit <n>', 'maximum number of records', '100')
  verb('verify', 'find the first altered or missing record on each node', verify).option(
    '--node <id>',
    'verify only this node',
  )
}

async function list({ terminal, client, options, report }: Invocation<ListOptions>): Promise<void> {
  const { url: _, json: __, since, until, limit: limitText, ...filter } = options
  const limit = wholeNumberOption('--limit', limitText, 1)
  const range = timeRange(terminal, { since, until }, { hasLocalDates: true })
  const query = { ...filter, from: range.since?.time, to: range.until?.time }
  const { records, names, unreachable, enabled, next } = await allPages(
    'records',
    (page) => client.call(auditList, { ...query, ...page }, { waitMs: 0 }),
    limit,
  )
  if (records.length === 0) say(terminal, enabled ? 'no records match' : 'audit is off; set audit.enabled: true')
  for (const node of unreachable) warn(terminal, `node ${node} did not answer, so its records are not shown`)
  report({ records, names, unreachable, next }, () => {
    const fields = ['node', 'seq', 'principal', 'action', 'target'] as const
    printRows(terminal, records, [
      { title: 'TIME', text: ({ time }) => timeText(time) },
      ...fields.map((field) => ({ title: field.toUpperCase(), text: (row: AuditRecord) => String(row[field] ?? '-') })),
      { title: 'OUTCOME', text: shownOutcome },
      // The columns of a pipe keep their places.
      ...(terminal.stdout.isTTY === true ? [{ title: 'CODE', text: ({ code }: AuditRecord) => code ?? '-' }] : []),
      ...nameColumn(names),
    ])
    if (next !== undefined) say(terminal, 'more records match; raise --limit to see them')
  })
}

async function verify({ terminal, client, options, report }: Invocation<VerifyOptions>): Promise<ExitCode> {
  say(terminal, 'verifying the audit logs')
  const result = await client.call(auditVerify, { node: options.node }, { waitMs: 0 })
  const lost = result.lostLogs.map(({ node, message }) => ({ node, status: 'lost', records: 0, message }))
  report(result, () =>
    printRows(
      terminal,
      [...result.nodes, ...lost],
      [
        { title: 'NODE', text: ({ node }) => node },
        { title: 'STATUS', text: ({ status }) => status },
        { title: 'VERIFIED', text: ({ records }) => String(records) },
        { title: 'PROBLEM', text: ({ message }) => message ?? '-', max: 200 },
      ],
    ),
  )
  if (result.ok) return exitCodes.done
  return result.nodes.some(({ seq }) => seq !== undefined) ? exitCodes.failed : exitCodes.unavailable
}
