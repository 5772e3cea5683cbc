/** `quorate group`: a group serves chosen tools of several servers at an endpoint of its own. */
import path from 'node:path'
import type { Command } from 'commander'
import { stringify } from 'yaml'
import { groupApply, groupDelete, groupList, groupShow } from '../../../features/clients/groups/operations.ts'
import { groupNamePattern } from '../../../model/server/group.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'
import type { CommandContext, NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { allPages } from '../../pages.ts'
import { printJson, printPairs, printRows } from '../../printers/printers.ts'
import { harmless, say, warn } from '../../printers/terminal.ts'
import { readDefinitionText } from '../workflows/workflow-file.ts'

type Options = NodeOptions & { readonly definition?: boolean }

export function addGroup(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('group').description('serve chosen tools at /mcp/group/{name}'), context)
  const examples = ['group apply support.yaml # The file names the group', 'group apply support tools.yaml']
  verb(
    'apply <name-or-file> [file]',
    'create or replace a group from a YAML or JSON file (- reads stdin)',
    apply,
    ...examples,
  )
  verb('list', 'list groups', list, 'group list')
  verb('show <name>', 'show the tools that a group serves', show, 'group show support').option(
    '--definition',
    'print its YAML instead',
  )
  verb('delete <name>', 'delete a group that "group apply" created', remove, 'group delete support')
}

async function apply({ terminal, client, report }: Invocation, first: string, second?: string): Promise<void> {
  const file = second ?? first
  const definition = await readDefinitionText(terminal, file)
  for (const name of second === undefined ? await namesIn(file, definition) : [first]) {
    const applied = await client.call(groupApply, { name, definition })
    for (const warning of applied.warnings) warn(terminal, `group ${name}: ${warning}`)
    report(applied, `group ${name} is served at ${applied.path}; tools: ${applied.toolCount}`)
  }
}

/** The entries of `groups`, as in a configuration file; or else the `name` key; or else the name of the file. */
async function namesIn(file: string, text: string): Promise<string[]> {
  const { value } = (await import('../../../config/document/parse.ts')).parseDocument(text)
  const { groups, name = path.parse(file).name } = isObject(value) ? value : {}
  if (isObject(groups) && Object.keys(groups).length > 0) return Object.keys(groups)
  if (typeof name === 'string' && name !== '-' && groupNamePattern.test(name)) return [name]
  throw new OperatingError('bad-request', `the group needs a valid name; use: quorate group apply NAME ${file}`)
}

async function list({ terminal, client, report }: Invocation): Promise<void> {
  const { groups } = await allPages('groups', (page) => client.call(groupList, page))
  report({ groups }, () => {
    printRows(terminal, groups, [
      { title: 'NAME', text: ({ name }) => name },
      { title: 'SOURCE', text: ({ source }) => source },
      { title: 'DISCOVERY', text: ({ discovery }) => discovery },
      { title: 'TOOLS', text: ({ toolCount }) => String(toolCount) },
      { title: 'SERVERS', text: ({ servers }) => servers.join(',') || '-' },
    ])
    for (const { name, warnings } of groups) for (const warning of warnings) warn(terminal, `group ${name}: ${warning}`)
    if (groups.length === 0) say(terminal, 'there are no groups; create one with "quorate group apply"')
  })
}

async function show({ terminal, client, options }: Invocation<Options>, name: string): Promise<void> {
  const shown = await client.call(groupShow, { name })
  if (options.json === true) return printJson(terminal, shown)
  for (const warning of shown.warnings) warn(terminal, warning)
  if (options.definition === true)
    return void terminal.stdout.write(harmless(terminal.stdout, stringify(shown.definition ?? {}, { lineWidth: 0 })))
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

async function remove({ terminal, client, report }: Invocation, name: string): Promise<void> {
  const result = await client.call(groupDelete, { name })
  for (const warning of result.warnings ?? []) warn(terminal, warning)
  report(result, `deleted group ${name}`)
}
