/** The roles, policies and other settings in force, and where each comes from. */
import type { VNode } from 'preact'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { Card, Code, Facts, Page, Tags } from '../../components/layout.tsx'
import { Badge, Empty, Loaded, Notice } from '../../components/status.tsx'
import { matchesSearch, SearchFilter, Table } from '../../components/table.tsx'
import { formatDuration, formatNumber, missing, plural } from '../../core/format.ts'
import { listOf, objectOf, stringOf } from '../../core/json.ts'

type Setting = Output<'settings.show'>['settings'][number]
type Policy = Output<'policy.list'>['policies'][number]

/** A change of a file's `alerts` or `llm` has no event, so the page also polls. */
const live = { events: /^(?:settings|access|policies)-changed$/, everyMs: 30_000 }

export function SettingsPage(): VNode {
  const query = useQuery('settings.show', {}, live)
  const policies = useQuery('policy.list', {}, live)
  const warnings = new Set([...(query.data?.warnings ?? []), ...(policies.data?.warnings ?? [])])
  return (
    <Page
      title="Roles and settings"
      summary={
        <>
          What is in force, and where it comes from. A node's file wins over what the cluster stores. To change stored
          settings, use <code>quorate apply</code>.
        </>
      }
      actions={<SearchFilter label="Search settings" />}
    >
      {[...warnings].map((warning) => (
        <Notice key={warning} tone="warn">
          {warning}
        </Notice>
      ))}
      <Loaded query={query}>
        {({ settings, departures }) => (
          <>
            <Roles roles={settings.filter(({ section }) => section === 'auth.roles')} />
            <Card title="Policies">
              <Loaded query={policies}>{(found) => <Policies policies={found.policies} settings={settings} />}</Loaded>
            </Card>
            <Sections sections={settings.filter(({ name }) => name === null)} />
            <Departures departures={departures.filter((each) => each.settings.length > 0)} />
          </>
        )}
      </Loaded>
    </Page>
  )
}

function emptyOf(all: readonly unknown[], title: string): VNode {
  return <Empty title={all.length === 0 ? title : 'Nothing matches the search'} />
}

function matching(settings: readonly Setting[]): Setting[] {
  return settings.filter(({ key, value }) => matchesSearch(key, JSON.stringify(value ?? null)))
}

function Roles({ roles }: { roles: readonly Setting[] }): VNode {
  return (
    <Card title="Roles">
      <Table
        wraps
        rows={matching(roles)}
        keyOf={({ key }) => key}
        empty={emptyOf(roles, 'No custom roles')}
        columns={{
          Role: ({ name }) => <span class="name">{name}</span>,
          Allows: ({ value }) => <Rights role={value} />,
          Source: (setting) => <Source setting={setting} />,
        }}
      />
      <footer class="muted">The roles admin, operator, client and viewer are built in.</footer>
    </Card>
  )
}

function Rights({ role }: { role: unknown }): VNode {
  const { tools, resources, prompts, operations, groups, rateLimit } = objectOf(role)
  const { requests, perMs = 60_000 } = objectOf(rateLimit)
  const patterns = (list: unknown): VNode | null =>
    listOf(list).length === 0 ? null : <code class="wrap">{listOf(list).map(stringOf).join(', ')}</code>
  const facts = {
    Tools: patterns(tools),
    Resources: patterns(resources),
    Prompts: patterns(prompts),
    Operations: patterns(operations),
    'Only through groups': patterns(groups),
    'Rate limit': typeof requests === 'number' && `${formatNumber(requests)} in ${formatDuration(Number(perMs))}`,
  }
  return Object.values(facts).some(Boolean) ? <Facts facts={facts} /> : <span class="muted">nothing</span>
}

/** In the order in which they apply. */
function Policies({ policies, settings }: { policies: readonly Policy[]; settings: readonly Setting[] }): VNode {
  const sources = new Map(settings.flatMap((each) => (each.section === 'policies' ? [[each.name, each]] : [])))
  return (
    <Table
      wraps
      rows={policies.filter((each) => matchesSearch(each.name, each.when ?? '', effectOf(each), ...each.tools))}
      keyOf={({ name }) => name}
      empty={emptyOf(policies, 'No policies')}
      columns={{
        Policy: ({ name }) => <span class="name">{name}</span>,
        Tools: ({ tools, toolCount }) => (
          <>
            <code class="wrap">{tools.join(', ')}</code>
            <small class="block">{plural(toolCount, 'tool')} at present</small>
          </>
        ),
        When: ({ when }) => (when === null ? 'always' : <code class="wrap">{when}</code>),
        Effect: (policy) => (
          <span class="wrap">
            {effectOf(policy)}
            {policy.mode === 'report' && <small class="block">Only reported in the audit log, not enforced</small>}
          </span>
        ),
        Source: ({ name }) => <Source setting={sources.get(name)} />,
      }}
    />
  )
}

function effectOf({ deny, approval, check }: Policy): string {
  if (check !== null) return `${check.tool} checks the ${check.on}`
  if (approval === null) return `Denies: ${deny ?? ''}`
  return approval.roles.length === 0 ? 'Needs approval' : `Needs approval by ${approval.roles.join(' or ')}`
}

function Sections({ sections }: { sections: readonly Setting[] }): VNode {
  return (
    <Card title="Sign-in, alerts, model and audit">
      <Table
        wraps
        rows={matching(sections)}
        keyOf={({ key, nodes }) => `${key} ${nodes.join()}`}
        empty={emptyOf(sections, 'All have their defaults')}
        columns={{
          Section: ({ key }) => <span class="name">{key}</span>,
          Value: ({ value }) => (value === null ? 'Its node does not answer' : <Code value={value} />),
          Source: (setting) => <Source setting={setting} />,
        }}
      />
    </Card>
  )
}

function Source({ setting }: { setting: Setting | undefined }): VNode {
  if (setting === undefined) return <>{missing}</>
  const { source, nodes, stored } = setting
  if (source === 'stored') return <Badge state="stored" tone="good" />
  const isLost = source === 'lost-file'
  const copy = { no: 'not stored', same: 'also stored', different: 'overrides another stored value' }[stored]
  return (
    <>
      <Badge state={isLost ? 'lost file' : 'file'} tone={isLost || stored === 'different' ? 'warn' : 'idle'} />
      <small class="block wrap">
        of {nodes.join(', ')}; {copy}
      </small>
    </>
  )
}

function Departures({ departures }: Pick<Output<'settings.show'>, 'departures'>): VNode | null {
  if (departures.length === 0) return null
  return (
    <Card title="What would leave with a node">
      <Table
        wraps
        rows={departures}
        keyOf={({ node }) => node}
        columns={{
          Node: ({ node }) => <span class="name">{node}</span>,
          'Only in its file': ({ settings }) => <Tags tags={settings} />,
        }}
      />
      <footer class="muted">
        <code>quorate config adopt --node ID</code> stores a file's settings, but not its API keys, servers or groups.
      </footer>
    </Card>
  )
}
