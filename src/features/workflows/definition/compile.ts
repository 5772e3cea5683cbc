/** Checks a definition and turns it into steps with compiled expressions and dependencies. */
import { ValueError } from '../../../expressions/budget.ts'
import { compileSchema, type SchemaCheck } from '../../../expressions/json-schema.ts'
import { describeError } from '../../../model/operating-error.ts'
import { limits } from '../limits.ts'
import { compileStep, templateCompiler, type Step } from './compile-step.ts'
import { findCycle, withRequirements, type Edges, type Requirements } from './graph.ts'
import { level3KeysOf } from './level-3-keys.ts'
import { DefinitionError, schemaProblems, type Path, type Problem, type Report } from './problems.ts'
import { hasOpenStep, nextFiring, scheduleOf } from './schedule.ts'
import { definitionSchema, type Definition } from './schema.ts'
import { signalsIssuedBy } from './signal-target.ts'
import { compileTemplate, type Template } from './template.ts'

export type Section = 'steps' | 'finally'
/** Each problem costs an error and a search for a similar name. */
const problemsMax = 1000
const sections = ['steps', 'finally'] as const

export type CompiledWorkflow = {
  readonly definition: Definition
  /** The steps of both sections. */
  readonly steps: ReadonlyMap<string, Step>
  readonly edges: Readonly<Record<Section, Edges>>
  readonly tools: ReadonlySet<string>
  readonly isReversible: boolean
  readonly outputs: Template
  readonly concurrencyKey: Template | null
  readonly checkInputs: SchemaCheck
  /** What the definition uses that needs feature level 3, such as `the function "sum"`. */
  readonly level3Uses: ReadonlySet<string>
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
  if (mainNames.size === 0 || allNames.size > limits.steps)
    throw new DefinitionError([
      { path: ['steps'], message: `expected 1 to ${limits.steps} steps, found ${allNames.size}` },
    ])

  const level3Uses = new Set(level3KeysOf(definition))
  const schedule = scheduleOf(definition)
  if (schedule !== null && hasOpenStep(schedule)) level3Uses.add(`the schedule "${schedule.cron}"`)
  const steps = new Map<string, Step>()
  const edges = { steps: new Map<string, string[]>(), finally: new Map<string, string[]>() }
  for (const section of sections)
    for (const [name, source] of Object.entries(definition[section] ?? {})) {
      if (steps.has(name)) report([section, name], 'this name is already used under "steps"')
      const visible = section === 'steps' ? mainNames : allNames
      const { step, dependencies } = compileStep(name, source, {
        isFinally: section === 'finally',
        visible,
        report,
        level3Uses,
      })
      steps.set(name, step)
      edges[section].set(
        name,
        section === 'steps' ? dependencies : dependencies.filter((other) => !mainNames.has(other)),
      )
    }

  if (usesSignalUrl({ level3Uses })) orderSignals(definition, edges, report)

  const outputs = templateCompiler(mainNames, report, level3Uses)(definition.outputs ?? {}, ['outputs'], [])
  const concurrencyKey = compileKey(definition, report)
  const checkInputs = compileTriggers(definition, report)
  problems.push(...cycleProblems(edges, 'dependency cycle'))
  if (problems.length > 0) throw new DefinitionError(problems)
  const all = [...steps.values()]
  const tools = new Set(all.flatMap(({ action }) => (action.kind === 'tool' ? [action.tool] : [])))
  const isReversible = all.some(({ compensate, action }) => compensate !== null || action.kind === 'workflow')
  return { definition, steps, edges, tools, isReversible, outputs, concurrencyKey, checkInputs, level3Uses }
}

/** Adds the order that tools' `requires` demand. Throws DefinitionError. */
export function applyRequirements(workflow: CompiledWorkflow, requirements: Requirements): CompiledWorkflow {
  if (requirements.length === 0) return workflow
  const edgesOf = (section: Section): Edges =>
    withRequirements(workflow.edges[section], (name) => workflow.definition[section]?.[name]?.tool, requirements)
  const edges = { steps: edgesOf('steps'), finally: edgesOf('finally') }
  const problems = cycleProblems(edges, `dependency cycle through the tools' "requires"`)
  if (problems.length > 0) throw new DefinitionError(problems)
  return { ...workflow, edges }
}

function compileKey({ concurrency }: Definition, report: Report): Template | null {
  if (concurrency?.key === undefined) return null
  const path = ['concurrency', 'key']
  if (!concurrency.key.includes('${{')) report(path, 'expected an expression, such as "${{ inputs.customer }}"')
  return compileTemplate(concurrency.key, path, {
    stepNames: new Set(),
    report,
    check({ steps, variables }) {
      if (steps.size > 0 || [...variables].some((name) => name !== 'inputs'))
        throw new ValueError('the key can read only "inputs"')
    },
  })
}

export const usesSignalUrl = ({ level3Uses }: Pick<CompiledWorkflow, 'level3Uses'>): boolean =>
  level3Uses.has('the function "signalUrl"')

/** A signal step depends on the steps that hand out its URL, so a retry that repeats one of them also repeats the wait. */
function orderSignals(definition: Definition, edges: Record<Section, Map<string, string[]>>, report: Report): void {
  for (const section of sections)
    for (const [name, source] of Object.entries(definition[section] ?? {}))
      for (const target of signalsIssuedBy(source)) {
        const dependencies = edges[section].get(target)
        if ((definition.steps[target] ?? definition.finally?.[target])?.signal === undefined)
          report([section, name], `signalUrl(): "${target}" is not a signal step`)
        else if (target !== name && dependencies?.includes(name) === false) dependencies.push(name)
      }
}

function cycleProblems(edges: CompiledWorkflow['edges'], label: string): Problem[] {
  return sections.flatMap((section) => {
    const cycle = findCycle(edges[section])
    return cycle === null ? [] : [{ path: [section, ...cycle.slice(0, 1)], message: `${label}: ${cycle.join(' -> ')}` }]
  })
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
  const check = inputs && attempt(['inputs'], 'invalid JSON Schema', () => compileSchema(inputs, 'inputs'))
  if (expose === true && (inputs?.type ?? 'object') !== 'object')
    report(['inputs', 'type'], 'the inputs of an exposed workflow must be an object')
  const schedule = scheduleOf(definition)
  if (schedule !== null) {
    if (attempt(['schedule'], 'invalid schedule', () => nextFiring(schedule, 0)) === null)
      report(['schedule'], `"${schedule.cron}" never fires`)
    attempt(['schedule'], 'set valid schedule.inputs', () => check?.(schedule.inputs ?? {}))
  }
  return check ?? ((given) => given)
}
