/** What is wrong with a definition, and where. */
import { closest, distance } from 'fastest-levenshtein'
import type { z } from 'zod'
import { pastedHint } from '../../../config/document/pasted.ts'
import { valueAt } from '../../../config/values.ts'
import { compileSchema, SchemaError, type SchemaCheck } from '../../../expressions/json-schema.ts'
import { describeError } from '../../../model/operating-error.ts'
import { definitionSchema } from './schema.ts'

export type Path = readonly (string | number)[]
export type Problem = { readonly path: Path; readonly message: string }
export type Report = (path: Path, message: string) => void

export class DefinitionError extends Error {
  readonly problems: readonly Problem[]

  constructor(problems: readonly Problem[]) {
    super(problems.map(({ path, message }) => `${path.join('.')}: ${message}`).join('; '))
    this.problems = problems
  }
}

/** Null if the user's JSON Schema at `path` is invalid. Each fault is reported at its own place. */
export function compileSchemaAt(
  path: Path,
  schema: Readonly<Record<string, unknown>>,
  noun: string,
  report: Report,
): SchemaCheck | null {
  try {
    return compileSchema(schema, noun)
  } catch (error) {
    const faults = error instanceof SchemaError ? error.faults : [{ path: [], message: describeError(error) }]
    for (const fault of faults) {
      const value = valueAt(schema, fault.path)
      const hint = typeof value === 'string' ? pastedHint(value) : ''
      report([...path, ...fault.path], `invalid JSON Schema: ${fault.message}${hint}`)
    }
    return null
  }
}

/** Searching more names than this for every typo would make a large, broken definition slow to refuse. */
const candidatesMax = 200

export function suggest(name: string, known: ReadonlySet<string>): string {
  if (known.size === 0 || known.size > candidatesMax || name.length > 100) return ''
  const candidate = closest(name, [...known])
  return candidate !== name && distance(name, candidate) <= 2 ? `; did you mean "${candidate}"?` : ''
}

const stepShape = definitionSchema.shape.steps.valueType.shape
const knownKeys = new Set(
  [
    definitionSchema.shape,
    stepShape,
    stepShape.retry.unwrap().unwrap().shape,
    stepShape.pages.unwrap().shape,
    stepShape.model.unwrap().shape,
  ].flatMap(Object.keys),
)

export function schemaProblems(
  issues: readonly z.core.$ZodIssue[],
  base: Path = [],
  keys: ReadonlySet<string> = knownKeys,
): Problem[] {
  return issues.flatMap((issue) => {
    const path = [...base, ...(issue.path as Path)]
    if (issue.code === 'unrecognized_keys')
      return issue.keys.map((key) => ({
        path: [...path, key],
        message: `unknown key "${key}"${key === 'max_duration' ? '; write "timeoutMs: 2h", or another duration, instead' : suggest(key, keys)}`,
      }))
    if (issue.code === 'invalid_key') return schemaProblems(issue.issues, path, keys)
    if (issue.code === 'invalid_union') {
      // Report the alternative that has the right type, if there is one.
      const meant = issue.errors.find((inner) =>
        inner.every(({ code, path }) => code !== 'invalid_type' || path.length > 0),
      )
      if (meant !== undefined) return schemaProblems(meant, path, keys)
    }
    if (issue.code === 'invalid_type' && issue.input === undefined) return [{ path, message: 'is required' }]
    return [
      { path, message: issue.message.replace(/^[A-Z][a-z ]+: /, '').replace('expected record', 'expected a map') },
    ]
  })
}
