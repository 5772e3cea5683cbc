/** `run eval`: the engine's own evaluation, on the masked copy of a run. */
import { ValueError } from '../../../../expressions/budget.ts'
import { withinBudget } from '../../../../expressions/value.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import { stringifyJson } from '../../../../std/json/json-budget.ts'
import { Draft } from '../../core/draft.ts'
import { evaluate } from '../../core/evaluate.ts'
import type { EnginePorts } from '../../core/ports.ts'
import { templateCompiler } from '../../definition/compile-step.ts'
import type { Template } from '../../definition/template.ts'
import type { WorkflowServices } from '../index.ts'
import { enclosingOf, lineageOf, localNameOf, parseTaskKey, stepNameOf, taskKey } from '../../base/task-key.ts'
import type { RunSnapshot } from '../../views/run.ts'
import { readMaskedRun, rethrowAsBadRequest, type MaskedRun } from './masked-run.ts'

type Evaluation = { readonly id: string; readonly expression: string; readonly step?: string | undefined }

export async function evaluateInRun(
  services: WorkflowServices,
  { id, expression, step = '' }: Evaluation,
  reader: RequestContext,
): Promise<unknown> {
  const { pacer, options } = services.runtime
  const template = await pacer.run(() => compileAt(services.runs.snapshot(id), step, expression))
  const own = parseTaskKey(step)
  const lists = new Set(lineageOf(step).map((key) => parseTaskKey(key).step))
  function isRead(key: string): boolean {
    const isOwn = lineageOf(key).some((each) => [each, parseTaskKey(each).step].includes(taskKey(own.step, own.item)))
    const isNamed = stepNameOf(key)
      .split('.')
      .some((name) => template.steps.has(name))
    // Compensations decide the status of a step and of the run.
    return isOwn || isNamed || lists.has(key) || parseTaskKey(key).isCompensation
  }
  const masked = await readMaskedRun(services, id, reader, isRead)
  const now = options.clock.now()
  try {
    return await pacer.run(() => {
      const draft = new Draft({ ...masked, tasks: new Map(masked.tasks), ports: readingPorts(masked, now), now })
      const value = evaluate(draft, template, step === '' ? null : draft.ref(step))
      // A value that a run could not store is refused here too.
      withinBudget(() => stringifyJson(value))
      return value
    })
  } catch (error) {
    return rethrowAsBadRequest(error)
  }
}

/** An empty `key` means the top level of the workflow. */
function compileAt({ spec, workflow, tasks }: RunSnapshot, key: string, source: string): Template {
  const variables = new Set(key === '' ? [] : ['output', 'result', 'text'])
  const scopes = new Set([''])
  for (const each of lineageOf(key)) {
    const { step: path, item } = parseTaskKey(each)
    const step = workflow.steps.get(stepNameOf(each))
    const standsForAllItems = item === null && (step?.forEach !== null || step.isGenerated)
    const hasItem =
      item === null || tasks.has(each) || (/\[(?:0|[1-9]\d*)\]$/.test(each) && item < (tasks.get(path)?.items ?? 0))
    if (step === undefined || !hasItem || (standsForAllItems && (each !== key || step.isGenerated)))
      throw new OperatingError(
        'not-found',
        `run ${spec.id} has no step ${JSON.stringify(key)}; name an item as in "each[2].save" or "list.page[0]"`,
      )
    if (standsForAllItems) continue
    scopes.add(step.name)
    if (step.forEach !== null) for (const name of ['item', 'index', step.itemName ?? 'item']) variables.add(name)
    if (step.isGenerated && localNameOf(step.name) === 'page') variables.add('page')
  }
  const visible = [...workflow.steps.values()]
    .filter(({ name, isGenerated }) => !isGenerated && scopes.has(enclosingOf(name)))
    .map(({ name }) => localNameOf(name))
  const refuse = (_: unknown, message: string): never => {
    const mayNeedStep = key === '' && /unknown (?:step|variable)/.test(message) && !message.includes('did you mean')
    throw new OperatingError('bad-request', `${message}${mayNeedStep ? '; to see what one step sees, add --step' : ''}`)
  }
  const compile = templateCompiler(new Set(visible), refuse, new Map(), workflow.definition.remember)
  return compile(source, [], [...variables])
}

export function readingPorts(run: MaskedRun, now: number): EnginePorts {
  const refuse = (): never => {
    throw new ValueError('only the run itself can do this, not "run eval"')
  }
  return {
    host: { now: () => now, reveal: (excerpt) => excerpt, signalUrl: refuse },
    read: (payload) => run.read(payload),
    output: (result) => run.output(result),
    cached: (_, build) => build(run),
    takeWork: () => 0,
    memory: {
      recall: ({ text }) => run.read(text),
      keyId: refuse,
      key: refuse,
      refusalOfKey: refuse,
      defaultKeepMs: refuse,
      hasWrites: refuse,
      tasksOfChild: refuse,
      remembered: refuse,
    },
    store: refuse,
    route: refuse,
    isIdempotent: refuse,
    prepareChild: refuse,
    reopenChild: refuse,
    needsRollback: refuse,
  }
}
