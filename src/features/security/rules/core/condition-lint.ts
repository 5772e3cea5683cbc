/**
 * Finds the parts of a policy's condition that name something which no call can have, and so always have the same
 * value.
 */
import { comparisonsIn, uncomparedPathsIn, type Comparison } from '../../../../expressions/comparisons.ts'
import { compileExpression } from '../../../../expressions/expression.ts'
import { principalVariable } from '../../../../expressions/principal.ts'
import { suggestion } from '../../../../std/text/suggestion.ts'
import type { Rule, ToolRules } from '../../policies/core/policy-set.ts'
import { SchemaShape } from '../../policies/core/schema-shape.ts'
import { placeOf, type Subject } from './subject.ts'

/** The known tools that a policy names. `mayNameOthers`: it may also name tools of a server whose list is not known. */
export type NamedTools = { readonly tools: readonly ToolRules[]; readonly mayNameOthers: boolean }

export function conditionProblems(rule: Rule, named: NamedTools, subject: Subject): string[] {
  const { when } = rule.policy
  if (when === null) return []
  if (rule.condition instanceof Error) return [`its condition denies every call: ${rule.condition.message}`]
  const { reads, comparisons } = analysisOf(rule, when)
  const tools = named.mayNameOthers ? [] : named.tools
  return [
    ...reads.map((path) => readProblem(path, tools, subject)),
    ...comparisons.map((comparison) => comparisonProblem(comparison, tools, subject)),
  ].filter((problem) => problem !== null)
}

/**
 * Whether the condition may treat `ID#TAG` differently from this id. Only a comparison with another id, or with a prefix, is
 * sure not to. A pattern, a suffix or a computed value may.
 */
export function dependsOnExactId({ when }: Rule['policy'], id: string): boolean {
  if (when === null) return false
  const isId = (path: readonly string[]): boolean => path.join('.') === 'principal.id'
  return (
    uncomparedPathsIn(when).some(isId) ||
    comparisonsIn(when).some(({ kind, path, value }) => kind === 'equals' && isId(path) && value === id)
  )
}

type Analysis = { readonly reads: readonly (readonly string[])[]; readonly comparisons: readonly Comparison[] }

const analyses = new WeakMap<Rule, Analysis>()

function analysisOf(rule: Rule, when: string): Analysis {
  const known = analyses.get(rule)
  if (known !== undefined) return known
  const comparisons = comparisonsIn(when)
  // `"force" in arguments` reads a key too.
  const reads = comparisons.flatMap(({ kind, path, value }) =>
    kind === 'contains' && typeof value === 'string' ? [[...path, value]] : [],
  )
  compileExpression(when, (variable, keys) => void reads.push([variable, ...keys]))
  analyses.set(rule, { reads, comparisons })
  return { reads, comparisons }
}

const standardAnnotations = ['title', 'readOnlyHint', 'destructiveHint', 'idempotentHint', 'openWorldHint']

function readProblem(
  [variable, ...keys]: readonly string[],
  tools: readonly ToolRules[],
  subject: Subject,
): string | null {
  const [key, inner] = keys
  const reads = (count: number): string => `its condition reads ${[variable, ...keys.slice(0, count)].join('.')}`
  if (variable === 'principal' && !subject.access.isEnabled)
    return `its condition reads principal, but authentication is off${placeOf(subject)}, so every caller is anonymous`
  if (key === undefined) return null
  if (variable === 'principal') {
    const { jwt, hasHook } = subject.access
    const members = Object.keys(principalVariable(null))
    const claims = jwt?.claims ?? []
    if (!members.includes(key)) return `${reads(1)}, but a principal has only ${members.join(', ')}`
    if (key === 'data' && !hasHook && subject.origin === 'cluster')
      return `${reads(1)}, which only an embedding program fills; a token's claims are in principal.claims`
    if (key !== 'claims' || inner === undefined || claims.includes(inner)) return null
    return `${reads(2)}, which auth.jwt.claims does not list${suggestion(inner, claims)}`
  }
  if (variable === 'annotations') {
    if (standardAnnotations.includes(key) || tools.some(({ annotations }) => Object.hasOwn(annotations ?? {}, key)))
      return null
    const hint = suggestion(key, standardAnnotations)
    return tools.length === 0 && hint === '' ? null : `${reads(1)}, which none of its tools has${hint}`
  }
  if (variable !== 'arguments' || tools.length === 0) return null
  let shapes = tools.map((tool) => shapeOf(tool))
  for (const [at, name] of keys.entries()) {
    const declaring = shapes.filter(({ names }) => names.has(name))
    if (declaring.length === 0) {
      const hint = suggestion(
        name,
        shapes.flatMap(({ names }) => [...names]),
      )
      const isCertain = hint !== '' || shapes.every((shape) => shape.listsAllMembers)
      return isCertain ? `${reads(at + 1)}, which none of its tools declares${hint}` : null
    }
    shapes = declaring.map((shape) => shape.member(name))
  }
  return null
}

