/** Runs one test of a workflow, and checks the run against the test's `expect`. */
import { ValueError } from '../../../expressions/budget.ts'
import { compileSchema, mapSchemas } from '../../../expressions/json-schema.ts'
import { redacted } from '../../../model/secrets.ts'
import { isObject } from '../../../std/is-object.ts'
import { publicStatus } from '../core/values.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { splitSecrets } from '../definition/secret-inputs.ts'
import { memoryView } from '../views/memory.ts'
import { isFinished, isGroup } from '../state/records.ts'
import { runView, type RunSnapshot } from '../views/run.ts'
import { differences } from './differences.ts'
import type { WorkflowTest } from './format.ts'
import { TestAborted } from './script.ts'
import { TestRun } from './test-run.ts'

/** The test has passed if it has no failures. */
export type TestVerdict = { readonly failures: readonly string[]; readonly warnings: readonly string[] }

const failuresShownMax = 20
/** The keywords of a schema that refuse no value, but give a default or a target for references. */
const neutralKeywords = new Set(['default', '$id', '$anchor', '$dynamicAnchor', '$defs', 'definitions'])

export function runTest(workflow: CompiledWorkflow, test: WorkflowTest): TestVerdict {
  try {
    const driver = new TestRun(workflow, test, checkedInputs(workflow, test.inputs ?? {}))
    const snapshot = driver.drive()
    const unmet = [...unmetExpectations(test, driver, snapshot)]
    const failures = unmet.length === 0 ? [] : [...shortened(unmet), ...shortened(likelyCauses(snapshot))]
    return { failures, warnings: driver.script.leftovers() }
  } catch (error) {
    if (error instanceof TestAborted || error instanceof ValueError) return { failures: [error.message], warnings: [] }
    throw error
  }
}

function shortened(lines: string[]): string[] {
  const more = lines.length - failuresShownMax
  return more > 0 ? [...lines.slice(0, failuresShownMax), `and ${more} more`] : lines
}

/** A recorded secret no longer fits its schema. The other inputs must fit theirs, and get their defaults. */
function checkedInputs({ checkInputs, definition }: CompiledWorkflow, given: unknown): unknown {
  if (!splitSecrets(definition, given).secrets.includes(redacted)) return checkInputs(given)
  const relaxed = mapSchemas(definition.inputs, (schema) =>
    schema['writeOnly'] === true
      ? Object.fromEntries(Object.entries(schema).filter(([keyword]) => neutralKeywords.has(keyword)))
      : schema,
  )
  return compileSchema(relaxed as Record<string, unknown>, 'inputs')(given)
}

function* unmetExpectations(
  { expect, memory: recalled = {} }: WorkflowTest,
  { script, values }: TestRun,
  snapshot: RunSnapshot,
): Generator<string> {
  const { status, outputs, memory, error, calls = {}, steps = {} } = expect ?? {}
  const { progress } = snapshot.run
  if (status !== undefined || error === undefined)
    yield* differences(status ?? 'succeeded', progress.status, ['status'])
  else if (!isFinished(snapshot.run) || progress.status === 'compensation-failed')
    yield `status: expected "failed" or "compensated", got "${progress.status}"; set expect.status if that is intended`
  if (outputs !== undefined) yield* differences(outputs, values.read(progress.outputs ?? 'null'), ['outputs'])
  if (memory !== undefined) {
    const { stored, after } = memoryView(snapshot, (text) => values.read(text ?? 'null')) ?? {}
    yield* differences(memory, stored ? after : recalled, ['memory'])
  }
  if (error !== undefined) {
    const { message = '', ...fields } = typeof error === 'string' ? { message: error } : error
    if (progress.error?.message.includes(message)) yield* differences(fields, keysOf(fields, progress.error), ['error'])
    else yield* differences(message || fields, progress.error?.message, ['error'])
  }
  for (const [name, wanted] of Object.entries(calls)) {
    const made = script.callsOf(name)
    const compared = typeof wanted === 'number' ? made.length : made.map((call, index) => keysOf(wanted[index], call))
    yield* differences(wanted, compared, ['calls', name])
  }
  if (Object.keys(steps).length === 0) return
  const summaries = runView(snapshot).steps
  for (const [key, wanted] of Object.entries(steps)) {
    const actual =
      summaries[key]?.status ?? publicStatus(snapshot.tasks.get(key), snapshot.tasks.get(`${key}:compensate`))
    yield* differences(wanted, actual, ['steps', key])
  }
}

/** `actual` with only the keys that `expected` names. */
function keysOf(expected: unknown, actual: unknown): unknown {
  if (!isObject(expected) || !isObject(actual)) return actual
  return Object.fromEntries(Object.keys(expected).map((key) => [key, actual[key]]))
}

/** What waits and what has failed, including the failures that `continueOnError` has passed over. */
function likelyCauses({ run, tasks }: RunSnapshot): string[] {
  const { error } = run.progress
  const causes =
    error === undefined
      ? []
      : [`${error.step === undefined ? 'the run' : `step ${error.step}`} failed: ${error.message}`]
  for (const [key, task] of tasks) {
    if (isGroup(task) || key === error?.step) continue
    if (task.status === 'failed') causes.push(`step ${key} failed: ${task.error?.message}`)
    if (task.status === 'unknown') causes.push(`the outcome of step ${key} is unknown`)
    if (task.status === 'waiting' && !isFinished(run)) causes.push(`step ${key} waits; answer it under "results"`)
  }
  return causes
}
