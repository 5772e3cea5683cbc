/** The buttons that control a run, and the decisions that it waits for. */
import type { VNode } from 'preact'
import { ActionButton, DialogButton, Field, type FormValues } from '../../components/forms.tsx'
import { Code } from '../../components/layout.tsx'
import { Notice } from '../../components/status.tsx'
import { parseField } from '../../core/json.ts'
import { decisionOf, titleOf, type RunTask } from '../../core/tasks.ts'
import type { Input, Run } from '../../client/operations.ts'
import { route } from '../../client/router.ts'
import { RetryDialog } from './retry.tsx'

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
        return <Decision key={task.key} id={run.id} task={task} />
      })}
      {open.length > shown.length && (
        <p class="muted">{open.length - shown.length} more to decide. Select a step to decide it first.</p>
      )}
    </>
  )
}

const dataOf = ({ data }: FormValues): unknown => (data ? parseField('The data', data) : undefined)

function DataField({ task: { step } }: { task: RunTask }): VNode {
  return (
    <>
      <Field label="Data" note={step.schema ? 'JSON' : 'JSON · optional'} hint="Later steps can read it.">
        <textarea name="data" />
      </Field>
      {step.schema && <Code label="Schema" value={step.schema} />}
    </>
  )
}

function Signal({ id, task }: { id: string; task: RunTask }): VNode {
  const { key: step, message } = task
  const action = (
    <ActionButton
      operation="run.signal"
      input={(values) => ({ id, step, data: dataOf(values) })}
      label="Send signal"
      subject={step}
      variant="primary"
      done="Signal sent"
    >
      <p>{message}</p>
      <DataField task={task} />
    </ActionButton>
  )
  return (
    <Notice tone="warn" actions={action}>
      <strong>Step {titleOf(task)} waits for a signal.</strong> {message}
    </Notice>
  )
}

function Approval({ id, task }: { id: string; task: RunTask }): VNode {
  const { key: step, message } = task
  const input = ({ comment }: FormValues): Input<'run.reject'> => ({ id, step, comment: comment || undefined })
  const comment = (): VNode => (
    <Field label="Comment" note="optional">
      <input name="comment" maxLength={1000} />
    </Field>
  )
  const actions = (
    <>
      <ActionButton
        operation="run.reject"
        input={input}
        label="Reject"
        subject={step}
        variant="danger"
        done="Step rejected"
      >
        <p>The step fails. Unless it has continueOnError, the run rolls back.</p>
        {comment()}
      </ActionButton>
      <ActionButton
        operation="run.approve"
        input={(values) => ({ ...input(values), data: dataOf(values) })}
        label="Approve"
        subject={step}
        variant="primary"
        done="Step approved"
      >
        <p>{message}</p>
        {comment()}
        <DataField task={task} />
      </ActionButton>
    </>
  )
  return (
    <Notice tone="warn" actions={actions}>
      <strong>Step {titleOf(task)} needs approval.</strong> {message}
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
