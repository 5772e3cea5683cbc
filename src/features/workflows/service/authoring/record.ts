/**
 * Writes a finished run as a test. A run keeps only the last answer of each task, so the test has neither the attempts
 * that a retry overcame nor the earlier polls.
 */
import type { TurnReply } from '../../../../model/language-model/model-turn.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import { unreachable } from '../../../../std/assert.ts'
import { parseExact, stringifyExact } from '../../../../std/json/exact-json.ts'
import { isObject } from '../../../../std/is-object.ts'
import { jsonIdentity } from '../../../../std/json/json-identity.ts'
import { isJson } from '../../../../std/json/json-syntax.ts'
import { outputOf, textOf } from '../../core/values.ts'
import type { Action } from '../../definition/step.ts'
import { fileValue } from '../../core/files/values.ts'
import type { WorkflowServices } from '../index.ts'
import { isFinished, isGroup, type Failure, type Task } from '../../state/records.ts'
import { parseTaskKey } from '../../base/task-key.ts'
import { actionOf, addressOf } from '../../testing/addresses.ts'
import type { GivenResult, WrittenTest } from '../../testing/format.ts'
import { toolResultOf } from '../../testing/outcomes.ts'
import { readMaskedRun, rethrowAsBadRequest, type MaskedRun } from './masked-run.ts'
import { recordedMemory } from './record-memory.ts'

/** In a run that succeeded, shorter durations would only clutter the test. */
const notableMs = 1000

export async function recordRun(
  services: WorkflowServices,
  id: string,
  reader: RequestContext,
): Promise<{ workflow: string; test: WrittenTest }> {
  const masked = await readMaskedRun(services, id, reader)
  const { status, isTerminated } = masked.run.progress
  if (!isFinished(masked.run))
    throw new OperatingError('conflict', `run ${id} is ${status}; record it once it has ended`)
  if (isTerminated)
    throw new OperatingError('conflict', `run ${id} was terminated, which no test can repeat; record another run`)
  try {
    return { workflow: masked.workflow.definition.name, test: await testOf(services, masked) }
  } catch (error) {
    return rethrowAsBadRequest(error)
  }
}

async function testOf({ runtime }: WorkflowServices, masked: MaskedRun): Promise<WrittenTest> {
  const { spec, run, workflow, tasks } = masked
  const { status, stop, error, outputs } = run.progress
  const results = new Map<string, GivenResult[]>()
  const calls = new Map<string, unknown[]>()
  const withUnknownCount = new Set<string>()
  const { compare } = new Intl.Collator('en', { numeric: true })
  const inOrder = [...tasks].sort(
    ([a, left], [b, right]) => (left.startedAt ?? 0) - (right.startedAt ?? 0) || compare(a, b),
  )
  for (const [key, task] of inOrder) {
    const action = actionOf(workflow, key)
    if (action === undefined || isGroup(task) || task.startedAt === undefined) continue
    const result = await runtime.pacer.run(() => resultOf(masked, key, task, action))
    if (result === null) continue
    const ms = durationOf(masked, task, action)
    // The order in which steps ended decides what a stopped run had begun.
    const timed = ms >= (stop === undefined ? notableMs : 1) ? { ...result, afterMs: ms } : result
    const address = addressOf(workflow, key)
    // Pages and model requests share a list, in which each attempt takes one entry.
    const copies = address !== key && task.status === 'failed' ? (task.failures ?? 0) + 1 : 1
    append(
      results,
      address,
      Array.from({ length: copies }, () => timed),
    )
    const hasArguments = action.kind === 'workflow' || (action.kind === 'tool' && action.model === undefined)
    if (task.status !== 'succeeded' && task.attempts !== 1) withUnknownCount.add(address)
    if (hasArguments && task.input !== undefined) append(calls, address, [masked.read(task.input)])
  }
  return {
    name: `repeats run ${spec.id}`,
    runId: spec.id,
    now: new Date(spec.createdAt).toISOString(),
    scheduledAt: spec.scheduledAt === undefined ? undefined : new Date(spec.scheduledAt).toISOString(),
    cancelAfterMs: stop === 'cancelled' ? cancellationMs(masked) : undefined,
    inputs: masked.read(spec.inputs),
    ...(await runtime.pacer.run(() => recordedMemory(masked))),
    results: Object.fromEntries(
      Array.from(results, ([key, list]) => [key, list.length === 1 ? (list[0] ?? {}) : list]),
    ),
    expect: {
      status,
      // A test cancels a run as a person does, which leaves no error.
      error:
        error === undefined || error.code === 'call-cancelled' ? undefined : { code: error.code, step: error.step },
      outputs: outputs === undefined ? undefined : masked.read(outputs),
      calls: Object.fromEntries([...calls].filter(([address]) => !withUnknownCount.has(address))),
    },
  }
}

function append<Item>(lists: Map<string, Item[]>, key: string, items: Item[]): void {
  if (lists.has(key)) lists.get(key)?.push(...items)
  else lists.set(key, items)
}

