/**
 * Mistakes that compile, but change a value silently or are certain to fail in the middle of a run. Only new
 * definitions are checked, so a stricter rule never makes a stored run unreadable.
 */
import { schemaSize, schemaSizeMax } from '../../../expressions/json-schema.ts'
import { isObject } from '../../../std/is-object.ts'
import { limits } from '../base/limits.ts'
import { DefinitionError, type Path, type Problem } from './problems.ts'
import { dialectAdvice, scheduleOf } from './schedule.ts'
import type { Definition, StepDefinition } from './schema.ts'
import { expressionSources, isInterpolated } from '../../../expressions/template-syntax.ts'
import { kindsWithSchema } from '../base/step-kinds.ts'
import { stepsOf } from './uses.ts'

type SourceLine = (path: Path) => string

/** Refuses a definition that would be too costly to compile. Throws DefinitionError. */
export function checkSize(definition: Readonly<Record<string, unknown>>): void {
  const refuse = (path: Path, message: string): never => {
    throw new DefinitionError([{ path, message }])
  }
  const { inputs, ...rest } = definition
  if (expressionSize(rest) > limits.expressionTokens)
    refuse([], `the expressions exceed the limit of ${limits.expressionTokens} tokens in all; split the workflow`)
  const dataSchemas = [rest.steps, rest.finally]
    .flatMap(uncheckedSteps)
    .flatMap((step) => [step.signal, step.approval, step.model])
    .flatMap((request) => (isObject(request) && isObject(request.schema) ? [request.schema] : []))
  let size = 0
  let dataSize = 0
  try {
    size = schemaSize(inputs)
    for (const schema of dataSchemas) dataSize += schemaSize(schema) + validatorSize
  } catch {
    // The compiler reports it.
  }
  if (size > schemaSizeMax) refuse(['inputs'], `the schema exceeds the limit of ${schemaSizeMax} subschemas`)
  if (dataSize > schemaSizeMax)
    refuse(
      ['steps'],
      `the schemas of models, signals and approvals exceed the limit of ${schemaSizeMax} subschemas in all`,
    )
}

/** The steps of a section that has not passed its schema yet, with those of its blocks. */
export function uncheckedSteps(steps: unknown): Record<string, unknown>[] {
  const own = isObject(steps) ? Object.values(steps).filter(isObject) : []
  return own.flatMap((step) => [step, ...uncheckedSteps(step.steps)])
}

/** Each schema has a validator of its own, which costs as much as this many subschemas. */
const validatorSize = 5

/** The fields whose text is an expression even without braces. */
const bareFields = new Set(
  'when forEach until condition sleepMs arguments inputs approval outputs failWhen items while next'.split(' '),
)

/** An upper estimate of the words and symbols in all expressions, plus ten for each expression. */
export function expressionSize(value: unknown, key = ''): number {
  if (typeof value === 'object' && value !== null)
    return Object.entries(value).reduce((sum, [name, member]) => sum + expressionSize(member, name), 0)
  if (typeof value !== 'string') return 0
  const sources = value.includes('${{') ? expressionSources(value) : bareFields.has(key) ? [value] : []
  return sources.reduce((sum, source) => sum + 10 + (source.match(/\w+|\S/g)?.length ?? 0), 0)
}

export function* lint(definition: Definition, sourceLine: SourceLine): Generator<Problem> {
  const { inputs, ...rest } = definition
  yield* lintSchema(inputs, ['inputs'])
  yield* lintLiterals(rest, [], sourceLine)
  for (const { path, call } of stepsOf(definition)) yield* lintStep(call, path)
  const schedule = scheduleOf(definition)
  const message = schedule && dialectAdvice(schedule)
  if (message !== null) yield { path: ['schedule'], message }
}

function* lintStep(step: StepDefinition, base: Path): Generator<Problem> {
  for (const kind of kindsWithSchema) yield* lintSchema(step[kind]?.schema, [...base, kind, 'schema'])
  if (step.approval?.data !== undefined && step.approval.schema === undefined)
    yield {
      path: [...base, 'approval', 'data'],
      message: 'there is no form to prefill; add a "schema" with its fields',
    }
  const mayBeText: [Path, unknown][] = [
    [['value'], step.value],
    [['approval', 'data'], step.approval?.data],
  ]
  for (const [field, value] of mayBeText)
    if (typeof value === 'string' && /^(?:inputs\.\w|steps\.[\w-]+\.)/.test(value) && !value.includes('${{'))
      yield { path: [...base, ...field], message: 'this is plain text; put an expression inside "${{ }}"' }
  const neverText: [Path, unknown][] = [
    [['when'], step.when],
    [['retry', 'when'], step.retry?.when],
    [['compensate', 'retry', 'when'], step.compensate?.retry?.when],
    [['forEach'], step.forEach],
    [['failWhen'], step.failWhen],
    [['compensate', 'failWhen'], step.compensate?.failWhen],
    [['pages', 'items'], step.pages?.items],
    [['pages', 'while'], step.pages?.while],
    [['pages', 'next'], step.pages?.next],
    [['sleepMs'], step.sleepMs],
    typeof step.until === 'object' ? [['until', 'condition'], step.until.condition] : [['until'], step.until],
    [['arguments'], step.tool && step.arguments],
    [['compensate', 'arguments'], step.compensate?.arguments],
  ]
  for (const [field, value] of neverText) {
    if (typeof value !== 'string') continue
    const path = [...base, ...field]
    if (isInterpolated(value))
      yield { path, message: 'text around "${{ }}" makes this a string; write the whole value as one expression' }
  }
}

/** From this size on, a number that is not written out in full has an exponent, and is not meant to be exact. */
const floatMin = 1e21

function isRounded(value: number, line: string): boolean {
  if (Math.abs(value) < floatMin) return Math.abs(value) > Number.MAX_SAFE_INTEGER
  return !Number.isFinite(value) || (line.match(/\d{22,}/g) ?? []).some((digits) => Number(digits) === Math.abs(value))
}

const roundedMessage = `a JSON number cannot hold this value exactly; put it in quotes to pass a string, or write \${{ fromJson("DIGITS") }} to pass a number`

function* lintLiterals(value: unknown, path: Path, sourceLine: SourceLine): Generator<Problem> {
  if (typeof value === 'number') {
    if (isRounded(value, sourceLine(path))) yield { path, message: roundedMessage }
  } else if (Array.isArray(value)) {
    for (const [index, element] of value.entries()) yield* lintLiterals(element, [...path, index], sourceLine)
  } else if (isObject(value)) {
    for (const [key, member] of Object.entries(value)) {
      if (key.includes('${{'))
        yield {
          path: [...path, key],
          message: 'a key cannot contain an expression; build the map in CEL, as in ${{ {inputs.key: 1} }}',
        }
      yield* lintLiterals(member, [...path, key], sourceLine)
    }
  }
}

/** The validator accepts any value for a property whose schema is just the name of a type. */
function* lintSchema(schema: unknown, path: Path): Generator<Problem> {
  if (typeof schema === 'string') yield { path, message: 'expected a schema, such as { type: string }' }
  if (!isObject(schema)) return
  if (typeof schema.default === 'number' && isRounded(schema.default, ''))
    yield { path: [...path, 'default'], message: 'a default cannot hold this number exactly; make the input a string' }
  yield* lintSchema(schema.items, [...path, 'items'])
  for (const [name, property] of Object.entries(schema.properties ?? {}))
    yield* lintSchema(property, [...path, 'properties', name])
}
