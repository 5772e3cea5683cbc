/** The buttons that control a run, and the decisions that it waits for. */
import type { VNode } from 'preact'
import { ActionButton, DialogButton, Field, toast, type FormValues } from '../../components/forms.tsx'
import { DataDialog } from '../../components/data-dialog.tsx'
import { Notice } from '../../components/status.tsx'
import { parseField } from '../../core/json.ts'
import { decisionOf, titleOf, type RunTask } from '../../core/tasks.ts'
import type { Input, Run } from '../../client/operations.ts'
import { route } from '../../client/router.ts'
import { RetryDialog } from './retry.tsx'
import { call } from '../../client/api.ts'
import { useQuery } from '../../client/query.ts'
import { Decisions as ApprovalButtons } from '../approvals.tsx'
import { LinkedText } from '../../components/linked-text.tsx'

const decisionsShown = 5
const undoneShown = 20

export function RunControls({ run }: { run: Run }): VNode {
  const { id, status, finishedAt, parent } = run
  const input = (): { id: string } => ({ id })
  const isActive = finishedAt === undefined
  const canRetry = parent === undefined && ['failed', 'compensated', 'compensation-failed'].includes(status)
  return (
    <>
      {canRetry && (
        <DialogButton needs="run.retry" label="Retry run" variant="primary">
          <RetryDialog run={run} />
        </DialogButton>
      )}
      {status === 'paused' && (
        <ActionButton operation="run.resume" input={input} label="Resume run" done="Run resumed">
          The remaining steps start.
        </ActionButton>
      )}
      {isActive && status !== 'paused' && (
        <ActionButton operation="run.pause" input={input} label="Pause run" done="Pause requested">
          Running steps finish, and no further steps start.
        </ActionButton>
      )}
      {isActive && (
        <ActionButton
          operation="run.cancel"
          input={input}
          label="Cancel run"
          variant="danger"
          done="Cancellation requested"
        >
          The run stops, and finished steps that have a compensation are rolled back.
        </ActionButton>
      )}
      {parent === undefined && (isActive || status === 'compensation-failed') && (
        <ActionButton
          operation="run.terminate"
          input={input}
          label="Terminate run"
          variant="danger"
          done="Run terminated"
        >
          The run ends at once. Nothing more is rolled back, and no finally step runs. This cannot be undone.
        </ActionButton>
      )}
    </>
  )
}

const undoneReasons = {
  'not-compensated': 'was not rolled back',
  'outcome-unknown': 'may have taken effect',
  'not-run': 'did not run',
}

export function LeftUndone({ run: { leftUndone, terminated } }: { run: Run }): VNode | null {
  if (leftUndone === undefined) return null
  const shown = leftUndone.slice(0, undoneShown).map(({ step, reason }) => `${step} ${undoneReasons[reason]}`)
  if (leftUndone.length > undoneShown) shown.push(`${leftUndone.length - undoneShown} more`)
  return (
    <Notice tone="warn">
      <strong>{terminated ? 'The run was terminated.' : 'The calls of a model are not rolled back.'}</strong> Left
      undone: {shown.join('; ') || 'nothing'}.
    </Notice>
  )
}

export function Decisions({ run, tasks }: { run: Run; tasks: readonly RunTask[] }): VNode {
  const open = tasks.filter((task) => decisionOf(run, task) !== null)
  const shown = open.filter(({ key }, index) => index < decisionsShown || key === route.value.parameters.step)
  return (
    <>
      {shown.map((task) => {
        const Decision = { approve: Approval, signal: Signal, resolve: Resolution }[decisionOf(run, task) ?? 'resolve']
        return <Decision key={`${task.key} ${task.startedAt}`} id={run.id} task={task} />
      })}
      {open.length > shown.length && (
        <p class="muted">{open.length - shown.length} more to decide. Select a step to decide it first.</p>
      )}
    </>
  )
}

function Signal({ id, task }: { id: string; task: RunTask }): VNode {
  const { key: step, message } = task
  const send = async (data: unknown): Promise<void> => {
    await call('run.signal', { id, step, data })
    toast.value = 'Signal sent'
  }
  const action = (
    <DialogButton needs="run.signal" label="Send signal" variant="primary">
      <DataDialog label="Send signal" subject={step} message={message} schema={task.step.schema} onSubmit={send} />
    </DialogButton>
  )
  return (
    <Notice tone="warn" actions={action}>
      <strong>Step {titleOf(task)} waits for a signal.</strong> <LinkedText text={message} />
    </Notice>
  )
}

function Approval({ id, task }: { id: string; task: RunTask }): VNode {
  const { data: approval, error } = useQuery('approval.show', { id: `${id}:${task.key}` }, { everyMs: 30_000 })
  const { roles = [], allowSelf, principal } = approval ?? {}
  return (
    <Notice tone="warn" actions={approval && <ApprovalButtons approval={approval} />}>
      <strong>Step {titleOf(task)} needs approval.</strong>{' '}
      <p class="lines">
        <LinkedText text={task.message ?? approval?.message} />
      </p>
      {approval?.status === 'pending' && !approval.mayApprove && (
        <small class="block">
          It needs {roles.length === 0 ? 'an operator' : `the role ${roles.join(' or ')}`}
          {allowSelf === false && `, and someone other than ${principal}`}.
        </small>
      )}
      {error && <small class="block">It cannot be decided now: {error.message}</small>}
    </Notice>
  )
}

function Resolution({ id, task: { key: step, status } }: { id: string; task: RunTask }): VNode {
  const isUnknown = status === 'unknown'
  const input = ({ outcome, output }: FormValues): Input<'run.resolve'> => ({
    id,
    step,
    outcome: outcome as Input<'run.resolve'>['outcome'],
    output: output ? parseField('The output', output) : undefined,
  })
  const action = (
    <ActionButton
      operation="run.resolve"
      input={input}
      label="Resolve"
      subject={step}
      variant="primary"
      done="Step resolved"
    >
      {!isUnknown && <p>Resolving skips the compensation. If the step is still in effect, retry the run instead.</p>}
      <Field label="Outcome">
        <select name="outcome" required>
          <option value="">Choose…</option>
          <option value="succeeded">
            {isUnknown ? 'It took effect: continue' : 'Nothing is left to undo: continue the rollback'}
          </option>
          {isUnknown && <option value="retry">It did not take effect: call again</option>}
          {isUnknown && <option value="failed">It did not take effect: fail the step</option>}
        </select>
      </Field>
      {isUnknown && (
        <Field label="Output" note="JSON · optional" hint="What later steps see if it took effect.">
          <textarea name="output" />
        </Field>
      )}
    </ActionButton>
  )
  return (
    <Notice tone="warn" actions={action}>
      {isUnknown
        ? `The outcome of ${step} is unknown. Check whether the call took effect.`
        : `${step} failed. Retry the run, or undo the step by hand and resolve it.`}
    </Notice>
  )
}
