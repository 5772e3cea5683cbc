/** `quorate tool search` and `quorate tool show`. */
import { toolSearch, toolShow } from '../../../features/clients/tools/operations.ts'
import { fieldText, objectOf } from '../../client.ts'
import { onward, wholeNumberOption, type NodeOptions } from '../../command.ts'
import type { Invocation, Verb } from '../../node-command.ts'
import { printJsonText, printPairs, printRows } from '../../printers/printers.ts'
import { say } from '../../printers/terminal.ts'

type SearchOptions = NodeOptions & { readonly server?: string; readonly limit: string }

export function addToolDiscovery(verb: Verb): void {
  verb('search <words...>', 'find tools by name, description and parameters', search)
    .option('--server <name>', 'search only this server')
    .option('--limit <count>', 'maximum number of tools', '10')
  verb('show <name>', 'show the description and arguments of a tool', show)
}

async function search({ terminal, client, options }: Invocation<SearchOptions>, words: string[]): Promise<void> {
  const limit = wholeNumberOption('--limit', options.limit, 1)
  const { body, text } = await client.callWithText(toolSearch, {
    query: words.join(' '),
    server: options.server,
    limit,
  })
  if (options.json === true) return printJsonText(terminal, text)
  printRows(terminal, body.tools, [
    { title: 'TOOL', text: (row) => row.name, max: 64 },
    { title: 'SCORE', text: (row) => row.score.toFixed(2) },
    { title: 'DESCRIPTION', text: (row) => fieldText(objectOf(row.definition), 'description') },
  ])
  if (body.total === 0) say(terminal, `no tool matches; see all with: ${onward(terminal, options, 'tool list')}`)
  if (body.total > limit) say(terminal, `showing ${limit} of ${body.total} matches; use --limit for more`)
}

async function show({ terminal, client, options }: Invocation, name: string): Promise<void> {
  const { body, text } = await client.callWithText(toolShow, { name })
  if (options.json === true) return printJsonText(terminal, text)
  const definition = objectOf(body.definition)
  const { properties, required } = objectOf(definition['inputSchema'])
  const parameters = Object.entries(objectOf(properties)).map(([key, schema]) => {
    const { type, description, enum: values, default: fallback } = objectOf(schema)
    const notes = [
      typeof type === 'string' && type,
      Array.isArray(required) && required.includes(key) ? 'required' : 'optional',
      values !== undefined && `one of ${JSON.stringify(values)}`,
      fallback !== undefined && `default ${JSON.stringify(fallback)}`,
    ].filter(Boolean)
    return ['argument', `${key} (${notes.join(', ')}) ${typeof description === 'string' ? description : ''}`] as const
  })
  printPairs(terminal, [
    ['name', body.name],
    ['server', body.server],
    ['description', fieldText(definition, 'description')],
    ['annotations', fieldText(definition, 'annotations')],
    ...parameters,
    ...(definition['outputSchema'] === undefined
      ? []
      : [['output', JSON.stringify(definition['outputSchema'])] as const]),
  ])
}
