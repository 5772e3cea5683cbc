/**
 * Checks a definition, and compiles it into steps with their expressions and dependencies.
 *
 * A run may last for days, so a mistake should show when the workflow is applied, and not when a late step reaches it.
 * A file therefore passes three stages:
 *
 * 1. parse.ts reads the YAML or JSON, and gives each problem its line.
 * 2. schema.ts checks the keys and their types.
 * 3. This file checks what the steps mean together. An expression that reads `steps.list.output` makes its step depend
 *    on `list`. So `list` must exist, and the dependencies must not form a cycle (graph.ts).
 *
 * The cluster stores the definition, and not the compiled steps. Each node compiles it again when it needs them
 * (runtime/definitions.ts), so a definition that one release has accepted must compile in all later ones. Something
 * that is valid but probably wrong belongs in warnings/.
 */
import { ValueError } from '../../../expressions/budget.ts'
import type { SyntaxLevel } from '../../../expressions/functions/definition.ts'
import type { SchemaCheck } from '../../../expressions/json-schema.ts'
import { describeError } from '../../../model/operating-error.ts'
import { limits } from '../base/limits.ts'
import { pathIn } from '../base/task-key.ts'
import { traitsOf } from '../base/step-kinds.ts'
import { compileStep, templateCompiler, type StepContext } from './compile-step.ts'
import { findCycle, withRequirements, type Edges, type Requirements } from './graph.ts'
import { needsOfKeys } from './key-levels.ts'
import type { LevelNeeds } from './level-needs.ts'
import { compileSchemaAt, DefinitionError, schemaProblems, type Path, type Problem, type Report } from './problems.ts'
import { invalidScheduleText, nextFiring, scheduleOf } from './schedule.ts'
import { definitionSchema, type Definition } from './schema.ts'
import { signalsIssuedBy } from './signal-target.ts'
import { withParts, type Step } from './step.ts'
import { compileTemplate, type Template } from './template.ts'
import { stepsOf } from './uses.ts'
import { compileWebhook, type CompiledWebhook } from './webhook.ts'

export type Section = 'steps' | 'finally'
/** Each problem costs an error and a search for a similar name. */
const problemsMax = 1000
const sections = ['steps', 'finally'] as const

export type CompiledWorkflow = {
  readonly definition: Definition
  /** The steps of both sections, each followed by its parts. */
  readonly steps: ReadonlyMap<string, Step>
  readonly edges: Readonly<Record<Section, Edges>>
  /** By the name of a block, the dependencies among its steps, under their local names. */
  readonly blocks: ReadonlyMap<string, Edges>
  readonly tools: ReadonlySet<string>
  readonly isReversible: boolean
  readonly outputs: Template
  readonly remember: Template | null
  /** What its runs use of the workflow's memory: only keys, or values too. */
  readonly memory: 'keys' | 'values' | null
  readonly concurrencyKey: Template | null
  readonly checkInputs: SchemaCheck
  readonly webhook: CompiledWebhook | null
  /** What the definition uses, such as `the function "sum"`, and the feature level of each. */
  readonly needs: ReadonlyMap<string, SyntaxLevel>
}

/** Throws DefinitionError. */
export function compileWorkflow(value: unknown): CompiledWorkflow {
  const parsed = definitionSchema.safeParse(value, { reportInput: true })
  if (!parsed.success) throw new DefinitionError(schemaProblems(parsed.error.issues))
  const definition = parsed.data
  const problems: Problem[] = []
  const report: Report = (path, message) => {
    if (problems.push({ path, message }) === problemsMax) throw new DefinitionError(problems)
  }
  const mainNames = new Set(Object.keys(definition.steps))
  const allNames = new Set([...mainNames, ...Object.keys(definition.finally ?? {})])
  const count = stepsOf(definition).length
  if (mainNames.size === 0 || count > limits.steps)
    throw new DefinitionError([{ path: ['steps'], message: `expected 1 to ${limits.steps} steps, found ${count}` }])

  const needs = needsOfKeys(definition)
  const steps = new Map<string, Step>()
  const templates: Template[] = []
  const blocks = new Map<string, Map<string, string[]>>()
  const edges = { steps: new Map<string, string[]>(), finally: new Map<string, string[]>() }
  for (const section of sections)
    for (const [name, source] of Object.entries(definition[section] ?? {})) {
      if (steps.has(name)) report([section, name], 'this name is already used under "steps"')
      const visible = section === 'steps' ? mainNames : allNames
      const { step, dependencies } = compileStep(name, source, {
        isFinally: section === 'finally',
        remember: definition.remember,
        visible,
        report,
        blocks,
        path: [section],
        needs,
        templates,
      })
      for (const each of withParts(step)) steps.set(each.name, each)
      edges[section].set(
        name,
        section === 'steps' ? dependencies : dependencies.filter((other) => !mainNames.has(other)),
      )
    }

  if (usesSignalUrl({ needs })) orderSignals({ definition, steps, edges, blocks }, report)

  const compileAtEnd = templateCompiler(mainNames, report, needs, definition.remember)
  const outputs = compileAtEnd(definition.outputs ?? {}, ['outputs'], [])
  const remember = definition.remember === undefined ? null : compileAtEnd(definition.remember, ['remember'], [])
  if (remember !== null && (definition.concurrency?.max !== 1 || definition.concurrency.key !== undefined))
    report(
      ['remember'],
      'needs "concurrency: { max: 1 }" without a key, so that each run sees what the last one stored',
    )
  const concurrencyKey = compileKey(definition, report, needs)
  const checkInputs = compileTriggers(definition, report)
  const reads = [...templates, outputs, remember, concurrencyKey].flatMap((template) => template?.paths ?? [])
  const webhook = compileWebhook(definition, reads, report, needs)
  problems.push(...cycleProblems({ edges, blocks }, 'dependency cycle'))
  if (problems.length > 0) throw new DefinitionError(problems)
  const all = [...steps.values()]
  const tools = new Set(toolsCalledBy(all))
  const isReversible = all.some(needsRollback)
  return {
    definition,
    steps,
    edges,
    blocks,
    tools,
    isReversible,
    outputs,
    remember,
    memory: remember !== null ? 'values' : all.some(({ once }) => once !== null) ? 'keys' : null,
    concurrencyKey,
    checkInputs,
    webhook,
    needs,
  }
}

