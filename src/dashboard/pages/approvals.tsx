/** The inbox: calls that a policy holds, and workflow steps that wait for approval. */
import type { VNode } from 'preact'
import type { Output } from '../client/operations.ts'
import { useQuery } from '../client/query.ts'
import { link, route, setFilter } from '../client/router.ts'
import { ActionButton, Dialog, DialogButton, Field, Segments, toast, type FormValues } from '../components/forms.tsx'
import { Card, Code, Facts, Page } from '../components/layout.tsx'
import { Principal } from '../components/principal.tsx'
import { Badge, Empty, Loaded, Notice, type Tone } from '../components/status.tsx'
import { actionsColumn, CursorPager, Table } from '../components/table.tsx'
import { formatTime } from '../core/format.ts'
import { isObject, objectOf, printJson, stringOf } from '../core/json.ts'
import { may } from '../client/session.ts'
import { call } from '../client/api.ts'
import { DataDialog } from '../components/data-dialog.tsx'
import { LinkedText } from '../components/linked-text.tsx'
import { headlineOf } from '../core/message-text.ts'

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
/** An approver knows a request by its message, and not by its place in the workflow. */
const titleOf = (approval: Approval): string =>
  (!approval.message?.startsWith('[withheld:') && headlineOf(approval.message ?? '')) || subjectOf(approval)
const Status = ({ approval: { kind, status } }: { approval: Approval }): VNode => (
  <Badge state={status} tone={kind === 'step' && status === 'approved' ? 'good' : tones[status]} />
)
const callerOf = ({ kind, isCallerWaiting }: Approval): string | null =>
  kind === 'step' || isCallerWaiting === null ? null : isCallerWaiting ? 'Waiting' : 'Nobody waits'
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
                    <a class={approval.message ? 'clamp' : 'name'} href={link('approvals', approval.id)}>
                      {titleOf(approval)}
                    </a>
                  ),
                  Details: (approval) => (
                    <span class="clamp muted">
                      {approval.kind === 'step' ? subjectOf(approval) : visibleJson(approval.arguments)?.slice(0, 300)}
                    </span>
                  ),
                  Principal: ({ principal }) => principal && <Principal id={principal} names={names} />,
                  ...(approvals.some(({ kind }) => kind === 'call') && {
                    Caller: callerOf,
                    Policy: ({ policy }: Approval) => policy,
                  }),
                  ...(shown === 'all' && {
                    'Decided by': ({ decisions }: Approval) => {
                      const by = decisions.at(-1)?.by
                      return by && <Principal id={by} names={names} />
                    },
                  }),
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
        {shown === 'pending' && (
          <footer>
            <a href={link('approvals', '', { status: 'all' })}>Show earlier decisions</a>
          </footer>
        )}
      </Card>
    </Page>
  )
}