function comparisonProblem(comparison: Comparison, tools: readonly ToolRules[], subject: Subject): string | null {
  const { kind, path, value } = comparison
  const name = path.join('.')
  const reason =
    path[0] === 'arguments'
      ? argumentMismatch(comparison, tools)
      : typeof value === 'string' && nameMismatch({ kind, name, value }, tools, subject)
  return reason ? `its condition compares ${name} with ${shown(value)}, but ${reason}` : null
}

type NameComparison = { readonly kind: Comparison['kind']; readonly name: string; readonly value: string }

const idPrefixes = ['key:', 'jwt:', 'custom:']

function nameMismatch(
  { kind, name, value }: NameComparison,
  tools: readonly ToolRules[],
  subject: Subject,
): string | null {
  const { isEnabled, keys, roles, jwt, hasHook } = subject.access
  const fits = (known: string): boolean => (kind === 'starts' ? known.startsWith(value) : known === value)
  if (name === 'tool' && kind !== 'contains') {
    const names = tools.map(({ tool }) => tool)
    if (names.length === 0) return kind === 'equals' && !value.includes('__') ? 'tool has the form server__name' : null
    const hint = suggestion(value, names) || '; tool has the form server__name'
    return names.some((each) => fits(each)) ? null : `its patterns name no such tool${hint}`
  }
  if (!isEnabled) return null
  if (name === 'principal.roles' && kind === 'contains' && !roles.has(value)) {
    const hint = suggestion(value, [...roles.keys()])
    // A token or a hook may bring roles that grant nothing and exist only for policies.
    return (jwt !== null || hasHook) && hint === '' ? null : `there is no such role${placeOf(subject)}${hint}`
  }
  if (name !== 'principal.id' || kind === 'contains' || ['system', ...idPrefixes].some((each) => fits(each)))
    return null
  const ids = keys.map((key) => key.id ?? `key:${key.name}`)
  if (!idPrefixes.some((prefix) => value.startsWith(prefix)))
    return `an id starts with its source; did you mean ${ids.includes(`key:${value}`) || jwt === null ? 'key' : 'jwt'}:${value}?`
  if (value.startsWith('jwt:') && jwt === null) return `auth.jwt is not set${placeOf(subject)}`
  if (!value.startsWith('key:') || ids.some((id) => fits(id))) return null
  const fresh = ids.find((id) => id.startsWith(`${value}#`))
  if (fresh !== undefined) return `the key of that name is fresh, and its principal is ${fresh}`
  return `there is no such key${placeOf(subject)}${suggestion(value, ids)}`
}

function argumentMismatch({ kind, path, value }: Comparison, tools: readonly ToolRules[]): string | null {
  let shapes = tools.map((tool) => shapeOf(tool))
  for (const key of path.slice(1)) shapes = shapes.flatMap((shape) => (shape.names.has(key) ? shape.member(key) : []))
  if (kind !== 'equals' || value === null || shapes.length === 0) return null
  const type = typeof value === 'string' || typeof value === 'boolean' ? typeof value : 'number'
  if (shapes.every(({ types }) => types?.has(type) === false))
    return `its tools expect the type ${[...new Set(shapes.flatMap(({ types }) => [...(types ?? [])]))].join(' or ')}`
  if (type !== 'string' || shapes.some(({ values }) => values?.includes(value) ?? true)) return null
  const values = [...new Set(shapes.flatMap((shape) => shape.values ?? []))]
  return `its tools accept only ${values.slice(0, 10).map(shown).join(', ')}`
}

const shapesByTool = new WeakMap<ToolRules, SchemaShape>()

function shapeOf(tool: ToolRules): SchemaShape {
  const shape = shapesByTool.get(tool) ?? new SchemaShape(tool.inputSchema)
  shapesByTool.set(tool, shape)
  return shape
}

function shown(value: unknown): string {
  return typeof value === 'string' ? JSON.stringify(value.slice(0, 100)) : String(value)
}
