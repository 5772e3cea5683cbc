/** Everyone who uses the cluster: their roles, last use and holdings, and their removal. */
import type { VNode } from 'preact'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link, route } from '../../client/router.ts'
import { ActionButton } from '../../components/forms.tsx'
import { Card, Facts, Page, Tags } from '../../components/layout.tsx'
import { Badge, Empty, Loaded, Unreachable } from '../../components/status.tsx'
import { CursorPager, pageSize, SearchFilter, Table } from '../../components/table.tsx'
import { formatTime, missing, optional } from '../../core/format.ts'
import { ChangeRoles, Holdings, lagging } from './person.tsx'

type Person = Output<'person.show'>

const options = { events: /^access-/ }

export function PeoplePage(): VNode {
  const { q: search, after } = route.value.parameters
  const query = useQuery('person.list', { search, after, limit: pageSize }, options)
  return (
    <Page title="People" summary="API keys, and the users of the issuer who have made a request.">
      <Unreachable nodes={query.data?.unreachable} />
      <Card title="Keys and users" actions={<SearchFilter label="Name or principal" />}>
        <Loaded query={query}>
          {({ people }) => (
            <Table
              rows={people}
              keyOf={({ id }) => id}
              empty={<Empty title="Nobody found" />}
              columns={{
                Principal: ({ id }) => (
                  <a class="name" href={link('people', id)}>
                    {id}
                  </a>
                ),
                Name: ({ name }) => <bdi>{name ?? missing}</bdi>,
                Status: ({ status }) => <Badge state={status} />,
                Roles: ({ roles }) => <Tags tags={roles} />,
                'Last use': ({ lastUsedAt }) => optional(lastUsedAt, formatTime),
              }}
            />
          )}
        </Loaded>
        <CursorPager next={query.data?.next} />
      </Card>
    </Page>
  )
}

export function PersonPage({ id }: { id: string }): VNode {
  const query = useQuery('person.show', { id }, options)
  const { data } = query
  return (
    <Page title={id} badge={data && <Badge state={data.status} />} actions={data && <Actions person={data} />}>
      <Unreachable nodes={data?.unreachable} />
      <Loaded query={query}>
        {({ id: principal, name, roles, lastUsedAt, removedAt, removedBy, holdings, removal }) => (
          <Card title="Person">
            <Facts
              facts={{
                Name: name && <bdi>{name}</bdi>,
                Roles: roles.join(', ') || 'none',
                'Last use': <a href={link('audit', '', { principal })}>{optional(lastUsedAt, formatTime)}</a>,
                Removed: removedAt && `${formatTime(removedAt)} by ${removedBy}`,
              }}
            />
            <div class="stack padded">
              <Holdings title={removedAt ? 'Left behind' : 'Holds'} holdings={holdings} />
              {removedAt !== null && <RunsToUndo runs={removal.runsToUndo} />}
            </div>
          </Card>
        )}
      </Loaded>
    </Page>
  )
}

function Actions({ person: { id, name, source, status, roles, removal, isLastAdmin } }: { person: Person }): VNode {
  if (status === 'removed' && source !== 'key')
    return (
      <ActionButton operation="person.readmit" label="Readmit" subject={id} input={() => ({ id })} done="Readmitted">
        Their tokens work again. They start with no accounts, files or grants.
      </ActionButton>
    )
  return (
    <>
      {source === 'key' && status === 'active' && <ChangeRoles name={name ?? ''} roles={roles} />}
      <ActionButton
        operation="person.remove"
        label="Remove"
        subject={id}
        variant="danger"
        input={({ force }) => ({ id, force: force === undefined ? undefined : true })}
        done={({ unconfirmed, warnings }) => ['Removed', ...warnings].join('; ') + lagging(unconfirmed)}
      >
        {source === 'key' ? 'The key is revoked.' : 'Their tokens are refused until you readmit them.'}
        <Holdings title="This ends" holdings={removal.ends} />
        <Holdings title="It pauses" holdings={removal.pauses} />
        <Holdings title="It leaves behind" holdings={removal.stays} />
        <RunsToUndo runs={removal.runsToUndo} />
        {isLastAdmin && (
          <label>
            <input type="checkbox" name="force" required /> No other admin is known. Remove them anyway.
          </label>
        )}
      </ActionButton>
    </>
  )
}

function RunsToUndo({ runs }: { runs: Person['removal']['runsToUndo'] }): VNode {
  const lines = runs.map(({ id, steps }) => ({ kind: 'runs' as const, text: `${steps.join(', ')} in run ${id}` }))
  return <Holdings title="Steps to undo by hand" holdings={lines} />
}
