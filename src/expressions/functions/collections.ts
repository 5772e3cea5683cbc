/** Functions of lists and maps, under the names of CEL's list extension where it has one. */
import { Optional } from '@marcbachmann/cel-js'
import { Duration } from '@marcbachmann/cel-js/evaluator'
import { jsonIdentity } from '../../std/json/json-identity.ts'
import { jsonBudget } from '../../std/json/json-budget.ts'
import { costPerCharacter, costPerElement, ValueError, type CostBudget } from '../budget.ts'
import { durationOf, nanosOf } from '../duration.ts'
import { keysOf, kindOf, newMap, numberOf, toJson, valueAt, type CelMap } from '../value.ts'
import { define, type Numeric } from './definition.ts'

type Ordered = Numeric | string | boolean

function orderedOf(value: unknown): Ordered | null {
  if (typeof value === 'string' || typeof value === 'boolean') return value
  if (value instanceof Date) return value.getTime()
  return value instanceof Duration ? nanosOf(value) : numberOf(value)
}

const orderKind = (value: unknown): string => (numberOf(value) === null ? kindOf(value) : 'number')

/** The values in a form that `<` compares. They must be of one kind. */
function comparable(name: string, values: readonly unknown[]): Ordered[] {
  const expected = orderKind(values[0])
  return values.map((value) => {
    const ordered = orderedOf(value)
    if (ordered === null) throw new ValueError(`${name}() cannot order a ${kindOf(value)}`)
    if (orderKind(value) !== expected)
      throw new ValueError(`${name}() cannot order a ${expected} and a ${kindOf(value)}`)
    return ordered
  })
}

function compare(budget: CostBudget, left: Ordered, right: Ordered): number {
  budget.charge(costPerElement + (typeof left === 'string' ? left.length * costPerCharacter : 0))
  return left < right ? -1 : left > right ? 1 : 0
}

/** The elements in the order of their keys. Equal keys keep their order. */
export function sortByKeys(
  budget: CostBudget,
  name: string,
  list: readonly unknown[],
  keys: readonly unknown[],
): unknown[] {
  budget.charge(list.length)
  const ordered = comparable(name, keys)
  return Array.from(list.keys())
    .sort((left, right) => compare(budget, ordered[left] as Ordered, ordered[right] as Ordered))
    .map((index) => list[index])
}

export function extreme(budget: CostBudget, name: string, sign: 1 | -1, list: readonly unknown[]): unknown {
  if (list.length === 0) throw new ValueError(`${name}() of an empty list has no value; check size() first`)
  budget.charge(list.length / 2)
  const ordered = comparable(name, list)
  let best = 0
  for (let index = 1; index < list.length; index++)
    if (compare(budget, ordered[index] as Ordered, ordered[best] as Ordered) === sign) best = index
  return list[best]
}

/** The sum is a double, so that `list.sum() / size(list)` never truncates. */
function sum(budget: CostBudget, list: unknown[]): unknown {
  if (list.length > 0 && list.every((element) => element instanceof Duration)) {
    budget.charge(list.length)
    return durationOf(list.reduce((total, element) => total + nanosOf(element), 0n))
  }
  return list.reduce((total: number, element) => {
    const number = numberOf(element)
    if (number === null) throw new ValueError(`sum() takes a list of numbers, but found a ${kindOf(element)}`)
    if (typeof number === 'bigint' && !Number.isSafeInteger(total + Number(number)) && Number.isInteger(total))
      throw new ValueError('sum() cannot add integers beyond 2^53 exactly')
    return total + Number(number)
  }, 0)
}

function distinct(budget: CostBudget, list: unknown[]): unknown[] {
  const seen = new Set<string>()
  const charge = (part: unknown): void => budget.charge(1 + (typeof part === 'string' ? part.length / 16 : 0))
  return list.filter((element) => {
    const identity = jsonIdentity(toJson(element, budget), charge)
    if (seen.has(identity)) return false
    seen.add(identity)
    return true
  })
}

function flatten(budget: CostBudget, list: unknown[], levels: Numeric = 1): unknown[] {
  if (levels < 0) throw new ValueError('flatten() takes a depth of 0 or more')
  const flat: unknown[] = []
  function add(elements: unknown[], left: number): void {
    budget.charge(elements.length / 2)
    for (const element of elements)
      if (left >= 1 && Array.isArray(element)) add(element, left - 1)
      else flat.push(element)
  }
  add(list, Math.min(Number(levels), jsonBudget.depth))
  return flat
}

function wholeNumber(name: string, value: Numeric): number {
  if (Number.isInteger(Number(value))) return Number(value)
  throw new ValueError(`${name}() takes whole numbers`)
}

/** As in `substring`, a negative position counts from the end, and one beyond the end means the end. */
function slice(budget: CostBudget, list: unknown[], start: Numeric, end: Numeric = list.length): unknown[] {
  const part = list.slice(wholeNumber('slice', start), wholeNumber('slice', end))
  budget.charge(part.length * costPerElement)
  return part
}

function range(budget: CostBudget, size: Numeric): bigint[] {
  const length = wholeNumber('lists.range', size)
  if (length < 0) throw new ValueError('lists.range() takes a size of 0 or more')
  budget.charge(length)
  return Array.from({ length }, (_, index) => BigInt(index))
}

function merge(budget: CostBudget, left: CelMap, right: CelMap): CelMap {
  const entries = [left, right].flatMap((map) => keysOf(map, budget).map((key) => [key, valueAt(map, key)] as const))
  return newMap(entries, budget)
}

const copying = (list: unknown[]): number => list.length * costPerElement

export const collectionFunctions = [
  define(2, ['size(map): int', 'map.size(): int'], 0, (budget, map: CelMap) =>
    BigInt(map instanceof Map ? map.size : keysOf(map, budget).length),
  ),
  define(3, 'list.sum(): dyn', copying, sum),
  define(3, 'list.min(): dyn', 1, (budget, list: unknown[]) => extreme(budget, 'min', -1, list)),
  define(3, 'list.max(): dyn', 1, (budget, list: unknown[]) => extreme(budget, 'max', 1, list)),
  define(3, 'list.sort(): list', 1, (budget, list: unknown[]) => sortByKeys(budget, 'sort', list, list)),
  define(3, 'list.reverse(): list', copying, (_, list: unknown[]) => list.toReversed()),
  define(3, 'list.distinct(): list', (list: unknown[]) => 1 + 4 * list.length, distinct),
  define(3, ['list.flatten(): list', 'list.flatten(int): list'], 1, flatten),
  define(3, ['list.slice(int): list', 'list.slice(int, int): list'], 1, slice),
  define(3, 'list.first(): dyn', 0, (_, list: unknown[]) => Optional.of(list[0])),
  define(3, 'list.last(): dyn', 0, (_, list: unknown[]) => Optional.of(list.at(-1))),
  define(3, 'lists.range(int): list', 1, range),
  define(3, 'map.merge(map): map', 1, merge),
].flat()
