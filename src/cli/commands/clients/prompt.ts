/** `quorate prompt`: list prompts and render one. */
import type { Command } from 'commander'
import { promptGet } from '../../../features/clients/resources/operations.ts'
import { promptList } from '../../../features/clients/tools/operations.ts'
import { parseObject } from '../../../mcp/protocol/json-rpc.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { fieldText, listOf, objectOf } from '../../client.ts'
import { argumentText, type CommandContext, type NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printJsonText, printRows } from '../../printers/printers.ts'
import { harmless, say } from '../../printers/terminal.ts'
import { ofServer } from '../servers/server-filter.ts'

type ListOptions = NodeOptions & { readonly server?: string }
type GetOptions = NodeOptions & { readonly args: string }

export function addPrompt(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('prompt').description('list and render prompts'), context)
  verb('list', 'list the prompts of all servers', list).option('--server <name>', 'only the prompts of this server')
  verb('get <name>', 'render a prompt and print its messages', get).option(
    '--args <json>',
    'arguments as a JSON object of strings (- reads stdin)',
    '{}',
  )
}

async function list({ terminal, client, options, report }: Invocation<ListOptions>): Promise<void> {
  const argumentsOf = (definition: unknown): string[] =>
    listOf(definition, 'arguments').map((each) => fieldText(each, 'name') + (each['required'] === true ? '' : '?'))
  const all = await client.call(promptList, {})
  const body = { ...all, prompts: await ofServer(client, all.prompts, options.server) }
  report(body, () => {
    printRows(terminal, body.prompts, [
      { title: 'PROMPT', text: (row) => row.name, max: 64 },
      { title: 'SERVER', text: (row) => row.server },
      { title: 'ARGUMENTS', text: (row) => argumentsOf(row.definition).join(',') || '-' },
      { title: 'DESCRIPTION', text: (row) => fieldText(objectOf(row.definition), 'description') },
    ])
    if (body.prompts.length === 0) say(terminal, 'no server lists a prompt')
  })
}

async function get({ terminal, client, options }: Invocation<GetOptions>, name: string): Promise<void> {
  // The node checks that the values are strings.
  const args = parseObject(await argumentText(terminal, options.args)) as Record<string, string> | undefined
  if (args === undefined)
    throw new OperatingError('bad-request', `--args must be a JSON object, for example '{"name":"value"}'`)
  const response = await client.callWithText(promptGet, { name, arguments: args }, { waitMs: 0 })
  if (options.json === true) return printJsonText(terminal, response.text)
  for (const message of listOf(response.body.result, 'messages')) {
    const content = objectOf(message['content'])
    const { text } = objectOf(content['resource'] ?? content)
    const shown = typeof text === 'string' ? text : `[${fieldText(content, 'type')}; use --json for the content]`
    terminal.stdout.write(harmless(terminal.stdout, `${fieldText(message, 'role')}: ${shown}\n`))
  }
}
