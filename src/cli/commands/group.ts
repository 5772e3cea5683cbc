/** `quorate group`: curated servers. */
import path from 'node:path'
import type { Command } from 'commander'
import type { ApiClient } from '../../api/client/client.ts'
import { groupApply, groupDelete, groupList, groupShow } from '../../features/clients/groups/operations.ts'
import { groupNamePattern } from '../../model/group.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { isObject } from '../../std/is-object.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { withExamples } from '../help/examples.ts'
import { printJson, printPairs, printRows } from '../printers/printers.ts'
import { harmless, say, warn, type Terminal } from '../printers/terminal.ts'
import { readDefinitionText } from './workflow-file.ts'

type Options = NodeOptions & { readonly definition?: boolean }
type Invocation = { readonly terminal: Terminal; readonly client: ApiClient; readonly options: Options }

export function addGroup(program: Command, context: CommandContext): void {
  const group = program.command('group').description('serve chosen tools at /mcp/group/{name}')
  const verb = (usage: string, about: string, work: (on: Invocation, ...args: string[]) => Promise<void>): Command => {
    const command = talksToNode(group.command(usage).description(about))
    return command.action(() => {
      const options = command.opts<Options>()
      const { terminal } = context
      context.run(() => withClient(context, options, (client) => work({ terminal, client, options }, ...command.args)))
    })
  }
  withExamples(
    verb('apply <name-or-file> [file]', 'create or replace a group from a YAML or JSON file (- reads stdin)', apply),
    'group apply support.yaml # The file names the group',
    'group apply support tools.yaml',
  )
  withExamples(verb('list', 'list groups', list), 'group list')
  withExamples(
    verb('show <name>', 'show the tools that a group serves', show).option('--definition', 'print its YAML instead'),
    'group show support',
  )
  withExamples(verb('delete <name>', 'delete a group that "group apply" created', remove), 'group delete support')
}

async function apply({ terminal, client, options }: Invocation, first: string, second?: string): Promise<void> {
  const file = second ?? first
  const definition = await readDefinitionText(terminal, file)
  for (const name of second === undefined ? await namesIn(file, definition) : [first]) {
    const applied = await client.call(groupApply, { name, definition })
    for (const warning of applied.warnings) warn(terminal, `group ${name}: ${warning}`)
    if (options.json === true) printJson(terminal, applied)
    else say(terminal, `group ${name} is served at ${applied.path}; tools: ${applied.toolCount}`)
  }
}

/** The entries of `groups`, as in a configuration file; or else the `name` key; or else the name of the file. */
async function namesIn(file: string, text: string): Promise<string[]> {
  const { value } = (await import('../../config/document/parse.ts')).parseDocument(text)
  const { groups, name = path.parse(file).name } = isObject(value) ? value : {}
  if (isObject(groups) && Object.keys(groups).length > 0) return Object.keys(groups)
  if (typeof name === 'string' && name !== '-' && groupNamePattern.test(name)) return [name]
  throw new OperatingError('bad-request', `the group needs a valid name; use: quorate group apply NAME ${file}`)
}

async function list({ terminal, client, options }: Invocation): Promise<void> {
  let page = await client.call(groupList, { limit: 1000 })
  const groups = [...page.groups]
  while (page.next !== undefined) {
    page = await client.call(groupList, { limit: 1000, after: page.next })
    groups.push(...page.groups)
  }
  if (options.json === true) return printJson(terminal, { groups })
  printRows(terminal, groups, [
    { title: 'NAME', text: ({ name }) => name },
    { title: 'SOURCE', text: ({ source }) => source },
    { title: 'DISCOVERY', text: ({ discovery }) => discovery },
    { title: 'TOOLS', text: ({ toolCount }) => String(toolCount) },
    { title: 'SERVERS', text: ({ servers }) => servers.join(',') || '-' },
  ])
  for (const { name, warnings } of groups) for (const warning of warnings) warn(terminal, `group ${name}: ${warning}`)
  if (groups.length === 0) say(terminal, 'there are no groups; create one with "quorate group apply"')
}

async function show({ terminal, client, options }: Invocation, name: string): Promise<void> {
  const shown = await client.call(groupShow, { name })
  if (options.json === true) return printJson(terminal, shown)
  for (const warning of shown.warnings) warn(terminal, warning)
  if (options.definition === true) {
    // In the bundle, a dynamically imported CommonJS package has only a default export.
    const { stringify } = (await import('yaml')).default
    return void terminal.stdout.write(harmless(terminal.stdout, stringify(shown.definition ?? {}, { lineWidth: 0 })))
  }
  printPairs(terminal, [
    ['path', shown.path],
    ['source', shown.source],
    ['discovery', shown.discovery],
  ])
  terminal.stdout.write('\n')
  printRows(terminal, shown.tools, [
    { title: 'NAME', text: (tool) => tool.name },
    { title: 'TOOL', text: ({ tool }) => tool },
    { title: 'FIXED ARGUMENTS', text: ({ fixed }) => fixed.join(',') || '-' },
  ])
}

async function remove({ terminal, client, options }: Invocation, name: string): Promise<void> {
  const result = await client.call(groupDelete, { name })
  for (const warning of result.warnings ?? []) warn(terminal, warning)
  if (options.json === true) printJson(terminal, result)
  else say(terminal, `deleted group ${name}`)
}
