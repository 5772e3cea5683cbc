/** Finds what the expressions of a definition read, and checks it against the schemas of inputs and step outputs. */
import { ValueError } from '../../../expressions/budget.ts'
import { compileExpression } from '../../../expressions/expression.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Path, Problem } from '../definition/problems.ts'
import { expressionSources } from '../../../expressions/template-syntax.ts'
import { quoteStepNames } from '../definition/template.ts'
import { quotingProblems } from './quoting.ts'
import { follow, objectWith, type Schema } from './shape.ts'
import { statusProblems } from './statuses.ts'
import { literalPlaceOf } from './unexpanded.ts'

export type Sources = {
  readonly inputs: Schema | undefined
  readonly stepNames: ReadonlySet<string>
  /** The step whose result `output` means. */
  readonly ownStep: string
  /** The schema of `steps.NAME.output`, or with `isOwn`, of `output` within that step. */
  readonly outputOf: (step: string, isOwn: boolean) => Schema | undefined
  /** The schema of `steps.NAME.files`. */
  readonly filesOf: (step: string) => Schema | undefined
}

const errorSchema = objectWith(['code', 'message'])

/** The places, relative to a step or to the definition, whose text is an expression even without braces. */
const barePlace =
  /^(?:outputs|concurrency\.key|(?:steps|finally)\.[^.]+(?:\.steps\.[^.]+)*\.(?:compensate\.)?(?:when|retry\.when|forEach|once|once\.key|files\.in|until|until\.condition|sleepMs|arguments|inputs|outputs|failWhen|pages\.\w+))$/
/** Text that was meant to be an expression: a bare reference, or one in the braces of another template language. */
const missedExpression =
  /^(?:inputs\.\w+|steps\.[\w-]+\.(?:output|result|text))[\w.]*$|(?:\{\{|\$\{)\s*(?:inputs\.|steps\.|item\b)/

export function* checkReferences(value: unknown, path: Path, sources: Sources): Generator<Problem> {
  if (Array.isArray(value) || isObject(value))
    for (const [key, member] of Array.isArray(value) ? value.entries() : Object.entries(value))
      yield* checkReferences(member, [...path, key], sources)
  if (typeof value !== 'string' || literalPlaceOf(path) !== null) return
  const hasBraces = value.includes('${{')
  if (!hasBraces && !barePlace.test(path.join('.'))) {
    if (missedExpression.test(value))
      yield { path, message: 'this is passed as text; write an expression as ${{ ... }}' }
    return
  }
  if (path.includes('arguments') || path.includes('next'))
    for (const message of quotingProblems(value, (source) => schemaOfExpression(`\${{${source}}}`, sources)))
      yield { path, message }
  const isOfCompensation = path.at(-2) === 'compensate' && path.at(-1) === 'failWhen'
  for (const source of hasBraces ? expressionSources(value) : [value]) {
    for (const reference of referencesOf(source, sources.stepNames)) {
      const { problem } = resolve(reference, isOfCompensation ? '' : sources.ownStep, sources)
      if (problem !== undefined) yield { path, message: problem }
    }
    for (const message of statusProblems(source)) yield { path, message }
  }
}

/** The schema of an expression that is a single reference, such as `${{ inputs.year }}`. */
export function schemaOfExpression(text: string, sources: Sources): Schema | undefined {
  const reference = /^\$\{\{\s*((?:inputs|steps)(?:\.[\w-]+)+)\s*\}\}\n?$/.exec(text)?.[1]
  return reference === undefined ? undefined : resolve(reference.split('.'), '', sources).schema
}

function referencesOf(source: string, stepNames: ReadonlySet<string>): string[][] {
  const references: string[][] = []
  if (!/\b(?:inputs|output|error|files)\b/.test(source)) return references
  try {
    compileExpression(quoteStepNames(source, stepNames), (variable, keys) => references.push([variable, ...keys]))
  } catch (error) {
    // The compiler has accepted every real expression, so this text is not one.
    if (!(error instanceof ValueError)) throw error
  }
  return references
}

function resolve([variable, ...keys]: string[], ownStep: string, sources: Sources): ReturnType<typeof follow> {
  if (variable === 'inputs') return follow(sources.inputs ?? {}, 'inputs', keys)
  if (variable === 'output') return follow(sources.outputOf(ownStep, true) ?? {}, 'output', keys)
  if (variable === 'error') return follow(errorSchema, 'error', keys)
  if (variable !== 'steps') return {}
  const [step = '', field, ...rest] = keys
  const name = `steps.${step}.${field}`
  if (field === 'error') return follow(errorSchema, name, rest)
  if (field === 'files') return follow(sources.filesOf(step) ?? {}, name, rest)
  return field === 'output' ? follow(sources.outputOf(step, false) ?? {}, name, rest) : {}
}
