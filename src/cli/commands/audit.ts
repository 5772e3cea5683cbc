/** `quorate audit`: search and verify the audit logs. */
import type { Command } from 'commander'
import { auditList, auditVerify, type AuditFilter, type AuditRecord } from '../../features/security/audit/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { talksToNode, wholeNumberOption, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { parseDuration } from '../../std/duration.ts'
import { exitCodes, type ExitCode } from '../exit-codes.ts'
import { nameColumn, printJson, printRows, timeText } from '../printers/printers.ts'
import { say, warn } from '../printers/terminal.ts'

type VerifyOptions = NodeOptions & { readonly node?: string }
type ListOptions = VerifyOptions &
  AuditFilter & { readonly since?: string; readonly until?: string; readonly limit: string }

export function addAudit(program: Command, context: CommandContext): void {
  const audit = program.command('audit').description('search and verify the audit log')
  talksToNode(audit.command('list').description('list the records of all nodes, newest first; text filters accept *'))
    .option('--principal <id>', 'who acted, such as key:ci or a name')
    .option('--kind <kind>', 'call, step, change, denial, policy or gap')
    .option('--action <name>', 'MCP method or operation, such as tools/call or key.*')
    .option('--target <name>', 'tool, URI or other object of the action')
    .option('--server <name>', 'server that was called')
    .option('--outcome <outcome>', 'ok, error, denied, rate-limited, cancelled or unknown')
    .option('--run <id>', 'workflow run')
    .option('--trace-id <id>', 'trace id')
    .option('--node <id>', 'node that wrote the record')
    .option('--since <time>', 'an ISO 8601 time, or an age such as 30m')
    .option('--until <time>', 'an ISO 8601 time, or an age such as 30m')
    .option('--limit <n>', 'maximum number of records', '100')
    .action((options: ListOptions) => context.run(() => list(context, options)))
  talksToNode(audit.command('verify').description('find the first altered or missing record on each node'))
    .option('--node <id>', 'verify only this node')
    .action((options: VerifyOptions) => context.run(() => verify(context, options)))
}

function list(context: CommandContext, options: ListOptions): Promise<ExitCode> {
  const { terminal } = context
  const { url: _, json, since, until, limit: limitText, ...filter } = options
  const limit = wholeNumberOption('--limit', limitText, 1)
  const query = { ...filter, from: timeOption('--since', since), to: timeOption('--until', until) }
  return withClient(context, options, async (client) => {
    const records: AuditRecord[] = []
    const unreachable = new Set<string>()
    let names: Readonly<Record<string, string>> | undefined
    let next: string | undefined
    do {
      const input = { ...query, limit: Math.min(1000, limit - records.length), after: next }
      const page = await client.call(auditList, input, { waitMs: 0 })
      records.push(...page.records)
      names = page.names ? { ...names, ...page.names } : names
      for (const node of page.unreachable) unreachable.add(node)
      next = page.next
      if (records.length === 0)
        say(terminal, page.enabled ? 'no records match' : 'audit is off; set audit.enabled: true')
    } while (next !== undefined && records.length < limit)
    for (const node of unreachable) warn(terminal, `node ${node} did not answer, so its records are not shown`)
    if (json === true) return printJson(terminal, { records, names, unreachable: [...unreachable], next })
    const fields = ['node', 'seq', 'principal', 'action', 'target', 'outcome'] as const
    printRows(terminal, records, [
      { title: 'TIME', text: ({ time }) => timeText(time) },
      ...fields.map((field) => ({ title: field.toUpperCase(), text: (row: AuditRecord) => String(row[field] ?? '-') })),
      ...nameColumn(names),
    ])
    if (next !== undefined) say(terminal, 'more records match; raise --limit to see them')
  })
}

async function verify(context: CommandContext, options: VerifyOptions): Promise<ExitCode> {
  const { terminal } = context
  let code: ExitCode = exitCodes.done
  await withClient(context, options, async (client) => {
    say(terminal, 'verifying the audit logs')
    const result = await client.call(auditVerify, { node: options.node }, { waitMs: 0 })
    if (!result.ok) code = result.nodes.some(({ seq }) => seq !== undefined) ? exitCodes.failed : exitCodes.unavailable
    if (options.json === true) return printJson(terminal, result)
    // An older node does not send the field.
    const { lostLogs = [] } = result as Partial<typeof result>
    const lost = lostLogs.map(({ node, message }) => ({ node, status: 'lost', records: 0, message }))
    printRows<{ node: string; status: string; records: number; message?: string | undefined }>(
      terminal,
      [...result.nodes, ...lost],
      [
        { title: 'NODE', text: ({ node }) => node },
        { title: 'STATUS', text: ({ status }) => status },
        { title: 'VERIFIED', text: ({ records }) => String(records) },
        { title: 'PROBLEM', text: ({ message }) => message ?? '-', max: 200 },
      ],
    )
  })
  return code
}

function timeOption(name: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  const time = /^\d{4}-\d\d/.test(text) ? Date.parse(text) : Date.now() - (parseDuration(text) ?? NaN)
  if (!Number.isNaN(time)) return time
  throw new OperatingError(
    'bad-request',
    `${name} must be an ISO 8601 time or an age such as 30m, got ${JSON.stringify(text)}`,
  )
}
