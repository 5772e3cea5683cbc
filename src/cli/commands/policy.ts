/** `quorate policy`: list the policies, and explain their decision about a call. */
import type { Command } from 'commander'
import { policyList, policyTest } from '../../features/security/policies/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { RawJson } from '../../operations/raw-json.ts'
import { isJson } from '../../std/json-syntax.ts'
import { asJsonText, jsonKind } from '../../std/json-text.ts'
import { argumentText, talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import type { ExitCode } from '../exit-codes.ts'
import { withExamples } from '../help/examples.ts'
import { printPairs, printJson, printRows } from '../printers/printers.ts'
import { say } from '../printers/terminal.ts'

type TestOptions = NodeOptions & {
  readonly args: string
  readonly principal?: string
  readonly role?: string[]
  readonly claims?: string
}

export function addPolicy(program: Command, context: CommandContext): void {
  const policy = program.command('policy').description('list and test the policies for tool calls')
  withExamples(talksToNode(policy.command('list').description('list the policies in force')), 'policy list').action(
    (options: NodeOptions) => context.run(() => list(context, options)),
  )
  withExamples(
    talksToNode(policy.command('test <tool>').description('explain what the policies would do with a call')),
    `policy test pay__refund --args '{"amount":250}' --principal key:agent`,
  )
    .option('--args <json>', 'arguments as a JSON object (- reads stdin)', '{}')
    .option('--principal <id>', 'the caller, such as key:ci (default: you)')
    .option('--role <role>', 'a role of the caller (repeatable)', (role, roles: string[] | undefined) => [
      ...(roles ?? []),
      role,
    ])
    .option('--claims <json>', `the claims of the caller's token, such as '{"tenant":"a"}'`)
    .action((tool: string, options: TestOptions) => context.run(() => test(context, tool, options)))
}

function list(context: CommandContext, options: NodeOptions): Promise<ExitCode> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    const body = await client.call(policyList, {})
    if (options.json === true) return printJson(terminal, body)
    if (body.policies.length === 0) say(terminal, 'no policies; add them under "policies" in the configuration')
    else
      printRows(terminal, body.policies, [
        { title: 'POLICY', text: (row) => row.name },
        { title: 'ACTION', text: (row) => (row.check ? `check ${row.check.on}` : row.approval ? 'approval' : 'deny') },
        { title: 'MODE', text: (row) => row.mode },
        { title: 'TOOLS', text: (row) => row.tools.join(',') },
        { title: 'MATCHED', text: (row) => String(row.toolCount) },
        { title: 'FROM', text: (row) => row.nodes.join(',') || 'stored' },
        { title: 'WHEN', text: (row) => row.when ?? '-', max: 100 },
      ])
    for (const warning of body.warnings) say(terminal, `warning: ${warning}`)
  })
}

async function test(context: CommandContext, tool: string, options: TestOptions): Promise<ExitCode> {
  const { terminal } = context
  const args = await argumentText(terminal, options.args)
  if (!isJson(args) || jsonKind(args) !== 'object')
    throw new OperatingError('bad-request', '--args must be a JSON object')
  const { role: roles } = options
  if (options.claims !== undefined && !(isJson(options.claims) && jsonKind(options.claims) === 'object'))
    throw new OperatingError('bad-request', '--claims must be a JSON object')
  const claims = options.claims === undefined ? undefined : (JSON.parse(options.claims) as Record<string, unknown>)
  const principal = (roles ?? claims) ? { id: options.principal ?? 'anonymous', roles, claims } : options.principal
  return withClient(context, options, async (client) => {
    const body = await client.call(policyTest, { tool, arguments: new RawJson(asJsonText(args)), principal })
    if (options.json === true) return printJson(terminal, body)
    printPairs(terminal, [
      ['decision', body.decision],
      ['tool', body.tool],
      ['principal', `${body.principal.id} (roles: ${body.principal.roles.join(', ') || 'none'})`],
    ])
    if (body.policies.length === 0) return say(terminal, 'no policy names this tool')
    printRows(terminal, body.policies, [
      { title: 'POLICY', text: (row) => row.name },
      { title: 'MODE', text: (row) => row.mode },
      { title: 'EFFECT', text: (row) => row.effect },
      { title: 'REASON', text: (row) => row.reason ?? `false: ${row.when}`, max: 400 },
    ])
    // An older node sends none.
    for (const warning of body.warnings ?? []) say(terminal, `warning: ${warning}`)
  })
}
