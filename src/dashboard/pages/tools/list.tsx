/** The tool catalog and its search. */
import type { VNode } from 'preact'
import { Card, Page, Tags } from '../../components/layout.tsx'
import { Empty, ErrorNotice, Loaded } from '../../components/status.tsx'
import { PagedTable, SearchFilter, SelectFilter } from '../../components/table.tsx'
import { plural } from '../../core/format.ts'
import { objectOf, stringOf } from '../../core/json.ts'
import { useDebounced, useQuery } from '../../client/query.ts'
import { link, route } from '../../client/router.ts'
import { hintsOf } from './tool.tsx'

export function ToolsPage(): VNode {
  const { q = '', server } = route.value.parameters
  const text = useDebounced(q.trim())
  const catalog = useQuery('tool.list', {}, { everyMs: 30_000 })
  const search = useQuery('tool.search', text ? { query: text, server, limit: 50 } : null, { everyMs: 30_000 })
  const all = catalog.data?.tools ?? []
  // Matches by name come first; the node's ranked search adds matches by description.
  const named = all.filter(
    (tool) => (!server || tool.server === server) && tool.name.toLowerCase().includes(text.toLowerCase()),
  )
  const tools = [...new Map([...named, ...(search.data?.tools ?? [])].map((tool) => [tool.name, tool])).values()]
  const filters = (
    <>
      <SearchFilter label="Search tools" />
      <SelectFilter name="server" options={all.map((tool) => tool.server)} />
    </>
  )
  const isSearching = text !== '' && !search.data && !search.error
  const empty =
    all.length > 0 ? (
      <Empty title={isSearching ? 'Searching…' : 'No tool matches'} />
    ) : (
      <Empty title="No tools">No running server has a tool that your role may use.</Empty>
    )
  return (
    <Page title="Tools" summary="The catalog as your MCP clients see it. Open a tool to try it.">
      <Loaded query={catalog}>
        {() => (
          <Card title={plural(tools.length, 'tool')} actions={filters}>
            {text && <ErrorNotice error={search.error} />}
            <PagedTable
              rows={tools}
              keyOf={({ name }) => name}
              empty={empty}
              columns={{
                Tool: ({ name }) => (
                  <a class="name" href={link('tools', name)}>
                    {name}
                  </a>
                ),
                Description: ({ definition }) => (
                  <span class="clamp muted">{stringOf(objectOf(definition).description)}</span>
                ),
                Server: (tool) => <span class="nowrap">{tool.server}</span>,
                Hints: ({ definition }) => <Tags tags={hintsOf(definition)} />,
              }}
            />
          </Card>
        )}
      </Loaded>
    </Page>
  )
}
