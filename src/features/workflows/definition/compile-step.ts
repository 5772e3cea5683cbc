/** Checks one step, fills in its defaults and finds the steps that it depends on. */
import { ValueError } from '../../../expressions/budget.ts'
import type { SchemaCheck } from '../../../expressions/json-schema.ts'
import { amount } from '../../../config/keys.ts'
import { unreachable } from '../../../std/assert.ts'
import { compileFiles } from './compile-files.ts'
import { limits } from '../base/limits.ts'
import { lineageOf, pathIn, type PartName } from '../base/task-key.ts'
import type { LevelNeeds } from './level-needs.ts'
import { compileSchemaAt, DefinitionError, suggest, type Path, type Report } from './problems.ts'
import type { Definition, StepDefinition } from './schema.ts'
import { checkItemName, checkOptions, kindKeysOf } from './step-options.ts'
import type { Action, Common, InputAction, ModelAction, Once, PagesAction, Step, ToolAction } from './step.ts'
import { compileTemplate, type Template } from './template.ts'
import { compileKey } from './key.ts'

export type StepContext = {
  readonly needs: LevelNeeds
  /** Receives the step's templates. */
  readonly templates: Template[]
  readonly isFinally: boolean
  readonly remember: Definition['remember']
  /** The local names of the steps in scope. A block adds its own while it is compiled. */
  readonly visible: Set<string>
  readonly report: Report
  /** Receives the dependencies among the steps of each block. */
  readonly blocks: Map<string, Map<string, string[]>>
  /** Where the step's siblings are written. */
  readonly path: Path
  /** The block around the step, if any. `itemVariables` are those of all blocks around it. */
  readonly outer?: Pick<Step, 'name' | 'isPaced' | 'isTolerated'> & { readonly itemVariables: readonly string[] }
}

/** The fields that see the result of the step's own call. */
const afterResult: readonly unknown[] = ['compensate', 'until', 'retry', 'failWhen', 'pages']

