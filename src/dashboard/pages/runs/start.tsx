/** Starting a workflow, and what the Workflows pages show to someone who may not read definitions. */
import type { VNode } from 'preact'
import { call } from '../../client/api.ts'
import { useQuery } from '../../client/query.ts'
import { link, rememberPage, route } from '../../client/router.ts'
import { may } from '../../client/session.ts'
import { toast } from '../../components/forms.tsx'
import { Card, Page } from '../../components/layout.tsx'
import { SchemaForm } from '../../components/schema-form.tsx'
import { Empty, Loaded } from '../../components/status.tsx'
import { CursorPager, pageSize, Table } from '../../components/table.tsx'
import { RunList } from './list.tsx'

const refresh = { everyMs: 30_000 }

export function StartCard({ name, schema }: { name: string; schema: unknown }): VNode {
  const start = async (inputs: unknown): Promise<void> => {
    const isOnPage = rememberPage()
    const { id } = await call('workflow.run', { name, inputs })
    if (isOnPage() && may('run.show')) location.assign(link('runs', id))
    else toast.value = `Run started: ${name}`
  }
  return (
    <Card title="Inputs">
      <SchemaForm schema={schema} isPlain submitLabel="Start run" onSubmit={start} />
    </Card>
  )
}

export function StartableList(): VNode {
  const query = useQuery('workflow.startable', { limit: pageSize, after: route.value.parameters.after }, refresh)
  return (
    <Page title="Workflows" summary="A run acts with your rights.">
      <Card title="Workflows that you may start">
        <Loaded query={query}>
          {({ workflows }) => (
            <Table
              rows={workflows}
              keyOf={({ name }) => name}
              empty={<Empty title="There is no workflow that you may start" />}
              wraps
              columns={{
                Workflow: ({ name }) => (
                  <a class="name" href={link('workflows', name)}>
                    {name}
                  </a>
                ),
                Description: ({ description }) => (description ? <span class="clamp muted">{description}</span> : null),
              }}
            />
          )}
        </Loaded>
        <CursorPager next={query.data?.next} />
      </Card>
    </Page>
  )
}

export function StartableWorkflow({ name }: { name: string }): VNode {
  const query = useQuery('workflow.startable', { name }, refresh)
  const workflow = query.data?.workflows[0]
  return (
    <Page title={name} summary={workflow?.description}>
      <Loaded query={query}>
        {() =>
          workflow ? (
            <StartCard name={name} schema={workflow.inputs} />
          ) : (
            <Empty title="Not found">This workflow does not exist, or you may not start it.</Empty>
          )
        }
      </Loaded>
      {may('run.list') && <RunList workflow={name} />}
    </Page>
  )
}
