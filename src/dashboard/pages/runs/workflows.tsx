/** The list of workflows, and the page that shows and starts one. */
import type { VNode } from 'preact'
import { toast } from '../../components/forms.tsx'
import { Card, Code, Page, Tags } from '../../components/layout.tsx'
import { SchemaForm } from '../../components/schema-form.tsx'
import { Empty, Loaded } from '../../components/status.tsx'
import { CursorPager, pageSize, Table } from '../../components/table.tsx'
import { formatTime, optional } from '../../core/format.ts'
import { objectOf } from '../../core/json.ts'
import { call } from '../../client/api.ts'
import { useQuery } from '../../client/query.ts'
import { link, rememberPage, route } from '../../client/router.ts'
import { may } from '../../client/session.ts'
import { StepGraph } from './graph.tsx'
import { RunList } from './list.tsx'

const onWorkflowEvents = { events: /^workflow-/, everyMs: 15_000 }

export function WorkflowsPage(): VNode {
  const query = useQuery(
    'workflow.list',
    { limit: pageSize, after: route.value.parameters.after, consistency: 'stale' },
    onWorkflowEvents,
  )
  const empty = (
    <Empty title="No workflows yet">
      Create one with <code>quorate workflow apply FILE</code>.
    </Empty>
  )
  return (
    <Page title="Workflows" summary="Chains of tool calls that the cluster runs to the end or rolls back.">
      <Card title="Definitions">
        <Loaded query={query}>
          {({ workflows }) => (
            <Table
              rows={workflows}
              keyOf={({ name }) => name}
              empty={empty}
              numeric={['Steps', 'Version']}
              columns={{
                Workflow: ({ name }) => (
                  <a class="name" href={link('workflows', name)}>
                    {name}
                  </a>
                ),
                Description: ({ description }) => <span class="clamp muted">{description}</span>,
                'Next scheduled run': ({ schedule }) =>
                  schedule?.paused ? 'paused' : optional(schedule?.nextAt, formatTime),
                Updated: ({ updatedAt }) => formatTime(updatedAt),
                Steps: ({ steps }) => steps,
                Version: ({ version }) => version,
              }}
            />
          )}
        </Loaded>
        <CursorPager next={query.data?.next} />
      </Card>
    </Page>
  )
}

export function WorkflowPage({ id: name }: { id: string }): VNode {
  const query = useQuery('workflow.show', { name, consistency: 'stale' }, onWorkflowEvents)
  const plan = useQuery('workflow.plan', { name, consistency: 'stale' }, onWorkflowEvents)
  const { step = '' } = route.value.parameters
  const start = async (inputs: unknown): Promise<void> => {
    const isOnPage = rememberPage()
    const { id } = await call('workflow.run', { name, inputs })
    if (isOnPage()) location.assign(link('runs', id))
    else toast.value = `Run started: ${name}`
  }
  return (
    <Page
      title={name}
      summary={query.data?.description}
      badge={query.data && <Tags tags={[`version ${query.data.version}`]} />}
    >
      <Loaded query={query}>
        {({ definition }) => (
          <>
            <Loaded query={plan}>{({ steps }) => <StepGraph steps={steps} selected={step} />}</Loaded>
            <div class="halves">
              {may('workflow.run') && (
                <Card title="Inputs">
                  <SchemaForm schema={definition.inputs} submitLabel="Start run" onSubmit={start} />
                </Card>
              )}
              <Card
                title={step ? `Step ${step}` : 'Definition'}
                actions={step && <a href={link('workflows', name)}>Whole definition</a>}
              >
                <div class="padded">
                  <Code
                    value={step ? { ...objectOf(definition.steps), ...objectOf(definition.finally) }[step] : definition}
                  />
                </div>
              </Card>
            </div>
            <RunList workflow={name} />
          </>
        )}
      </Loaded>
    </Page>
  )
}
