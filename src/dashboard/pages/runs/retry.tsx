/** The dialog that retries a run. It shows the writes that would be repeated, and waits for a second click. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { call } from '../../client/api.ts'
import type { Input, Output, Run } from '../../client/operations.ts'
import { Dialog, Field, toast, type FormValues } from '../../components/forms.tsx'
import { Notice } from '../../components/status.tsx'

type Repeats = NonNullable<Output<'run.retry'>['repeats']>

export function RetryDialog({ run: { id, status, version } }: { run: Run }): VNode {
  const [shown, setShown] = useState<Repeats>([])
  const [warned, setWarned] = useState<readonly string[]>([])
  const clear = (): void => {
    setShown([])
    setWarned([])
  }
  const submit = async (values: FormValues): Promise<'stay' | void> => {
    const input: Input<'run.retry'> = {
      id,
      version: values.version === 'latest' ? 'latest' : undefined,
      keep: values.keep?.match(/[^\s,]+/g) ?? undefined,
    }
    const { repeats = [], warnings = [] } = await call('run.retry', { ...input, dryRun: true })
    setShown(repeats)
    setWarned(warnings)
    if (warnings.length > 0 && JSON.stringify(warnings) !== JSON.stringify(warned)) return 'stay'
    await call('run.retry', { ...input, confirm: repeats.length > 0 || undefined })
    toast.value = 'Retry started'
  }
  return (
    <Dialog title="Retry run" label={shown.length > 0 ? 'Retry and repeat' : 'Retry run'} onSubmit={submit}>
      {shown.map(({ step, tool, effect, calls, tasks, canKeep }) => (
        <Notice key={`${step} ${tool} ${effect}`} tone="warn">
          The retry can repeat {calls === 1 ? 'a call' : `${calls} calls`} of <code>{tool}</code> that{' '}
          {effect === 'certain' ? 'took effect' : 'may have taken effect'}, in <code>{tasks.join(', ')}</code>
          {calls > tasks.length && ' and more'}.
          {canKeep && (
            <>
              {' '}
              To prevent that, add <code>{step}</code> to the steps to keep.
            </>
          )}
        </Notice>
      ))}
      {warned.slice(shown.length).map((warning) => (
        <Notice key={warning} tone="warn">
          Warning: {warning}.
        </Notice>
      ))}
      <p>
        {status === 'compensation-failed'
          ? 'The failed compensations run again.'
          : 'Steps that failed or were rolled back run again, and so do the steps that depend on them.'}
      </p>
      <Field label="Definition">
        <select name="version" onChange={clear}>
          <option value="">Version {version}, which the run has used</option>
          <option value="latest">The latest version</option>
        </select>
      </Field>
      {status !== 'compensation-failed' && (
        <Field
          label="Steps to keep"
          note="optional"
          hint="Finished steps that must not run again, separated by commas."
        >
          <input name="keep" onInput={clear} />
        </Field>
      )}
    </Dialog>
  )
}
