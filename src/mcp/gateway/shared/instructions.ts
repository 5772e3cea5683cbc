/** The `instructions` of an endpoint that combines servers. */
import type { Catalog, CatalogScope } from '../../routing/catalog.ts'

const preamble =
  'This endpoint combines the MCP servers of a cluster. A prefixed tool or prompt name has the form server__name.'

/** Clients put instructions into every prompt. */
const charactersMax = 32_000
/** A share of less than this would say nothing. */
const serversMax = 100

/** `lists` and `catalog` are the caller's view, so a server of which it can use nothing is not mentioned. */
export function combinedInstructions({ servers }: Pick<Catalog, 'servers'>, lists: CatalogScope): string {
  const { curation, tools, prompts, resources, resourceTemplates } = lists
  if (typeof curation?.instructions === 'string') return curation.instructions
  const usable = new Set(
    [tools, prompts, resources, resourceTemplates].flatMap(({ entries }) => entries.map(({ server }) => server)),
  )
  const sections = [...lists.servers].flatMap((server) => {
    const text = servers.get(server)?.instructions?.trim() ?? ''
    return text === '' || !usable.has(server) ? [] : [{ server, heading: `\n\n## ${server}\n\n`, text }]
  })
  const shown = sections.slice(0, serversMax)
  const omitted = sections.length - shown.length
  const ending = omitted === 0 ? '' : `\n\n[The instructions of ${omitted} more servers are omitted.]`
  const fixed = [preamble, ending, ...shown.map(({ heading }) => heading)].join('').length
  const share = fairShare(
    shown.map(({ text }) => text.length),
    charactersMax - fixed,
  )
  const texts = shown.map(({ server, heading, text }) => {
    if (text.length <= share) return heading + text
    const note = `\n[Shortened; /mcp/${server} has the whole text.]`
    return heading + text.slice(0, share - note.length).replace(/[\uD800-\uDBFF]$/, '') + note
  })
  return preamble + texts.join('') + ending
}

/** The length to which the longest texts must be cut, so that all fit and the short ones stay whole. */
function fairShare(lengths: readonly number[], total: number): number {
  let left = total
  for (const [index, length] of lengths.toSorted((a, b) => a - b).entries()) {
    const share = Math.floor(left / (lengths.length - index))
    if (length > share) return share
    left -= length
  }
  return Infinity
}