export function ApprovalPage({ id }: { id: string }): VNode {
  const query = useQuery('approval.show', { id }, { events })
  const { data } = query
  return (
    <Page
      title={data ? titleOf(data) : 'Approval'}
      badge={data && <Status approval={data} />}
      actions={data && <Decisions approval={data} />}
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
        {message && (
          <p class="lines padded">
            <LinkedText text={message} />
          </p>
        )}
        <Facts
          facts={{
            Id: id,
            Principal: principal && <Principal id={principal} names={approval.names} />,
            Caller: callerOf(approval),
            Policies: needs.join(', '),
            Step: approval.kind === 'step' && subjectOf(approval),
            Run: run && (mayOpenRun(approval) ? <a href={link('runs', run)}>{run}</a> : run),
            Approvers: approval.roles?.join(' or '),
            'Not by': approval.allowSelf === false && principal,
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
      <Values title="Proposed values" schema={approval.schema} value={approval.prefill} />
      <Values title="Submitted values" schema={approval.schema} value={approval.data} />
      {decisions.length > 0 && (
        <Card title="Decisions">
          <Table
            rows={decisions}
            wraps
            keyOf={({ verdict, by, at }) => `${verdict} ${by} ${at}`}
            columns={{
              Decision: ({ verdict }) => verdict,
              By: ({ by }) => by && <Principal id={by} names={approval.names} />,
              Comment: ({ comment }) => comment,
              Time: ({ at }) => formatTime(at),
            }}
          />
        </Card>
      )}
    </>
  )
}

function Values({ title, schema, value }: { title: string; schema: unknown; value: unknown }): VNode | null {
  const members = Object.entries(isObject(value) ? value : { Data: value })
  if (value === undefined || members.length === 0) return null
  const labelOf = (name: string): string =>
    stringOf(objectOf(objectOf(objectOf(schema).properties)[name]).title) || name
  const textOf = (member: unknown): string =>
    [member]
      .flat()
      .map((item) => (typeof item === 'string' ? item : printJson(item)))
      .join('\n')
  return (
    <Card title={title}>
      <dl class="stack padded">
        {members.map(([name, member]) => (
          <div key={name}>
            <dt>{labelOf(name)}</dt>
            <dd class="lines">{textOf(member)}</dd>
          </div>
        ))}
      </dl>
    </Card>
  )
}

/** Tells someone whose start page is not the overview that there is something to decide. */
export function AwaitedDecisions(): VNode | null {
  const { data } = useQuery('approval.list', { status: 'pending', limit: 50 }, { everyMs: 30_000 })
  if (!data?.approvals.some(({ mayApprove }) => mayApprove)) return null
  const open = (
    <a class="button" href={link('approvals')}>
      Open the inbox
    </a>
  )
  return (
    <Notice tone="warn" actions={open}>
      A request waits for your decision.
    </Notice>
  )
}

function CommentField(): VNode {
  return (
    <Field label="Comment" note="optional">
      <input name="comment" maxLength={1000} />
    </Field>
  )
}

function ApproveStep({ approval }: { approval: Approval }): VNode {
  const { id, message, schema } = approval
  // A list leaves out the prefill.
  const query = useQuery('approval.show', schema ? { id } : null, { everyMs: 600_000 })
  const submit = async (data: unknown, { comment }: FormValues): Promise<void> => {
    await call('approval.approve', { id, data, comment: comment || undefined })
    toast.value = 'Approved'
  }
  if (schema && query.data === undefined)
    return (
      <>
        {query.error && (
          <Dialog title={`Approve ${subjectOf(approval)}`} label="Try again" onSubmit={async () => 'stay'}>
            <Loaded query={query}>{() => null}</Loaded>
          </Dialog>
        )}
      </>
    )
  return (
    <DataDialog
      label="Approve"
      subject={message ? (approval.workflow ?? '') : subjectOf(approval)}
      message={message}
      schema={schema}
      prefill={query.data?.prefill}
      onSubmit={submit}
    >
      <CommentField />
    </DataDialog>
  )
}

/** The buttons for what the node says that the user may decide. */
export function Decisions({ approval }: { approval: Approval }): VNode {
  const { id, kind, mayApprove, mayReject } = approval
  const input = ({ comment }: FormValues): { id: string; comment?: string } => ({ id, comment: comment || undefined })
  // A list leaves out large arguments, and nobody should approve what they have not seen.
  const isShown = approval.arguments !== null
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
        >
          {approval.message && (
            <p class="lines">
              <LinkedText text={approval.message} />
            </p>
          )}
          <p>
            {kind === 'step'
              ? 'The step fails. The run rolls back, unless its workflow allows for a rejection.'
              : 'The call does not run. Its caller gets your comment.'}
          </p>
          <CommentField />
        </ActionButton>
      )}
      {mayApprove && kind === 'step' && (
        <DialogButton key={approval.createdAt} needs="approval.approve" label="Approve" variant="primary">
          <ApproveStep approval={approval} />
        </DialogButton>
      )}
      {mayApprove && isShown && (
        <ActionButton
          operation="approval.approve"
          input={input}
          label="Approve"
          subject={subjectOf(approval)}
          variant="primary"
          done={({ status }) => (status === 'pending' ? 'Approved; another policy still needs a decision' : 'Approved')}
        >
          <p>The call runs once with these arguments, even if its client has left.</p>
          {approval.isCallerWaiting === false && <Notice tone="warn">{nobodyWaits}</Notice>}
          <Sent approval={approval} />
          <CommentField />
        </ActionButton>
      )}
    </>
  )
}
