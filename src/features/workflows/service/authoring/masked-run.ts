/**
 * A copy of a run without its secrets and signal URLs. Values are masked before anything is computed from them, because
 * an expression could otherwise spell a secret out in a form that no mask finds.
 */
import { ValueError } from '../../../../expressions/budget.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import type { StoredValues } from '../../core/ports.ts'
import { splitSecrets } from '../../definition/secret-inputs.ts'
import type { WorkflowServices } from '../index.ts'
import type { Payload, Task } from '../../state/records.ts'
import { parseTaskKey, stepNameOf } from '../../base/task-key.ts'
import { loadValues, type RunSnapshot } from '../../views/run.ts'

export type MaskedRun = RunSnapshot & StoredValues

/** Loads the values of the wanted tasks. Reading a value that is not available throws ValueError. */
export async function readMaskedRun(
  { runs, runtime: { masks, blobs, pacer } }: WorkflowServices,
  id: string,
  reader: RequestContext,
  isWanted: (task: string) => boolean = () => true,
): Promise<MaskedRun> {
  runs.authorizeValues(id, reader)
  const { spec, run, workflow, tasks: stored } = runs.snapshot(id)
  const mask = await masks.of(spec, { hidesSignalUrls: true })
  const wanted = [...stored].filter(([key]) => isWanted(key))
  const payloads = wanted.flatMap(([, { input, result }]) => [result, input])
  const read = await loadValues(blobs, id, [spec.inputs, ...payloads, run.progress.outputs])
  const hide = (value: unknown): unknown => (mask === null ? value : mask.separateValue(value))

  const values = new Map<Payload | undefined, unknown>()
  const outputs = new Map<Payload | undefined, unknown>()
  const tasks = new Map<string, Task>()
  for (const [key, task] of wanted)
    await pacer.run(() => {
      const { input, result, error } = task
      const isCall = parseTaskKey(key).isCompensation || workflow.steps.get(stepNameOf(key))?.action.kind === 'tool'
      if (isCall) outputs.set(result, hide(read(result, 'output')))
      for (const payload of [result, input]) if (!values.has(payload)) values.set(payload, hide(read(payload)))
      const files = task.files?.map((file) => ({ ...file, name: mask?.text(file.name) ?? file.name }))
      tasks.set(key, { ...task, files, error: mask?.failure(error) ?? error })
    })
  await pacer.run(() => {
    values.set(run.progress.outputs, hide(read(run.progress.outputs)))
    values.set(run.recalled?.text, hide(read(run.recalled?.text)))
    values.set(spec.inputs, hide(splitSecrets(workflow.definition, read(spec.inputs)).shown))
  })
  const { error } = run.progress
  return {
    spec,
    run: { ...run, progress: { ...run.progress, error: mask?.failure(error) ?? error } },
    workflow,
    tasks,
    read: (payload) => available(values.get(payload)),
    output: (result) => available(outputs.get(result)),
  }
}

function available(value: unknown): unknown {
  if (value !== undefined) return value
  throw new ValueError('the values are too large to read together, or no node has one; read them with "run step"')
}

export function rethrowAsBadRequest(error: unknown): never {
  throw error instanceof ValueError ? new OperatingError('bad-request', error.message) : error
}
