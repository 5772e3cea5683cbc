/** The history of a workflow. */
import type { VNode } from 'preact'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { ActionButton } from '../../components/forms.tsx'
import { Card, Code } from '../../components/layout.tsx'
import { ManagedNotice } from '../../components/managed.tsx'
import { Loaded, RefreshFailure } from '../../components/status.tsx'
import { actionsColumn, Table } from '../../components/table.tsx'
import { formatTime, missing } from '../../core/format.ts'

type Version = Output<'workflow.history'>['versions'][number]

export function WorkflowVersions({ name }: { name: string }): VNode {
  const query = useQuery('workflow.history', { name, consistency: 'stale' }, { events: /^workflow-/, everyMs: 60_000 })
  return (
    <Card title="Versions">
      <RefreshFailure query={query} subject="versions" />
      <Table
        rows={query.data?.versions.toReversed() ?? []}
        keyOf={({ version }) => version}
        columns={{
          Version: ({ version, current }) => (current ? `${version} (current)` : version),
          Changed: ({ changed }) => <span class="clamp">{changed.join(', ')}</span>,
          By: ({ by }) => by ?? missing,
          At: ({ at }) => formatTime(at),
          ...actionsColumn<Version>(
            ['workflow.rollback'],
            ({ version, current }) =>
              !current && (
                <ActionButton
                  operation="workflow.rollback"
                  input={() => ({ name, version })}
                  label="Roll back"
                  subject={`to version ${version}`}
                  done={({ warnings }) => [`Version ${version} restored`, ...warnings.slice(0, 3)].join('. ')}
                >
                  <ManagedNotice kind="workflow" name={name} />
                  <p>
                    This definition becomes a new version. Runs that a schedule or a webhook starts then act as you. If
                    someone else applied the current version, a webhook needs a new secret.
                  </p>
                  <EarlierDefinition name={name} version={version} />
                </ActionButton>
              ),
          ),
        }}
      />
    </Card>
  )
}

function EarlierDefinition({ name, version }: { name: string; version: number }): VNode {
  const query = useQuery('workflow.history', { name, version }, { everyMs: 600_000 })
  return <Loaded query={query}>{({ yaml }) => <Code value={yaml} />}</Loaded>
}