/** The records do not say when a run was cancelled. It was after its last step had begun, and before its cleanup. */
function cancellationMs({ spec, tasks }: MaskedRun): number {
  let last = spec.createdAt
  for (const [key, { status, startedAt = 0, finishedAt = 0 }] of tasks) {
    const isCleanup = parseTaskKey(key).isCompensation || spec.finallySteps.includes(key.replace(/[[.].*/, ''))
    if (!isCleanup) last = Math.max(last, status === 'cancelled' ? finishedAt : startedAt)
  }
  return Math.ceil(last - spec.createdAt)
}

function durationOf({ spec, run }: MaskedRun, task: Task, { timeoutMs }: Action): number {
  const { status, startedAt = 0, finishedAt = startedAt, attempts = 1, delayMs = 0 } = task
  const wasInterrupted = (status === 'cancelled' && task.error === undefined) || task.isChildStopped === true
  if (wasInterrupted) return Math.ceil(run.updatedAt - spec.createdAt) + notableMs
  // The test repeats the attempts of a failed task, with the delays between them.
  const ms =
    status === 'succeeded' ? finishedAt - startedAt : (finishedAt - startedAt - delayMs) / Math.max(1, attempts)
  return Math.floor(Math.min(ms, (timeoutMs ?? Infinity) - 1))
}

/** Null: nothing answered the task, as with a sleep or an approval that timed out. */
function resultOf(run: MaskedRun, key: string, task: Task, action: Action): GivenResult | null {
  const { status, result, error } = task
  if (action.kind === 'tool') return action.model === undefined ? callResult(run, task) : turnResult(run, task)
  if (status === 'skipped') return null
  const readOutput = (): unknown => (status === 'succeeded' && result !== undefined ? run.read(result) : undefined)
  switch (action.kind) {
    case 'signal': {
      const output = readOutput()
      return output === undefined ? null : { output }
    }
    case 'approval': {
      const output = readOutput()
      if (!isObject(output)) return error?.code === 'rejected' ? { error: error.message } : null
      const { by, comment, data } = output as Pick<GivenResult, 'by' | 'comment' | 'data'>
      return { approved: true, by: by ?? undefined, comment: comment ?? undefined, data }
    }
    case 'workflow':
      if (error === undefined) return parseTaskKey(key).isCompensation ? {} : { output: readOutput() }
      return {
        error: { code: error.code, message: error.message.replace(/^child run \S+ ended as [\w-]+(?:: )?/, '') },
      }
    case 'sleep':
    case 'value':
    case 'block':
    case 'pages':
    case 'model':
      return null
    default:
      return unreachable(action)
  }
}

function failedResult(error: Failure | undefined): GivenResult {
  if (error === undefined) return { unknown: 'the call was interrupted' }
  if (error.code === 'outcome-unknown') return { unknown: error.message }
  return { error: error.code === 'tool-error' ? error.message : error }
}

function turnResult(run: MaskedRun, { result, error }: Task): GivenResult {
  if (result === undefined) return failedResult(error)
  const { text, calls } = run.output(result) as TurnReply
  if (calls.length === 0) return { text }
  return {
    calls: calls.map((call) => ({
      tool: 'tool' in call ? call.tool : `${call.name} (refused)`,
      // Masking a number leaves text that is not JSON.
      arguments: isJson(call.arguments) ? (parseExact(call.arguments) as Record<string, unknown>) : {},
    })),
  }
}

function callResult(run: MaskedRun, { result: stored, error, polls, files = [] }: Task): GivenResult {
  // A poll that fails leaves the result of the poll before it.
  const hasFailedPoll = polls !== undefined && error !== undefined && !['timeout', 'bad-value'].includes(error.code)
  if (stored === undefined || hasFailedPoll || error?.code === 'outcome-unknown') return failedResult(error)
  const result = run.read(stored) as Record<string, unknown>
  if (result['isError'] === true) return failedResult(error)
  const written = files.map(fileValue).map(({ name, bytes, sha256 }) => [name, { bytes, sha256 }] as const)
  return {
    ...shortestForm(result, run.output(stored)),
    ...(files.length > 0 && { files: Object.fromEntries(written) }),
  }
}

function shortestForm(result: Record<string, unknown>, output: unknown): GivenResult {
  const isSame = (left: unknown, right: unknown): boolean =>
    jsonIdentity(left, () => undefined) === jsonIdentity(right, () => undefined)
  // The mask finds a short secret in the parsed output, but not in its JSON text.
  if (!isSame(outputOf(result), output)) return { output, text: stringifyExact(output) }
  const { content = [], structuredContent = null } = result
  const text = textOf(result)
  const form = [{ text }, { output }, { output, text }].find((each) => {
    const rebuilt = toolResultOf(each)
    return isSame([rebuilt['content'], rebuilt['structuredContent'] ?? null], [content, structuredContent])
  })
  return form ?? { result }
}
