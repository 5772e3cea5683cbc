/** The list of groups, and the page of one group. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { ApiError, call } from '../../client/api.ts'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link, rememberPage, route } from '../../client/router.ts'
import { basePath } from '../../client/storage.ts'
import { Editor, type Finding } from '../../components/editor.tsx'
import { ActionButton, Dialog, DialogButton, Field, toast, type FormValues } from '../../components/forms.tsx'
import { Card, Code, Facts, Page, Tags } from '../../components/layout.tsx'
import { ManagedNotice } from '../../components/managed.tsx'
import { Badge, Empty, Loaded, Notice } from '../../components/status.tsx'
import { CursorPager, PagedTable, pageSize, Table } from '../../components/table.tsx'
import { plural } from '../../core/format.ts'
import { listOf, printJson, stringOf } from '../../core/json.ts'
import { locate } from '../../core/workflow-text.ts'
import { ChangePreview } from '../../components/consequences.tsx'

type Group = Output<'group.show'>

const onGroupEvents = { events: /^groups-/, everyMs: 15_000 }

const template = `instructions: When to use these tools
include: ['server__*']
# tools:
#   find_ticket:
#     tool: tracker__search
#     description: Finds a ticket
#     arguments: { project: SUP }
`

export function GroupsPage(): VNode {
  const { after } = route.value.parameters
  const query = useQuery('group.list', { limit: pageSize, after, consistency: 'stale' }, onGroupEvents)
  const create = (
    <DialogButton needs="group.apply" label="New group" variant="primary">
      <GroupDialog />
    </DialogButton>
  )
  return (
    <Page title="Groups" summary="Curated sets of tools, each at its own MCP endpoint." actions={create}>
      <Card title="Definitions">
        <Loaded query={query}>
          {({ groups }) => (
            <Table
              rows={groups}
              keyOf={({ name }) => name}
              empty={<Empty title="No groups yet">A group shows an agent only the tools that it needs.</Empty>}
              numeric={['Tools']}
              columns={{
                Group: ({ name, warnings }) => (
                  <div class="row">
                    <a class="name" href={link('groups', name)}>
                      {name}
                    </a>
                    {warnings.length > 0 && <Badge tone="warn" state={plural(warnings.length, 'warning')} />}
                  </div>
                ),
                Endpoint: ({ path }) => <code>{path}</code>,
                Servers: ({ servers }) => <span class="clamp">{servers.join(', ')}</span>,
                Source: ({ source }) => source,
                Tools: ({ toolCount }) => toolCount,
              }}
            />
          )}
        </Loaded>
        <CursorPager next={query.data?.next} />
      </Card>
    </Page>
  )
}

export function GroupPage({ id: name }: { id: string }): VNode {
  const query = useQuery('group.show', { name, consistency: 'stale' }, onGroupEvents)
  const { data } = query
  const actions = data && data.source !== 'file' && (
    <>
      <DialogButton needs="group.apply" label="Edit">
        <GroupDialog group={data} />
      </DialogButton>
      {data.source === 'api' && (
        <ActionButton
          operation="group.delete"
          input={() => ({ name })}
          label="Delete"
          subject={name}
          variant="danger"
          done="Group deleted"
          onDone={() => location.assign(link('groups'))}
        >
          <ManagedNotice kind="group" name={name} />
          Clients of {data.path} lose the tools that this definition gives them. This cannot be undone.
          <ChangePreview change={{ groups: { [name]: null } }} />
        </ActionButton>
      )}
    </>
  )
  return (
    <Page title={name} actions={actions}>
      <Loaded query={query}>{(group) => <GroupDetail group={group} />}</Loaded>
    </Page>
  )
}

function GroupDetail({ group: { path, source, discovery, warnings, tools, definition } }: { group: Group }): VNode {
  const endpoint = <code class="wrap">{location.origin + basePath + path}</code>
  return (
    <>
      {warnings.length > 0 && <Notice tone="warn">{warnings.join('\n')}</Notice>}
      <div class="card padded">
        <Facts facts={{ Endpoint: endpoint, Discovery: discovery, Source: source }} />
      </div>
      <div class="split">
        <Card title={plural(tools.length, 'tool')}>
          <PagedTable
            wraps
            rows={tools}
            keyOf={({ name }) => name}
            empty={<Empty title="No running server has a tool of this group" />}
            columns={{
              Name: ({ name, description }) => (
                <>
                  <span class="name">{name}</span>
                  <span class="clamp muted">{description}</span>
                </>
              ),
              Calls: ({ tool }) => <a href={link('tools', tool)}>{tool}</a>,
              'Fixed arguments': ({ fixed }) => fixed.length > 0 && <Tags tags={fixed} />,
              Defaults: ({ defaults }) => defaults.length > 0 && <Tags tags={defaults} />,
            }}
          />
        </Card>
        <Card title="Definition">
          {definition ? (
            <div class="padded">
              <Code value={definition} />
            </div>
          ) : (
            <Empty title="No definition">
              Its servers name it under <code>groups</code>.
            </Empty>
          )}
          {source === 'file' && (
            <footer>
              <small>
                To change it, edit the nodes' configuration files and run <code>quorate config reload</code>.
              </small>
            </footer>
          )}
        </Card>
      </div>
    </>
  )
}

function GroupDialog({ group }: { group?: Group }): VNode {
  const [before] = useState(group ? printJson(group.definition ?? {}) : template)
  const [text, setText] = useState(before)
  const [ifRevision, setRevision] = useState(group?.revision ?? 0)
  const [current, setCurrent] = useState<Group | null>(null)
  const [findings, setFindings] = useState<readonly Finding[]>([])
  const save = async ({ name: entered = '' }: FormValues): Promise<void> => {
    const name = group?.name ?? entered.trim()
    const isOnPage = rememberPage()
    setFindings([])
    try {
      await call('group.apply', { name, definition: text, ifRevision })
    } catch (cause) {
      throw cause instanceof ApiError ? await explain(cause, name) : cause
    }
    toast.value = 'Group saved'
    if (isOnPage()) location.assign(link('groups', name))
  }
  const explain = async (cause: ApiError, name: string): Promise<Error> => {
    const problems = listOf(cause.details.problems).map((problem) => locate(stringOf(problem)))
    setFindings(problems)
    if (problems.length > 0) return new Error('The definition is not valid, so nothing was saved.', { cause })
    if (cause.code !== 'revision-mismatch') return cause
    if (group === undefined) return new Error('This group already exists. Edit it, or choose another name.', { cause })
    const theirs = await call('group.show', { name })
    setCurrent(theirs)
    setRevision(theirs.revision ?? 0)
    return new Error('The group was changed after you opened it, so nothing was saved.', { cause })
  }
  return (
    <Dialog
      title={group ? `Edit ${group.name}` : 'New group'}
      label={current ? 'Overwrite' : 'Save'}
      variant={current ? 'danger' : 'primary'}
      isWide
      isEdited={text !== before}
      onSubmit={save}
    >
      {group && <ManagedNotice kind="group" name={group.name} />}
      {group === undefined && (
        <Field label="Name" hint="Clients connect to /mcp/group/NAME.">
          <input name="name" required />
        </Field>
      )}
      <Editor
        label="Definition"
        hint="YAML or JSON. Comments are not stored. Viewers can read it, so keep secrets out."
        value={text}
        findings={findings}
        onInput={setText}
      />
      {current && <Code label="Current definition" value={current.definition} />}
    </Dialog>
  )
}
