/** The list of workflows, and the page that shows and starts one. */
import type { VNode } from 'preact'
import { ActionButton } from '../../components/forms.tsx'
import { Card, Code, Page, Tags } from '../../components/layout.tsx'
import { ManagedNotice } from '../../components/managed.tsx'
import { Badge, Empty, Loaded, Notice } from '../../components/status.tsx'
import { CursorPager, pageSize, Table } from '../../components/table.tsx'
import { formatTime, optional } from '../../core/format.ts'
import { stepIn } from '../../core/workflow-text.ts'
import type { Input, Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link, route } from '../../client/router.ts'
import { may } from '../../client/session.ts'
import { WorkflowEditor } from './editor.tsx'
import { StartableList, StartableWorkflow, StartCard } from './start.tsx'
import { StepGraph } from './graph.tsx'
import { RunList } from './list.tsx'
import { WebhookCard } from './webhook.tsx'
import { WorkflowVersions } from './versions.tsx'
import { ChangePreview } from '../../components/consequences.tsx'
import { RecordCard, RecordStatus } from './record.tsx'

const onWorkflowEvents = { events: /^workflow-/, everyMs: 15_000 }

/** A record changes without an event. */
const onRecordChanges = { ...onWorkflowEvents, everyMs: 5000 }

const warningsShown = 5

const isEditing = (): boolean => route.value.parameters.edit !== undefined && may('workflow.apply')

export function WorkflowsPage(): VNode {
  return may('workflow.list') || isEditing() ? <DefinitionList /> : <StartableList />
}

function DefinitionList(): VNode {
  const query = useQuery(
    'workflow.list',
    { limit: pageSize, after: route.value.parameters.after, consistency: 'stale' },
    onRecordChanges,
  )
  const empty = (
    <Empty title="No workflows yet">
      Write one here, or apply a file with <code>quorate workflow apply FILE</code>.
    </Empty>
  )
  if (isEditing())
    return (
      <Page title="New workflow">
        <WorkflowEditor />
      </Page>
    )
  const create = may('workflow.apply') && (
    <a class="button primary" href={link('workflows', '', { edit: 'new' })}>
      New workflow
    </a>
  )
  return (
    <Page
      title="Workflows"
      summary="Chains of tool calls that the cluster runs to the end or rolls back."
      actions={create}
    >
      <Card title="Definitions">
        <Loaded query={query}>
          {({ workflows }) => (
            <Table
              rows={workflows}
              keyOf={({ name }) => name}
              empty={empty}
              wraps
              numeric={['Steps', 'Version']}
              columns={{
                Workflow: ({ name }) => (
                  <a class="name" href={link('workflows', name)}>
                    {name}
                  </a>
                ),
                Status: ({ record }) => <RecordStatus record={record} />,
                Description: ({ description }) => description && <span class="clamp muted">{description}</span>,
                'Next scheduled run': ({ schedule }) => (schedule?.paused ? 'paused' : nextRunText(schedule)),
                'Last success': ({ record }) => optional(record?.lastSuccess?.at, formatTime),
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

type Workflow = Output<'workflow.show'>

const nextRunText = (schedule: Workflow['schedule']): string =>
  schedule?.blockedBy ? 'after the current run' : optional(schedule?.nextAt, formatTime)

export function WorkflowPage({ id }: { id: string }): VNode {
  return may('workflow.show') ? <DefinedWorkflow name={id} /> : <StartableWorkflow name={id} />
}

function DefinedWorkflow({ name }: { name: string }): VNode {
  // An editor keeps its text if the workflow is deleted meanwhile.
  const options = { ...onRecordChanges, keepIfMissing: isEditing() }
  const query = useQuery('workflow.show', { name, yaml: true, consistency: 'stale' }, options)
  const { data } = query
  const badges = data && (
    <>
      <Tags tags={[`version ${data.version}`]} />
      {data.schedule?.paused && <Badge state="schedule paused" tone="warn" />}
      {data.webhook?.paused && <Badge state="webhook paused" tone="warn" />}
      {data.webhook?.hasSecret === false && <Badge state="webhook needs a secret" tone="warn" />}
      {data.schedule?.isOrphaned && <Tags tags={[`${data.schedule.runsAs} was removed; save it again`]} />}
      {data.schedule?.paused === false && <Tags tags={[`next run ${nextRunText(data.schedule)}`]} />}
    </>
  )
  return (
    <Page
      title={name}
      summary={data?.description}
      badge={badges}
      actions={data && !isEditing() && <WorkflowActions workflow={data} />}
    >
      <Loaded query={query}>
        {(workflow) => (isEditing() ? <WorkflowEditor stored={workflow} /> : <WorkflowDetail workflow={workflow} />)}
      </Loaded>
    </Page>
  )
}

function WorkflowDetail({ workflow: { name, definition, webhook, record, yaml = '' } }: { workflow: Workflow }): VNode {
  const plan = useQuery('workflow.plan', { name, consistency: 'stale' }, onWorkflowEvents)
  const { step = '' } = route.value.parameters
  const warnings = plan.data?.warnings ?? []
  return (
    <>
      {record && <RecordCard record={record} />}
      {warnings.length > 0 && (
        <Notice tone="warn">
          {warnings.slice(0, warningsShown).join('\n')}
          {warnings.length > warningsShown && `\nand ${warnings.length - warningsShown} more`}
        </Notice>
      )}
      <Loaded query={plan}>{({ steps }) => <StepGraph steps={steps} selected={step} />}</Loaded>
      <div class="halves">
        {may('workflow.run') && <StartCard name={name} schema={definition.inputs} />}
        <Card
          title={step ? `Step ${step}` : 'Definition'}
          actions={step && <a href={link('workflows', name)}>Whole definition</a>}
        >
          <div class="padded">
            <Code value={step ? stepIn(yaml, step) : yaml} />
          </div>
        </Card>
      </div>
      {webhook && may('workflow.webhook') && <WebhookCard key={name} name={name} />}
      <RunList workflow={name} />
      {may('workflow.history') && <WorkflowVersions name={name} />}
    </>
  )
}

function WorkflowActions({ workflow: { name, schedule, webhook } }: { workflow: Workflow }): VNode {
  const input = (): { name: string } => ({ name })
  const ofSchedule = (): Input<'workflow.pause'> => ({ name, trigger: webhook && 'schedule' })
  return (
    <>
      {may('workflow.apply') && (
        <a class="button" href={link('workflows', name, { edit: 'yes' })}>
          Edit
        </a>
      )}
      {schedule?.paused === false && (
        <ActionButton
          operation="workflow.pause"
          input={ofSchedule}
          label="Pause schedule"
          subject={`of ${name}`}
          done="Schedule paused"
        >
          The schedule starts no run until you resume it. Runs that have started continue.
        </ActionButton>
      )}
      {schedule?.paused && (
        <ActionButton
          operation="workflow.resume"
          input={ofSchedule}
          label="Resume schedule"
          subject={`of ${name}`}
          done="Schedule resumed"
        >
          The next run starts at its usual time. Runs that were skipped are not made up.
        </ActionButton>
      )}
      <ActionButton
        operation="workflow.delete"
        input={input}
        label="Delete"
        subject={name}
        variant="danger"
        done="Workflow deleted"
        onDone={() => location.assign(link('workflows'))}
      >
        <ManagedNotice kind="workflow" name={name} />
        The definition, its schedule and its webhook are deleted. Runs that have started continue. This cannot be
        undone.
        <ChangePreview change={{ workflows: { [name]: null } }} />
      </ActionButton>
    </>
  )
}
