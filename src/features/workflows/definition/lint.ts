/**
 * Mistakes that compile, but change a value silently or are certain to fail in the middle of a run. Only new definitions are
 * checked, so a stricter rule never makes a stored run unreadable.
 */
import { isObject } from '../../../std/is-object.ts'
import type { Path, Problem } from './problems.ts'
import type { Definition, StepDefinition } from './schema.ts'
import { isInterpolated } from './template.ts'

type SourceLine = (path: Path) => string

export function* lint(definition: Definition, sourceLine: SourceLine): Generator<Problem> {
  const { inputs, ...rest } = definition
  yield* lintSchema(inputs, ['inputs'])
  yield* lintLiterals(rest, [])
  for (const section of ['steps', 'finally'] as const)
    for (const [name, step] of Object.entries(definition[section] ?? {}))
      yield* lintStep(step, [section, name], sourceLine)
}

function* lintStep(step: StepDefinition, base: Path, sourceLine: SourceLine): Generator<Problem> {
  const neverText: [Path, unknown][] = [
    [['when'], step.when],
    [['forEach'], step.forEach],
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
    else if (sourceLine(path).includes(`${field.at(-1)}: ! `))
      yield { path, message: 'YAML drops a leading "!"; put the expression in quotes' }
  }
}

/** A number of this size is written with an exponent, so it is not meant to be exact. */
const floatMin = 1e21

function* lintLiterals(value: unknown, path: Path): Generator<Problem> {
  if (typeof value === 'number') {
    const isRounded = Math.abs(value) > Number.MAX_SAFE_INTEGER && Math.abs(value) < floatMin
    if (isRounded || !Number.isFinite(value))
      yield { path, message: 'a JSON number cannot hold this value exactly; put it in quotes to pass a string' }
  } else if (Array.isArray(value)) {
    for (const [index, element] of value.entries()) yield* lintLiterals(element, [...path, index])
  } else if (isObject(value)) {
    for (const [key, member] of Object.entries(value)) {
      if (key.includes('${{'))
        yield {
          path: [...path, key],
          message: 'a key cannot contain an expression; build the map in CEL, as in ${{ {inputs.key: 1} }}',
        }
      yield* lintLiterals(member, [...path, key])
    }
  }
}

/** The validator accepts any value for a property whose schema is just the name of a type. */
function* lintSchema(schema: unknown, path: Path): Generator<Problem> {
  if (typeof schema === 'string') yield { path, message: 'expected a schema, such as { type: string }' }
  if (!isObject(schema)) return
  yield* lintSchema(schema.items, [...path, 'items'])
  for (const [name, property] of Object.entries(schema.properties ?? {}))
    yield* lintSchema(property, [...path, 'properties', name])
}
