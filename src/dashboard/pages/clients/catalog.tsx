/** The searchable list that resources and prompts share. */
import type { VNode } from 'preact'
import { route } from '../../client/router.ts'
import { Card, Tags } from '../../components/layout.tsx'
import { Empty } from '../../components/status.tsx'
import { matchesSearch, PagedTable, SearchFilter, SelectFilter } from '../../components/table.tsx'
import { plural } from '../../core/format.ts'
import { objectOf, stringOf } from '../../core/json.ts'

type Item = { name: string; href: string; server: string; definition: unknown; tags: readonly string[] }

export function descriptionOf(definition: unknown): string {
  const { description, title } = objectOf(definition)
  return stringOf(description) || stringOf(title)
}

export function Catalog({
  noun,
  tagsHeading,
  items,
}: {
  noun: string
  tagsHeading: string
  items: readonly Item[]
}): VNode {
  const { server } = route.value.parameters
  const shown = items.filter(
    (item) => (!server || item.server === server) && matchesSearch(item.name, descriptionOf(item.definition)),
  )
  const filters = (
    <>
      <SearchFilter label={`Search ${noun}s`} />
      <SelectFilter name="server" options={items.map((item) => item.server)} />
    </>
  )
  const empty =
    items.length > 0 ? (
      <Empty title={`No ${noun} matches`} />
    ) : (
      <Empty title={`No ${noun}s`}>No running server has a {noun} that your role may use.</Empty>
    )
  return (
    <Card title={plural(shown.length, noun)} actions={filters}>
      <PagedTable
        rows={shown}
        keyOf={({ href }) => href}
        empty={empty}
        columns={{
          Name: ({ name, href, definition }) => (
            <>
              <a class="wrap" href={href}>
                <strong>{name}</strong>
              </a>
              <span class="clamp muted">{descriptionOf(definition)}</span>
            </>
          ),
          Server: (item) => <span class="nowrap">{item.server}</span>,
          [tagsHeading]: ({ tags }) => <Tags tags={tags.filter(Boolean)} />,
        }}
      />
    </Card>
  )
}
