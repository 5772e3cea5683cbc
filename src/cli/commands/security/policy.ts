/** `quorate policy`: list the policies, and explain their decision about a call. */
import type { Command } from 'commander'
import { policyList, policyTest, type ToolAccess } from '../../../features/security/policies/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { RawJson } from '../../../operations/raw-json.ts'
import { isJson } from '../../../std/json/json-syntax.ts'
import { asJsonText, jsonKind } from '../../../std/json/json-text.ts'
import { argumentText, type CommandContext, type NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printPairs, printRows } from '../../printers/printers.ts'
import { oneLine, say, warn, type Terminal } from '../../printers/terminal.ts'

type TestOptions = NodeOptions & {
  readonly args: string
  readonly principal?: string
  readonly role?: string[]
  readonly claims?: string
}

export function addPolicy(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('policy').description('list and test the policies for tool calls'), context)
  verb('list', 'list the policies in force', list, 'policy list')
  const example = `policy test pay__refund --args '{"amount":250}' --principal key:agent`
  verb('test <tool>', 'explain what the policies would do with a call, and what hides its tool', test, example)
    .option('--args <json>', 'arguments as a JSON object (- reads stdin)', '{}')
    .option('--principal <id>', 'the caller, such as key:ci (default: you)')
    .option('--role <role>', 'a role of the caller (repeatable)', (role, roles: string[] | undefined) => [
      ...(roles ?? []),
      role,
    ])
    .option('--claims <json>', `the claims of the caller's token, such as '{"tenant":"a"}'`)
}

async function list({ terminal, client, report }: Invocation): Promise<void> {
  report(await client.call(policyList, {}), (body) => {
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

async function test({ terminal, client, options, report }: Invocation<TestOptions>, tool: string): Promise<void> {
  const args = await argumentText(terminal, options.args)
  if (!isJson(args) || jsonKind(args) !== 'object')
    throw new OperatingError('bad-request', '--args must be a JSON object')
  const { role: roles } = options
  if (options.claims !== undefined && !(isJson(options.claims) && jsonKind(options.claims) === 'object'))
    throw new OperatingError('bad-request', '--claims must be a JSON object')
  const claims = options.claims === undefined ? undefined : (JSON.parse(options.claims) as Record<string, unknown>)
  const principal = (roles ?? claims) ? { id: options.principal ?? 'anonymous', roles, claims } : options.principal
  report(await client.call(policyTest, { tool, arguments: new RawJson(asJsonText(args)), principal }), (body) => {
    printPairs(terminal, [
      ['decision', body.decision],
      ['tool', body.tool],
      ['principal', `${body.principal.id} (roles: ${body.principal.roles.join(', ') || 'none'})`],
    ])
    sayAccess(terminal, body.principal.id, body.access)
    if (body.policies.length === 0) return say(terminal, 'no policy names this tool')
    printRows(terminal, body.policies, [
      { title: 'POLICY', text: (row) => row.name },
      { title: 'MODE', text: (row) => row.mode },
      { title: 'EFFECT', text: (row) => row.effect },
      { title: 'REASON', text: (row) => row.reason ?? `false: ${row.when}`, max: 400 },
    ])
    for (const warning of body.warnings) say(terminal, `warning: ${warning}`)
  })
}

function sayAccess(terminal: Terminal, principal: string, access: ToolAccess | undefined): void {
  if (access === undefined) return say(terminal, 'the decision covers only the policies; roles were not checked')
  const { isAllowed, endpoints, hiddenBy } = access
  const places = endpoints.map(({ path, name, isSearched }) => `${path} as ${name}${isSearched ? ' (by search)' : ''}`)
  if (isAllowed) say(terminal, oneLine(`${principal} finds the tool at ${places.join(', ')}`))
  else
    warn(
      terminal,
      oneLine(`the tool exists, but ${principal} can neither see nor call it, whatever the policies decide`),
    )
  for (const { message } of hiddenBy) say(terminal, `  ${oneLine(message)}`)
}
