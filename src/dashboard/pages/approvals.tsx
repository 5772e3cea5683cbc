/** The inbox: calls that a policy holds, and workflow steps that wait for approval. */
import type { VNode } from 'preact'
import type { Output } from '../client/operations.ts'
import { useQuery } from '../client/query.ts'
import { link, route, setFilter } from '../client/router.ts'
import { ActionButton, Field, Segments, type FormValues } from '../components/forms.tsx'
import { Card, Code, Facts, Page } from '../components/layout.tsx'
import { Principal } from '../components/principal.tsx'
import { Badge, Empty, Loaded, Notice, type Tone } from '../components/status.tsx'
import { actionsColumn, CursorPager, Table } from '../components/table.tsx'
import { formatTime } from '../core/format.ts'
import { parseField, printJson } from '../core/json.ts'
import { may } from '../client/session.ts'

type Approval = Output<'approval.show'>

const events = /^(?:approval|run)-/
const tones: Partial<Record<Approval['status'], Tone>> = {
  pending: 'warn',
  approved: 'busy',
  executed: 'good',
  rejected: 'bad',
  refused: 'bad',
}
const explanations: Partial<Record<Approval['status'], string>> = {
  refused:
    'The call was approved, but did not run: its rights had changed, or it was refused before it reached the server.',
  unknown: 'The call may have run. It is not repeated, so check its effect at the server.',
}

const subjectOf = ({ tool, workflow, step }: Approval): string => tool ?? `${workflow} / ${step}`
const Status = ({ approval: { status } }: { approval: Approval }): VNode => (
  <Badge state={status} tone={tones[status]} />
)
const callerOf = ({ isCallerWaiting }: Approval): string | null =>
  isCallerWaiting === null ? null : isCallerWaiting ? 'Waiting' : 'Nobody waits'
/** Like the list of workflows, the runs of others need the `read` permission, which an approver may lack. */
const mayOpenRun = ({ isOwn }: Approval): boolean => may('run.show') && (isOwn || may('workflow.list'))
const nobodyWaits =
  'Nobody waits for this call: its client has left, and may come back. If approved, it runs all the same.'

/** Characters that are invisible or reorder a line are escaped, so that the reader sees what the server gets. */
function visibleJson(value: unknown): string | null {
  const escape = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  if (value === null || value === undefined) return null
  return printJson(value).replaceAll(/[\p{Cf}\p{Zl}\p{Zp}]+/gu, (run) => run.replaceAll(/./gs, escape))
}

/** Everything that the server receives. */
function Sent({ approval }: { approval: Approval }): VNode {
  const parts = { Arguments: approval.arguments, Headers: approval.headers, 'Other parameters': approval.otherParams }
  return (
    <>
      {Object.entries(parts).map(([label, value]) => {
        const text = visibleJson(value)
        return text !== null && <Code key={label} label={label} value={text} />
      })}
    </>
  )
}

export function ApprovalsPage(): VNode {
  const { status, after } = route.value.parameters
  const shown = status === 'all' ? 'all' : 'pending'
  const query = useQuery('approval.list', { status: shown, after, limit: 50 }, { events })
  const filter = (
    <Segments
      label="Status"
      options={['pending', 'all']}
      value={shown}
      onChange={(value) => setFilter('status', value)}
    />
  )
  const empty = (
    <Empty title={shown === 'all' ? 'No approvals' : 'Nothing waits for approval'}>
      Calls that a policy holds and approval steps of workflows appear here.
    </Empty>
  )
  return (
    <Page title="Approvals" summary="Held calls and workflow steps that wait for a decision.">
      <Card title="Inbox" actions={filter}>
        <Loaded query={query}>
          {({ approvals, names, next }) => (
            <>
              <Table
                rows={approvals}
                keyOf={({ id }) => id}
                empty={empty}
                columns={{
                  Status: (approval) => <Status approval={approval} />,
                  Subject: (approval) => (
                    <a class="name" href={link('approvals', approval.id)}>
                      {subjectOf(approval)}
                    </a>
                  ),
                  Details: (approval) => (
                    <span class="clamp muted">
                      {approval.message ?? visibleJson(approval.arguments)?.slice(0, 300)}
                    </span>
                  ),
                  Principal: ({ principal }) => principal && <Principal id={principal} names={names} />,
                  Caller: callerOf,
                  Policy: ({ policy }) => policy,
                  Created: ({ createdAt }) => <span class="nowrap">{formatTime(createdAt)}</span>,
                  ...actionsColumn<Approval>(['approval.approve', 'approval.reject'], (approval) => (
                    <Decisions approval={approval} />
                  )),
                }}
              />
              <CursorPager next={next} />
            </>
          )}
        </Loaded>
      </Card>
    </Page>
  )
}

