/**
 * Finds arguments that a step loses after its first page. Each key of `pages.next` replaces that argument whole, so a
 * `query` with only a cursor drops the filter, and the run succeeds with other rows. Merging deeper would break the
 * APIs that refuse a filter beside a cursor.
 *
 * A value in `pages.next` that is one expression is not checked. That is how a workflow says that the loss is meant.
 * Neither is an empty map, or a map that is sent to another path, such as `/list/continue`.
 */
import { outlineOfValue } from '../../../expressions/outline.ts'
import { isWholeExpression, splitTemplate } from '../../../expressions/template-syntax.ts'
import { keyText } from '../../../config/document/tree.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Path, Problem } from '../definition/problems.ts'
import type { Use } from '../definition/uses.ts'
import { declaredKeys, type ShapeContext } from './shape.ts'

type Members = Readonly<Record<string, unknown>>

const namesShownMax = 5

export function* checkNextPage({ path, call }: Use, context: ShapeContext): Generator<Problem> {
  const next = call.pages?.next
  const first = membersOf(call.arguments, context)
  if (!isObject(next) || first === null) return
  const hasOtherPath = next['path'] !== undefined && next['path'] !== first['path']
  for (const [key, later] of Object.entries(next)) {
    if (!Object.hasOwn(first, key)) continue
    if (isObject(later) && (hasOtherPath || Object.keys(later).length === 0)) continue
    const message = isObject(later) ? lossInMap(key, first[key], later, context) : lossInUrl(key, first[key], later)
    if (message !== null) yield { path: [...path, 'pages', 'next', key], message }
  }
}

function lossInMap(key: string, first: unknown, later: Members, context: ShapeContext): string | null {
  const ifMeant = 'if that is meant, write the map as one expression, as in ${{ {"cursor": output.next} }}'
  if (isWholeExpression(first) && membersOf(first, context) === null)
    return `this map replaces arguments.${key} whole, so later pages lose its other keys; to keep them, write \${{ FIRST.merge({...}) }} with the first map; ${ifMeant}`
  const lost = lostKeys(first, later, context).map(keyText)
  if (lost.length === 0) return null
  return `later pages lose ${listed(lost)}, because this map replaces arguments.${key} whole; repeat what they need here; ${ifMeant}`
}

function lostKeys(first: unknown, later: unknown, context: ShapeContext): Path[] {
  if (!isObject(later)) return []
  return Object.entries(membersOf(first, context) ?? {}).flatMap(([key, value]): Path[] => {
    if (Object.hasOwn(later, key)) return lostKeys(value, later[key], context).map((inner) => [key, ...inner])
    return value === null ? [] : [[key]]
  })
}

/** Null unless the value is a map whose keys are known. The members of a computed map are undefined. */
function membersOf(value: unknown, context: ShapeContext): Members | null {
  if (isObject(value)) return value
  if (!isWholeExpression(value)) return null
  const outline = outlineOfValue(value)
  const keys = outline?.kind === 'map' ? outline.keys : declaredKeys(context.schemaOfExpression(value) ?? {})
  return keys && Object.fromEntries(Array.from(keys, (key) => [key, undefined]))
}

function lossInUrl(key: string, first: unknown, later: unknown): string | null {
  const kept = parametersOf(later)
  if (kept === null || kept.includes(computed)) return null
  const lost = (parametersOf(first) ?? []).filter((name) => !name.includes(computed) && !kept.includes(name))
  if (lost.length === 0) return null
  return `later pages lose ${listed(lost)}, because this URL replaces arguments.${key} whole; repeat what they need here; if that is meant, write the URL as one expression`
}

/** Stands for an expression within a URL. */
const computed = '\0'

/** The names in the query of a URL. Null if the value is not a URL with a query. */
function parametersOf(value: unknown): string[] | null {
  if (typeof value !== 'string') return null
  const text = splitTemplate(value).map((part, index) => (index % 2 === 0 ? part : computed))
  const query = /^(?:https?:\/\/|\/|\0)[^\s?]*\?(\S+)$/.exec(text.join('').trim())?.[1]
  return query?.split('&').flatMap((pair) => pair.split('=')[0] || []) ?? null
}

function listed(names: readonly string[]): string {
  const shown = [...new Set(names)].map((name) => `"${name}"`)
  const more = shown.length > namesShownMax ? ` and ${shown.length - namesShownMax} more` : ''
  return shown.slice(0, namesShownMax).join(', ') + more
}
