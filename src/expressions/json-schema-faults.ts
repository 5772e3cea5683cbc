/** Finds the place of the mistakes in a JSON Schema that does not compile. The validator's own errors name none. */
import { RE2JS } from 're2js'
import { describeError } from '../model/operating-error.ts'
import { isObject } from '../std/is-object.ts'
import { CostBudget } from './budget.ts'
import { compileRegExp } from './regexp.ts'

type Path = readonly (string | number)[]
export type SchemaFault = { readonly path: Path; readonly message: string }

/** What the validator knows. */
export type SchemaRules = {
  /** The JSON types that a keyword's value may have. Empty if it takes any, or is unknown. */
  readonly typesOf: (keyword: string) => readonly string[]
  /** The `$ref` that it could not resolve, if any. */
  readonly missingReference: string | undefined
}

const types = ['string', 'number', 'integer', 'boolean', 'object', 'array', 'null']
const namedSchemas = ['properties', 'patternProperties', 'dependentSchemas', '$defs', 'definitions']
const nestedSchemas = [
  'items',
  'prefixItems',
  'additionalItems',
  'unevaluatedItems',
  'contains',
  'additionalProperties',
  'unevaluatedProperties',
  'propertyNames',
  'allOf',
  'anyOf',
  'oneOf',
  'not',
  'if',
  'then',
  'else',
]
const typeNames: Readonly<Record<string, string>> = {
  array: 'a list',
  object: 'a map',
  boolean: 'true or false',
  string: 'a string',
  number: 'a number',
}

export function schemaFaults(schema: unknown, rules: SchemaRules): SchemaFault[] {
  const budget = new CostBudget()
  return keywordFaults(schema, (keyword, value) => faultOf(keyword, value, rules, budget))
}

/** Applies `check` to each keyword of the schema and of its subschemas. It returns a message, or null. */
export function keywordFaults(
  schema: unknown,
  check: (keyword: string, value: unknown) => string | null,
): SchemaFault[] {
  const faultsIn = (part: unknown, path: Path): SchemaFault[] => {
    if (Array.isArray(part)) return part.flatMap((each, index) => faultsIn(each, [...path, index]))
    if (!isObject(part)) return []
    return Object.entries(part).flatMap(([keyword, value]) => {
      const here = [...path, keyword]
      const message = check(keyword, value)
      if (message !== null) return [{ path: here, message }]
      if (namedSchemas.includes(keyword) && isObject(value))
        return Object.entries(value).flatMap(([name, each]) => faultsIn(each, [...here, name]))
      return nestedSchemas.includes(keyword) ? faultsIn(value, here) : []
    })
  }
  return faultsIn(schema, [])
}

function faultOf(keyword: string, value: unknown, rules: SchemaRules, budget: CostBudget): string | null {
  if (keyword === 'type') return typeFault(value)
  const expected = rules.typesOf(keyword)
  const found = Array.isArray(value) ? 'array' : value === null ? 'null' : typeof value
  if (expected.length > 0 && !expected.includes(found)) {
    const advice = keyword === 'required' ? '; name the required properties beside "properties", as in [id]' : ''
    return `expected ${expected.map((type) => typeNames[type] ?? type).join(', or ')}${advice}`
  }
  if (keyword === 'enum' && Array.isArray(value) && value.length === 0) return 'expected at least one value'
  if (keyword === '$ref' && value === rules.missingReference)
    return 'there is no such schema; refer to one within this schema, as in "#/$defs/address"'
  return keyword === 'pattern' ? patternFault(String(value), budget) : null
}

function typeFault(value: unknown): string | null {
  const wrong = [value].flat().filter((type) => typeof type !== 'string' || !types.includes(type))
  if (wrong.length === 0) return null
  const [first] = wrong
  if (first === null) return `put "null" in quotes, or name another type; the types are ${types.join(', ')}`
  const name = typeof first === 'string' ? ` ${JSON.stringify(first.slice(0, 40))}` : ''
  return `unknown type${name}; the types are ${types.join(', ')}`
}

function patternFault(pattern: string, budget: CostBudget): string | null {
  try {
    compileRegExp(RE2JS.translateRegExp(pattern), budget)
    return null
  } catch (error) {
    return describeError(error)
  }
}