export function ApprovalPage({ id }: { id: string }): VNode {
  const query = useQuery('approval.show', { id }, { events })
  const { data } = query
  return (
    <Page
      title={data ? subjectOf(data) : 'Approval'}
      badge={data && <Status approval={data} />}
      actions={data && <Decisions approval={data} leavesPage />}
    >
      <Loaded query={query}>{(approval) => <Details approval={approval} />}</Loaded>
    </Page>
  )
}

function Details({ approval }: { approval: Approval }): VNode {
  const { id, status, principal, run, message, requirements, decisions, createdAt, expiresAt } = approval
  const needs = requirements.map(
    ({ policy, roles, met }) => `${policy} (${roles.join(' or ') || 'operator'}${met ? ', met' : ''})`,
  )
  return (
    <>
      {explanations[status] && <Notice tone="warn">{explanations[status]}</Notice>}
      {approval.isCallerWaiting === false && <Notice tone="warn">{nobodyWaits}</Notice>}
      <Card title="Request">
        <Facts
          facts={{
            Id: id,
            Principal: principal && <Principal id={principal} names={approval.names} />,
            Caller: callerOf(approval),
            Policies: needs.join(', '),
            Run: run && (mayOpenRun(approval) ? <a href={link('runs', run)}>{run}</a> : run),
            Approvers: approval.roles?.join(' or '),
            'Not by': approval.allowSelf === false && principal,
            Message: message,
            Created: formatTime(createdAt),
            Expires: expiresAt !== null && formatTime(expiresAt),
          }}
        />
        {approval.arguments !== null && (
          <div class="padded">
            <Sent approval={approval} />
          </div>
        )}
      </Card>
      {decisions.length > 0 && (
        <Card title="Decisions">
          <Table
            rows={decisions}
            keyOf={({ verdict, by, at }) => `${verdict} ${by} ${at}`}
            columns={{
              Decision: ({ verdict }) => verdict,
              By: ({ by }) => by,
              Comment: ({ comment }) => comment,
              Time: ({ at }) => formatTime(at),
            }}
          />
        </Card>
      )}
    </>
  )
}

function Decisions({ approval, leavesPage }: { approval: Approval; leavesPage?: true }): VNode {
  const { id, kind, message, mayApprove, mayReject } = approval
  const input = ({ comment }: FormValues): { id: string; comment?: string } => ({ id, comment: comment || undefined })
  // A decided step is no longer in the inbox.
  const onDone = (): void => {
    if (leavesPage && kind === 'step')
      location.hash = mayOpenRun(approval) ? link('runs', approval.run) : link('approvals')
  }
  const comment = (): VNode => (
    <Field label="Comment" note="optional">
      <input name="comment" maxLength={1000} />
    </Field>
  )
  // A list leaves out large arguments, and nobody should approve what they have not seen.
  const isShown = kind === 'step' || approval.arguments !== null
  return (
    <>
      {mayReject && (
        <ActionButton
          operation="approval.reject"
          input={input}
          label="Reject"
          subject={subjectOf(approval)}
          variant="danger"
          done="Rejected"
          onDone={onDone}
        >
          <p>{kind === 'step' ? 'The step fails.' : 'The call does not run. Its caller gets your comment.'}</p>
          {comment()}
        </ActionButton>
      )}
      {mayApprove && isShown && (
        <ActionButton
          operation="approval.approve"
          input={(values) => ({
            ...input(values),
            data: values.data ? parseField('The data', values.data) : undefined,
          })}
          label="Approve"
          subject={subjectOf(approval)}
          variant="primary"
          done={({ status }) => (status === 'pending' ? 'Approved; another policy still needs a decision' : 'Approved')}
          onDone={onDone}
        >
          <p>{message ?? 'The call runs once with these arguments, even if its client has left.'}</p>
          {approval.isCallerWaiting === false && <Notice tone="warn">{nobodyWaits}</Notice>}
          <Sent approval={approval} />
          {approval.schema && <Code label="Schema of the data" value={printJson(approval.schema)} />}
          {comment()}
          {kind === 'step' && (
            <Field label="Data" note="JSON, if the step asks for it">
              <textarea name="data" rows={3} />
            </Field>
          )}
        </ActionButton>
      )}
    </>
  )
}
