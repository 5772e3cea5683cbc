/** `"%s: %.2f".format([name, price])`, as in CEL's string extension. */
import { ValueError, type CostBudget } from '../budget.ts'
import { kindOf, numberOf } from '../value.ts'
import { ExactNumber } from '../../std/json/exact-json.ts'
import { define } from './definition.ts'
import { joinText, textOf } from './strings.ts'

const radixes: Record<string, number> = { d: 10, b: 2, o: 8, x: 16, X: 16 }

function formatValue(budget: CostBudget, verb: string, precision: number, value: unknown): string {
  const number = numberOf(value)
  if (verb === 's') return number === null || value instanceof ExactNumber ? textOf(budget, value) : String(number)
  if (verb.toLowerCase() === 'x' && (typeof value === 'string' || value instanceof Uint8Array)) {
    budget.charge(value.length / 4)
    return Buffer.from(value).toString('hex')
  }
  if (number === null) throw new ValueError(`format(): %${verb} takes a number, but got a ${kindOf(value)}`)
  if (verb === 'f' && typeof number === 'bigint')
    return precision === 0 ? `${number}` : `${number}.${'0'.repeat(precision)}`
  if (verb === 'f') return Number(number).toFixed(precision)
  if (verb === 'e')
    return Number(number)
      .toExponential(precision)
      .replace(/e([+-])(\d)$/, 'e$10$2')
  if (!Number.isInteger(Number(number)))
    throw new ValueError(`format(): %${verb} takes a whole number; use %.0f or math.round()`)
  return BigInt(number).toString(radixes[verb])
}

function format(budget: CostBudget, template: string, values: unknown[]): string {
  const parts: string[] = []
  let used = 0
  let position = 0
  for (const match of template.matchAll(/%(?:(%)|(?:\.(\d\d?))?([sdfebxXo]))?/g)) {
    budget.charge(8)
    const [clause, percent, precision = 6, verb] = match
    parts.push(template.slice(position, match.index))
    position = match.index + clause.length
    if (percent !== undefined) parts.push('%')
    else if (verb === undefined) throw new ValueError('format() knows %s, %d, %f, %.2f, %e, %x, %X, %o, %b and %%')
    else if (used === values.length) throw new ValueError(`format() needs more than the ${used} values in its list`)
    else {
      const text = formatValue(budget, verb, Number(precision), values[used++])
      if (verb !== 's') budget.charge(text.length / 4)
      parts.push(verb === 'X' ? text.toUpperCase() : text)
    }
  }
  return joinText(budget, [...parts, template.slice(position)])
}

export const formatFunctions = define(
  3,
  'string.format(list): string',
  (template: string) => template.length / 32,
  format,
)
