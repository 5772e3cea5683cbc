/** Delivers signals to the steps that wait for them. */
import { ValueError } from '../../../expressions/budget.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import { quoted } from '../../../operations/validation.ts'
import { stringifyJson } from '../../../std/json/json-budget.ts'
import { jsonIdentity } from '../../../std/json/json-identity.ts'
import { isJson } from '../../../std/json/json-syntax.ts'
import { ValueReader } from '../core/value-reader.ts'
import type { InputAction } from '../definition/step.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { signalTarget } from '../definition/signal-target.ts'
import type { WorkflowRuntime } from './runtime.ts'
import { verifySignalToken } from '../runtime/signal-url.ts'
import { invalidSignalUrl } from '../state/run-owner.ts'
import { isQuarantined } from '../state/probation.ts'
import { signalOf } from '../state/signals.ts'
import { checkValue, type RunService } from './runs.ts'

export type Delivery = {
  readonly id: string
  readonly step?: string | undefined
  readonly data?: unknown
  readonly round?: number
}

export class RunSignals {
  readonly #runtime: WorkflowRuntime
  readonly #runs: RunService

  constructor(runtime: WorkflowRuntime, runs: RunService) {
    this.#runtime = runtime
    this.#runs = runs
  }

  /** Resolves once the signal is durable. A repeat with the same data succeeds and changes nothing. */
  async send({ id, step, data, round }: Delivery, { timeoutMs }: OperationContext): Promise<{ repeated: boolean }> {
    const { definitions, blobs, options, tables } = this.#runtime
    const { spec } = this.#runs.find(id)
    const workflow = definitions.compiled(spec)
    const task = step ?? onlySignalStep(workflow)
    const action = asBadRequest('', () => signalTarget(workflow, task))
    const text = stringifyJson(checkedData(action, task, data) ?? null)
    const command = { run: id, task, data: await blobs.put(id, text), digest: spec.digest, round }
    const result = await options.state.propose('signal', command, { timeoutMs })
    if (result === 'repeated') return { repeated: true }
    if (result === 'too-many-requests')
      throw new OperatingError('overloaded', `run ${id} has too many pending requests`, { retry: 'after' })
    if (result === 'accepted') await this.#processed(id, task, timeoutMs)

    const { run } = this.#runs.find(id)
    const record = tables.tasks.get(`${id}/${task}`)
    // The step may have timed out in an update that was in flight.
    if (result === 'accepted' && signalOf(run, task, record) !== undefined) return { repeated: false }
    const earlier = result === 'other-data' ? signalOf(run, task, record) : undefined
    // The state compares text, and a sender that serializes its data again may order the members differently.
    if (earlier !== undefined && identityOf(await blobs.text(id, earlier)) === identityOf(text))
      return { repeated: true }
    const reasons: Partial<Record<typeof result, string>> = {
      'other-data': 'it has already received a signal with other data',
      'stale-url': 'the run was retried after this URL was issued, and the step now has another URL',
      'definition-changed': 'the run has just moved to another version of its workflow; try again',
    }
    const reason = reasons[result] ?? `it does not wait for a signal, and the run is ${run.progress.status}`
    throw new OperatingError('conflict', `cannot signal step "${task}" of run ${id}: ${reason}`)
  }

  /** Every invalid URL gets the same answer, so that it reveals nothing about a run. */
  async receive(
    { id, step, token, body }: { id: string; step: string; token: string; body: string },
    context: OperationContext,
  ): Promise<{ accepted: true; repeated: boolean }> {
    const round = verifySignalToken(this.#runtime.options.sealer, { id, step, token })
    if (round === null) throw invalidSignalUrl()
    const data = body.trim() === '' ? undefined : asBadRequest('', () => parseBody(body))
    return { accepted: true, ...(await this.send({ id, step, data, round }, context)) }
  }

  /** Waits until the run's owner has processed the signal, or the time is over. The signal is durable either way. */
  async #processed(id: string, task: string, timeoutMs: number): Promise<void> {
    const { options, watchers } = this.#runtime
    const timedOut = new AbortController()
    const timer = options.clock.after(timeoutMs, () => timedOut.abort())
    await watchers.until(
      id,
      (run) => isQuarantined(run) || !run.controls.some((control) => 'task' in control && control.task === task),
      timedOut.signal,
    )
    timer.cancel()
  }
}

/**
 * Validates the data of a signal or an approval, and fills in its defaults. With a schema, absent data counts as `{}`.
 */
export function checkedData({ checkData }: InputAction, task: string, data: unknown): unknown {
  checkValue('data', data ?? null)
  if (checkData === null) return data
  const checked = asBadRequest(`step "${task}" refuses the data and still waits: `, () =>
    checkData(data === undefined ? {} : data),
  )
  checkValue('data', checked)
  return checked
}

function identityOf(json: string): string {
  return jsonIdentity(new ValueReader().parse(json), () => {})
}

function parseBody(body: string): unknown {
  if (!isJson(body)) throw new ValueError('the body of a signal must be JSON, or empty')
  return new ValueReader().parse(body)
}

function onlySignalStep({ steps, definition }: CompiledWorkflow): string {
  const names = [...steps.values()].filter(({ action }) => action.kind === 'signal').map(({ name }) => name)
  if (names.length === 1 && names[0] !== undefined) return names[0]
  const message =
    names.length === 0
      ? `workflow ${quoted(definition.name)} has no signal step`
      : `more than one step takes a signal; name one of ${names.slice(0, 20).join(', ')}`
  throw new OperatingError('bad-request', message)
}

function asBadRequest<Value>(prefix: string, work: () => Value): Value {
  try {
    return work()
  } catch (error) {
    throw error instanceof ValueError ? new OperatingError('bad-request', prefix + error.message) : error
  }
}
