/** `quorate server search`: lists published servers. It needs no node. */
import { sourcesOf } from '../../../config/server-files/server-json.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { printJson, printRows } from '../../printers/printers.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { Catalog, publishedText, type Published } from './catalog-client.ts'

/** The official catalog refuses a shorter search. */
const wordLengthMin = 3
const wordsMax = 5

export async function searchCatalog(terminal: Terminal, typed: readonly string[], isJson: boolean): Promise<void> {
  const { matches, isComplete } = await matchesOf(new Catalog(terminal), typed)
  const servers = matches.map((server) => ({
    id: server.name,
    version: server.version,
    status: server.status,
    sources: sourcesOf(server),
    description: server.description,
  }))
  if (!isComplete) warn(terminal, 'too many servers match, so some are missing; use a longer word')
  if (isJson) return printJson(terminal, { servers, isComplete })
  if (servers.length === 0)
    return say(terminal, `no server matches; the catalog searches only ids, so try the name of a product or its maker`)
  printRows(terminal, servers, [
    { title: 'ID', text: ({ id }) => publishedText(id), max: 200 },
    { title: 'VERSION', text: ({ version }) => publishedText(version), max: 30 },
    { title: 'RUNS AS', text: ({ sources }) => sources.join(',') || 'unsupported' },
    {
      title: 'DESCRIPTION',
      text: ({ status, description }) =>
        publishedText(status === 'active' ? description : `(${status}) ${description}`),
      max: 100,
    },
  ])
  if (terminal.stdout.isTTY === true) say(terminal, `to add one: ${terminal.self} server add NAME --catalog ID`)
}

/**
 * The API finds only one substring, and only in ids. So this searches for each word, and keeps the servers that have
 * the other words anywhere in their texts.
 */
async function matchesOf(
  catalog: Catalog,
  typed: readonly string[],
): Promise<{ matches: Published[]; isComplete: boolean }> {
  const words = [...new Set(typed.join(' ').toLowerCase().match(/\S+/g))]
  const searched = words.filter((word) => Array.from(word).length >= wordLengthMin)
  if (searched.length === 0 || words.length > wordsMax)
    throw new OperatingError(
      'bad-request',
      `give at most ${wordsMax} words, one of them with at least ${wordLengthMin} characters`,
    )
  const results = await Promise.all(searched.map((word) => catalog.search(word)))
  const byId = new Map(results.flatMap(({ servers }) => servers).map((server) => [server.name, server]))
  const isMatch = ({ name, title, description, status }: Published): boolean =>
    status !== 'deleted' && words.every((word) => `${name} ${title} ${description}`.toLowerCase().includes(word))
  const matches = [...byId.values()].filter(isMatch).sort((a, b) => (a.name < b.name ? -1 : 1))
  return { matches, isComplete: results.every(({ isComplete }) => isComplete) }
}