function needsRollback({ action, compensate }: Step): boolean {
  // The rollback of a model step undoes nothing, but lists its calls.
  return compensate !== null || traitsOf(action).hasChildRun || (action.kind === 'model' && action.tools.length > 0)
}

function toolsCalledBy(steps: readonly Step[]): string[] {
  return steps.flatMap(({ action }) => (action.kind === 'tool' && action.tool !== '' ? [action.tool] : []))
}

/** Adds the order that tools' `requires` demand. Throws DefinitionError. */
export function applyRequirements(workflow: CompiledWorkflow, requirements: Requirements): CompiledWorkflow {
  if (requirements.length === 0) return workflow
  const ordered = (given: Edges, block = ''): Edges =>
    withRequirements(
      given,
      (name) => toolsCalledBy(withParts(workflow.steps.get(pathIn(block, name)) as Step)),
      requirements,
    )
  const edges = { steps: ordered(workflow.edges.steps), finally: ordered(workflow.edges.finally) }
  const blocks = new Map(Array.from(workflow.blocks, ([name, inner]) => [name, ordered(inner, name)]))
  const problems = cycleProblems({ edges, blocks }, `dependency cycle through the tools' "requires"`)
  if (problems.length > 0) throw new DefinitionError(problems)
  return { ...workflow, edges, blocks }
}

function compileKey({ concurrency }: Definition, report: Report, needs: LevelNeeds): Template | null {
  if (concurrency?.key === undefined) return null
  const path = ['concurrency', 'key']
  if (!concurrency.key.includes('${{')) report(path, 'expected an expression, such as "${{ inputs.customer }}"')
  return compileTemplate(concurrency.key, path, {
    stepNames: new Set(),
    report,
    needs,
    check({ steps, variables }) {
      if (steps.size > 0 || [...variables].some((name) => name !== 'inputs'))
        throw new ValueError('the key can read only "inputs"')
    },
  })
}

export const usesSignalUrl = ({ needs }: Pick<CompiledWorkflow, 'needs'>): boolean =>
  needs.has('the function "signalUrl"')

type Graphs = Pick<CompiledWorkflow, 'definition' | 'steps'> &
  Pick<StepContext, 'blocks'> & { readonly edges: Record<Section, Map<string, string[]>> }

/**
 * A signal step depends on the steps that hand out its URL, so a retry that repeats one of them also repeats the wait.
 */
function orderSignals({ definition, steps, edges, blocks }: Graphs, report: Report): void {
  for (const { path, call } of stepsOf(definition)) {
    const names = path.filter((_, index) => index % 2 === 1).map(String)
    for (const target of signalsIssuedBy(call)) {
      const depth = names.findIndex(
        (_, at) => steps.get([...names.slice(0, at), target].join('.'))?.action.kind === 'signal',
      )
      // The signal's sibling that is, or contains, the issuing step.
      const issuer = names[depth]
      const siblings = depth === 0 ? edges[path[0] as Section] : blocks.get(names.slice(0, depth).join('.'))
      const dependencies = siblings?.get(target)
      if (issuer === undefined) report(path, `signalUrl(): "${target}" is not a signal step`)
      else if (target !== issuer && dependencies?.includes(issuer) === false) dependencies.push(issuer)
    }
  }
}

function cycleProblems({ edges, blocks }: Pick<CompiledWorkflow, 'edges' | 'blocks'>, label: string): Problem[] {
  function problemsIn(graph: Edges, path: Path, block: string): Problem[] {
    const cycle = findCycle(graph)
    if (cycle !== null) return [{ path: [...path, ...cycle.slice(0, 1)], message: `${label}: ${cycle.join(' -> ')}` }]
    return [...graph.keys()].flatMap((name) => {
      const inner = blocks.get(pathIn(block, name))
      return inner === undefined ? [] : problemsIn(inner, [...path, name, 'steps'], pathIn(block, name))
    })
  }
  return sections.flatMap((section) => problemsIn(edges[section], [section], ''))
}

/** Compiles the inputs schema and checks the schedule against it. */
function compileTriggers(definition: Definition, report: Report): SchemaCheck {
  function attempt<Value>(path: Path, label: string, work: () => Value): Value | undefined {
    try {
      return work()
    } catch (error) {
      report(path, `${label}: ${describeError(error)}`)
      return undefined
    }
  }
  const { inputs, expose } = definition
  const check = inputs && compileSchemaAt(['inputs'], inputs, 'inputs', report)
  if (typeof expose === 'object' && expose.waitMs > limits.exposedWaitMs)
    report(['expose', 'waitMs'], `expected at most ${limits.exposedWaitMs} ms (12h)`)
  if (expose && (inputs?.type ?? 'object') !== 'object')
    report(['inputs', 'type'], 'the inputs of an exposed workflow must be an object')
  const schedule = scheduleOf(definition)
  if (schedule !== null) {
    if (attempt(['schedule'], invalidScheduleText(schedule), () => nextFiring(schedule, 0)) === null)
      report(['schedule'], `"${schedule.cron}" never fires`)
    attempt(['schedule'], 'set valid schedule.inputs', () => check?.(schedule.inputs ?? {}))
  }
  return check ?? ((given) => given)
}