/** `dependencies` has the steps that it must wait for, by their names within their block: `save`, not `each.save`. */
export function compileStep(
  name: string,
  source: StepDefinition,
  context: StepContext,
): { step: Step; dependencies: string[] } {
  const { isFinally, visible, report, outer } = context
  const base = [...context.path, name]
  const reportHere: Report = (path, message) => report([...base, ...path], message)
  checkOptions(source, isFinally, reportHere)
  const outerVariables = outer?.itemVariables ?? []
  if (source.as !== undefined)
    checkItemName(source.as, context.remember ? [...outerVariables, 'memory'] : outerVariables, reportHere)
  const ownVariables = source.forEach === undefined ? [] : ['item', 'index', source.as ?? []].flat()
  const itemVariables = [...new Set([...outerVariables, ...ownVariables])]
  const inherited = {
    name: pathIn(outer?.name ?? '', name),
    isPaced: source.concurrencyMax === undefined && (source.forEach !== undefined || outer?.isPaced === true),
    isTolerated: source.continueOnError === true || outer?.isTolerated === true,
  }
  if (inherited.name.length > limits.nameLength)
    reportHere([], `the names of the step and its blocks exceed ${limits.nameLength} characters; shorten them`)
  const parts: Step[] = []
  const reads = new Set<string>()
  const dependencies = new Set<string>()
  for (const other of [source.dependsOn ?? []].flat()) {
    if (visible.has(other)) dependencies.add(other)
    else reportHere(['dependsOn'], unknownStep(other, visible))
  }

  const compile = templateCompiler(visible, reportHere, context.needs, context.remember)
  function template(value: unknown, path: Path): Template {
    const hasResult = afterResult.includes(path[0])
    const extra: Variable[] = hasResult ? ['output', 'result', 'text'] : []
    if (path[0] === 'pages') extra.push('page')
    if (path[0] === 'arguments' && source.tool !== undefined && source.pages === undefined) extra.push('step')
    if (path.at(-2) === 'retry') extra.push('error', 'attempt')
    const compiled = compile(value, path, path[0] === 'forEach' ? outerVariables : itemVariables, extra)
    if (source.pages !== undefined && hasResult && compiled.steps.has(name))
      reportHere(path, `steps.${name} has no value before the last page; write output or text for the current page`)
    for (const other of compiled.steps) if (other !== name || !hasResult) dependencies.add(other)
    for (const other of compiled.steps) reads.add(other)
    context.templates.push(compiled)
    return compiled
  }

  function common({ retry, timeoutMs }: StepDefinition, input: Template, path: Path = []): Common {
    const { maxAttempts = 3, delayMs = 200, factor = 2, delayMaxMs = Math.max(30_000, delayMs) } = retry ?? {}
    const when = retry?.when === undefined ? null : template(retry.when, [...path, 'retry', 'when'])
    const policy = { maxAttempts: retry === undefined ? null : maxAttempts, delayMs, factor, delayMaxMs, when }
    return { input, timeoutMs: timeoutMs ?? null, retry: policy }
  }

  function toolAction(call: StepDefinition, path: Path): ToolAction {
    const until: Exclude<StepDefinition['until'], string> =
      typeof call.until === 'string' ? { condition: call.until } : call.until
    if (call.tool?.includes('${{')) reportHere([...path, 'tool'], 'a tool name cannot contain an expression')
    const args = template(call.arguments ?? {}, [...path, 'arguments'])
    return {
      kind: 'tool',
      tool: call.tool ?? '',
      ...common(call, args, path),
      files: compileFiles(call, args, { template, report: reportHere }),
      resources: call.resources && parseResources(call.resources, [...path, 'resources'], reportHere),
      failWhen: call.failWhen === undefined ? null : template(call.failWhen, [...path, 'failWhen']),
      idempotent: call.idempotent,
      onUnknown: call.onUnknown ?? 'pause',
      until:
        until === undefined
          ? null
          : {
              condition: template(until.condition, ['until']),
              intervalMs: until.intervalMs ?? 1000,
              maxPolls: until.maxPolls ?? 100_000,
            },
    }
  }

  function schemaCheck(kind: InputAction['kind'] | 'model', noun: string): SchemaCheck | null {
    const schema = source[kind]?.schema
    return schema === undefined ? null : compileSchemaAt([kind, 'schema'], schema, noun, reportHere)
  }

  function inputAction(kind: InputAction['kind']): InputAction {
    const message = source[kind]?.message
    const data = source.approval?.data
    const request = { ...(message !== undefined && { message }), ...(data !== undefined && { data }) }
    return { kind, checkData: schemaCheck(kind, 'data'), ...common(source, template(request, [kind])) }
  }

  /** Adds a step that the user has not written, and that makes the single calls of a `pages` or `model` step. */
  function generate(part: PartName, call: ToolAction, { continueOnError = false } = {}): void {
    parts.push({
      name: pathIn(inherited.name, part),
      isFinally,
      action: call,
      compensate: null,
      when: null,
      whenItem: null,
      once: null,
      forEach: null,
      concurrencyMax: 1,
      isPaced: inherited.isPaced,
      continueOnError,
      isTolerated: inherited.isTolerated || continueOnError,
      itemName: null,
      parts: [],
      reads: new Set(),
      isGenerated: true,
    })
  }

  function pagesAction(pages: NonNullable<StepDefinition['pages']>): PagesAction {
    const call = toolAction(source, [])
    generate('page', call)
    return {
      kind: 'pages',
      tool: call.tool,
      ...common({}, call.input),
      items: pages.items === undefined ? null : template(pages.items, ['pages', 'items']),
      hasNext: template(pages.while, ['pages', 'while']),
      next: template(pages.next, ['pages', 'next']),
      max: pages.max ?? 1000,
    }
  }

  function modelAction({
    prompt,
    system = '',
    schema,
    tools: listed,
    turnsMax = 10,
    truncate = false,
  }: NonNullable<StepDefinition['model']>): ModelAction {
    const { retry, timeoutMs, onUnknown } = source
    const tools = [...new Set(listed)]
    generate('turn', { ...toolAction({ retry, timeoutMs, idempotent: true }, []), model: { tools, schema, truncate } })
    // The model is told of a tool's error, and decides what follows.
    if (tools.length > 0) generate('call', toolAction({ timeoutMs, onUnknown }, []), { continueOnError: true })
    const input = template({ prompt, system }, ['model'])
    return { kind: 'model', ...common({}, input), tools, schema, checkAnswer: schemaCheck('model', 'answer'), turnsMax }
  }

  /** The block waits for every step outside it that one of its steps needs. */
  function blockAction(steps: Record<string, StepDefinition>): Action {
    const path = [...base, 'steps']
    if (lineageOf(inherited.name).length > limits.blockDepth)
      throw new DefinitionError([{ path, message: `blocks are nested deeper than the limit of ${limits.blockDepth}` }])
    const own = new Set(Object.keys(steps).filter((inner) => !visible.has(inner)))
    for (const inner of own) visible.add(inner)
    const edges = new Map<string, string[]>()
    for (const [inner, written] of Object.entries(steps)) {
      if (!own.has(inner)) reportHere(['steps', inner], 'this name hides a step outside the block; choose another')
      const compiled = compileStep(inner, written, { ...context, path, outer: { ...inherited, itemVariables } })
      parts.push(compiled.step)
      edges.set(
        inner,
        compiled.dependencies.filter((other) => own.has(other)),
      )
      for (const other of compiled.dependencies) dependencies.add(other)
    }
    context.blocks.set(inherited.name, edges)
    const outputs = template(source.outputs ?? null, ['outputs'])
    for (const inner of own) {
      visible.delete(inner)
      dependencies.delete(inner)
    }
    return { kind: 'block', ...common({}, outputs) }
  }

  function action(): Action {
    // A step with no kind, or with several, has been reported. It is compiled to find its other problems.
    const kind = kindKeysOf(source).findLast((key) => source[key] !== undefined) ?? 'tool'
    switch (kind) {
      case 'tool':
        return source.pages === undefined ? toolAction(source, []) : pagesAction(source.pages)
      case 'approval':
      case 'signal':
        return inputAction(kind)
      case 'sleepMs':
        return { kind: 'sleep', ...common(source, template(source.sleepMs, [kind])) }
      case 'value':
        return { kind, ...common(source, template(source.value, [kind])) }
      case 'workflow': {
        const key = source.inputs === undefined ? 'arguments' : 'inputs'
        return { kind, workflow: source.workflow ?? '', ...common(source, template(source[key] ?? {}, [key])) }
      }
      case 'model':
        return modelAction(source.model ?? { prompt: '' })
      case 'steps':
        return blockAction(source.steps ?? {})
      default:
        return unreachable(kind)
    }
  }

  const readsItem = ({ variables }: Template): boolean => ownVariables.some((variable) => variables.has(variable))

  function compileOnce(written: NonNullable<StepDefinition['once']>): Once {
    const once: Exclude<typeof written, string> = typeof written === 'string' ? { key: written } : written
    const { key, insertions } = compileKey(once.key, (value) => template(value, ['once']))
    return { key, insertions, keepMs: once.keepMs ?? null, isPerItem: readsItem(key) }
  }

  const when = source.when === undefined ? null : template(source.when, ['when'])
  const isPerItem = when !== null && readsItem(when)
  const step = {
    ...inherited,
    isFinally,
    action: action(),
    compensate: source.compensate === undefined ? null : toolAction(source.compensate, ['compensate']),
    when: isPerItem ? null : when,
    whenItem: isPerItem ? when : null,
    once: source.once === undefined ? null : compileOnce(source.once),
    forEach: source.forEach === undefined ? null : template(source.forEach, ['forEach']),
    concurrencyMax: source.concurrencyMax ?? 256,
    itemName: source.as ?? null,
    parts,
    reads,
    isGenerated: false,
    continueOnError: source.continueOnError === true,
  }
  return { step, dependencies: [...dependencies] }
}

