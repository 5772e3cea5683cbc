/** `quorate approval`: the inbox of held calls and waiting workflow steps. */
import { Option, type Command } from 'commander'
import { approvalStatuses, type ApprovalStatus } from '../../../features/security/approvals/core/approval.ts'
import {
  approvalApprove,
  approvalList,
  approvalReject,
  approvalShow,
} from '../../../features/security/approvals/operations.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Result } from '../../../operations/operation.ts'
import { parseExact, stringifyExact } from '../../../std/json/exact-json.ts'
import { isJson } from '../../../std/json/json-syntax.ts'
import { argumentText, onward, type CommandContext, type NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { allPages } from '../../pages.ts'
import { nameColumn, printPairs, printRows, timeText } from '../../printers/printers.ts'
import { say, warn } from '../../printers/terminal.ts'
import { approversText } from '../../../model/identity/approvers.ts'

export type Approval = Result<typeof approvalShow.output>
type ListOptions = NodeOptions & { readonly status: ApprovalStatus | 'all' }
type DecideOptions = NodeOptions & { readonly comment?: string; readonly data?: string }

export function addApproval(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('approval').description('decide held calls and waiting workflow steps'), context)
  verb('list', 'list what waits for a decision', list, 'approval list').addOption(
    new Option('--status <status>', 'approvals with this status')
      .choices([...approvalStatuses, 'all'])
      .default('pending'),
  )
  verb('show <id>', 'show an approval with its arguments', show, 'approval show 3f9c2a71b04e')
  verb('approve <id>', 'let the call or step proceed', approve, 'approval approve 3f9c2a71b04e --comment checked')
    .option('--comment <text>', 'a note for the record')
    .option('--data <json>', 'the data that a workflow step asks for (- reads stdin)')
  verb(
    'reject <id>',
    'refuse the call or step, or withdraw your own call',
    reject,
    'approval reject 3f9c2a71b04e',
  ).option('--comment <text>', 'the reason, which the caller gets')
}

export function approvalsWith(
  client: ApiClient,
  status: ListOptions['status'],
): Promise<Result<typeof approvalList.output>> {
  return allPages('approvals', ({ after }) => client.call(approvalList, { status, after }))
}

async function list({ terminal, client, options, report }: Invocation<ListOptions>): Promise<void> {
  const { status } = options
  const { approvals, names } = await approvalsWith(client, status)
  report({ approvals }, () => {
    if (approvals.length === 0) return say(terminal, status === 'all' ? 'no approvals' : `no ${status} approvals`)
    printRows(terminal, approvals, [
      { title: 'ID', text: (row) => row.id, max: 200 },
      { title: 'STATUS', text: (row) => row.status },
      { title: 'CREATED', text: (row) => timeText(row.createdAt) },
      { title: 'PRINCIPAL', text: (row) => row.principal ?? '-' },
      { title: 'POLICY', text: (row) => row.policy ?? '-' },
      { title: 'SUBJECT', text: (row) => row.tool ?? `workflow ${row.workflow}` },
      { title: 'DETAILS', text: (row) => row.message ?? argumentsText(row), max: 60 },
      ...nameColumn(names),
    ])
    const unawaited = approvals.filter(({ isCallerWaiting }) => isCallerWaiting === false).map(({ id }) => id)
    if (unawaited.length > 0)
      say(terminal, `nobody waits for ${unawaited.join(', ')}; an approved call runs all the same`)
    say(terminal, `see all of one with: ${onward(terminal, options, 'approval show ID')}`)
  })
}

async function show({ terminal, client, report }: Invocation, id: string): Promise<void> {
  report(await client.call(approvalShow, { id }), (approval) => {
    const { status, principal, tool, workflow, run, step, message, requirements, decisions, expiresAt } = approval
    const fields: (readonly [string, string | null | undefined])[] = [
      ['id', id],
      ['status', status],
      ['principal', principal],
      ['name', approval.names?.[principal ?? '']],
      ['caller', callerText(approval)],
      ['tool', tool],
      ...Object.entries(approval.headers ?? {}).map(
        ([name, value]) => ['header', visible(`${name}: ${value}`)] as const,
      ),
      ['workflow', workflow],
      ['run', run],
      ['step', step],
      ['message', message],
      ['needs', approval.roles && approversText(approval.roles)],
      ['not by', approval.allowSelf === false ? principal : null],
      ['data', approval.schema && stringifyExact(approval.schema)],
      ...requirements.map(
        (each) => ['policy', `${each.policy} (${approversText(each.roles)}${each.met ? ', met' : ''})`] as const,
      ),
      ['created', timeText(approval.createdAt)],
      ['expires', expiresAt === null ? null : timeText(expiresAt)],
      ...decisions.map(
        ({ verdict, by, at, comment }) =>
          [
            verdict,
            `${timeText(at)}${by === null ? '' : ` by ${by}`}${comment === null ? '' : `: ${comment}`}`,
          ] as const,
      ),
    ]
    printPairs(
      terminal,
      fields.flatMap(([name, value]) => (typeof value === 'string' ? [[name, value] as const] : [])),
    )
    if (approval.arguments !== null) terminal.stdout.write(`arguments:\n${argumentsText(approval, 2)}\n`)
    if (approval.prefill !== undefined) {
      terminal.stdout.write(`prefill:\n${visible(stringifyExact(approval.prefill, 2))}\n`)
      say(terminal, '"approval approve" submits these values; to change them, add --data')
    }
    if (approval.data !== undefined) terminal.stdout.write(`submitted:\n${visible(stringifyExact(approval.data, 2))}\n`)
    if (approval.otherParams !== undefined)
      terminal.stdout.write(`other params:\n${visible(stringifyExact(approval.otherParams, 2))}\n`)
  })
}

async function approve({ terminal, client, options, report }: Invocation<DecideOptions>, id: string): Promise<void> {
  const given = options.data === undefined ? undefined : await argumentText(terminal, options.data)
  if (given !== undefined && !isJson(given)) throw new OperatingError('bad-request', '--data must be JSON')
  const data = given === undefined ? undefined : parseExact(given)
  const approval = await client.call(approvalApprove, { id, comment: options.comment, data })
  for (const warning of approval.warnings ?? []) warn(terminal, warning)
  const unmet = approval.requirements.filter(({ met }) => !met).map((each) => approversText(each.roles))
  report(approval, `approved ${id}${approval.status === 'pending' ? `; it still needs ${unmet.join(', and ')}` : ''}`)
}

async function reject({ client, options, report }: Invocation<DecideOptions>, id: string): Promise<void> {
  const approval = await client.call(approvalReject, { id, comment: options.comment })
  report(approval, `${approval.status} ${id}`)
}

function callerText({ isCallerWaiting }: Approval): string | null {
  if (isCallerWaiting === null) return null
  return isCallerWaiting ? 'waits for the outcome' : 'nobody waits; an approved call runs all the same'
}

function argumentsText(approval: Approval, indent?: number): string {
  return approval.arguments === null ? '-' : visible(stringifyExact(approval.arguments, indent))
}

/** Characters that are invisible or reorder a line are escaped, so that the reader sees what the server gets. */
function visible(text: string): string {
  const escape = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  const invisible = /[\p{Cf}\p{Zl}\p{Zp}\u007F-\u009F]+/gu
  return text.replaceAll(invisible, (run) => run.replaceAll(/./gs, escape))
}
