/** Quotes values for SQL statements and URLs. */
import { ValueError, type CostBudget } from '../budget.ts'
import { checkLength, contentOf, isMap, numberOf } from '../value.ts'
import { define } from './definition.ts'
import { textOf } from './strings.ts'

function scalarText(budget: CostBudget, name: string, value: unknown): string {
  if (value === null || Array.isArray(value) || isMap(value) || value instanceof Uint8Array)
    throw new ValueError(`${name}() takes a text, a number, a bool or a timestamp; use map() for a list, or toJson()`)
  const text = textOf(budget, value)
  budget.charge(text.length / 4)
  return text
}

function sqlQuote(budget: CostBudget, given: unknown, dialect?: string): string {
  const value = contentOf(given)
  if (dialect !== undefined && dialect !== 'mysql')
    throw new ValueError(
      'sqlQuote() knows only the dialect "mysql"; leave it out for SQLite, PostgreSQL and standard SQL',
    )
  if (value === null) return 'NULL'
  const text = scalarText(budget, 'sqlQuote', value)
  if (typeof value === 'boolean') return text.toUpperCase()
  // After a minus in the statement, the sign would start a comment.
  if (numberOf(value) !== null) return text.startsWith('-') ? ` ${text}` : text
  const escaped = dialect === 'mysql' ? text.replaceAll('\\', '\\\\').replaceAll('\0', '\\0') : text
  if (escaped.includes('\0'))
    throw new ValueError('an SQL literal cannot hold a NUL character; remove it with replace()')
  return `'${escaped.replaceAll("'", "''")}'`
}

/** Leaves only the unreserved characters of RFC 3986. */
function urlEncode(budget: CostBudget, value: unknown): string {
  const wellFormed = Buffer.from(scalarText(budget, 'urlEncode', contentOf(value))).toString()
  const encoded = encodeURIComponent(wellFormed).replaceAll(
    /[!'()*]/g,
    (mark) => `%${mark.charCodeAt(0).toString(16).toUpperCase()}`,
  )
  checkLength(encoded.length)
  return encoded
}

/** For the `path` of an HTTP API's tool, which has one spelling for each path. */
function pathEncode(budget: CostBudget, value: unknown): string {
  const text = scalarText(budget, 'pathEncode', contentOf(value))
  if (text === '' || text.includes('/'))
    throw new ValueError('pathEncode(): an empty value, or one with a slash, would give another path')
  const encoded = text.replaceAll(/[%?#;]/g, encodeURIComponent)
  checkLength(encoded.length)
  return encoded
}

export const quotingFunctions = [
  define(7, ['sqlQuote(dyn): string', 'sqlQuote(dyn, string): string'], 2, sqlQuote),
  define(7, 'urlEncode(dyn): string', 4, urlEncode),
  define(9, 'pathEncode(dyn): string', 4, pathEncode),
].flat()