/** The variables of a run. Those that name an item come with the keys `forEach` and `as`. */
type Variable =
  | 'inputs'
  | 'steps'
  | 'run'
  | 'output'
  | 'result'
  | 'error'
  | 'attempt'
  | 'step'
  | 'text'
  | 'page'
  | 'memory'

/** Returns a function that compiles one field, and reports the steps and variables that are not available in it. */
export function templateCompiler(
  visible: ReadonlySet<string>,
  report: Report,
  needs: LevelNeeds,
  remember: Definition['remember'],
): (value: unknown, path: Path, itemVariables: readonly string[], extra?: readonly Variable[]) => Template {
  const everywhere: Variable[] = ['inputs', 'steps', 'run']
  if (remember !== undefined) everywhere.push('memory')
  return (value, path, itemVariables, extra = []) => {
    const known = [...everywhere, ...itemVariables, ...extra]
    // Only `value` takes plain text as a whole. Elsewhere a string is an expression even without the braces.
    const isBare = typeof value === 'string' && !value.includes('${{') && path[0] !== 'value'
    const source = isBare ? `\${{ ${value} }}` : value
    return compileTemplate(source, path, {
      stepNames: visible,
      report,
      needs,
      check({ steps, variables, recalled }) {
        for (const name of recalled)
          if (remember !== undefined && !Object.hasOwn(remember, name))
            throw new ValueError(`"remember" has no value "${name}"${suggest(name, new Set(Object.keys(remember)))}`)
        for (const step of steps) if (!visible.has(step)) throw new ValueError(unknownStep(step, visible))
        for (const variable of variables)
          if (!known.includes(variable))
            throw new ValueError(`unknown variable "${variable}"; available here: ${known.join(', ')}`)
      },
    })
  }
}

function unknownStep(name: string, visible: ReadonlySet<string>): string {
  return `unknown step "${name}"${suggest(name, visible)}`
}

const amountSchema = amount('a resource of a step')

function parseResources(
  resources: Record<string, number | string>,
  path: Path,
  report: Report,
): Record<string, number> {
  const amounts = Object.entries(resources).map(([name, given]) => {
    const { data } = amountSchema.safeParse(given)
    if (data === undefined) report([...path, name], 'expected a non-negative number, or a size such as 32GiB')
    return [name, data ?? 0] as const
  })
  return Object.fromEntries(amounts)
}
