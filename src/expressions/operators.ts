/** The binary operators whose work depends on their operands, or that the library gets wrong. */
import { Optional } from '@marcbachmann/cel-js'
import { Duration, UnsignedInt } from '@marcbachmann/cel-js/evaluator'
import { costPerCharacter, costPerElement, ValueError, type CostBudget } from './budget.ts'
import { durationOf, millisecond, nanosOf } from './duration.ts'
import { checkKey, checkLength, contentOf, equals, isLargeInteger, isMap, isNumber, keyText, valueAt } from './value.ts'

const lengthOf = (value: unknown): number =>
  typeof value === 'string' || value instanceof Uint8Array ? value.length : 0

/** The key or index in the form that the target stores. */
export function keyIn(target: unknown, key: unknown): unknown {
  if (isMap(contentOf(target))) return keyText(key)
  return key instanceof UnsignedInt ? key.value : key
}

/** Charges for the operator. Returns undefined if the library is to apply it. */
export function applyOperator(op: string, left: unknown, right: unknown, budget: CostBudget): unknown {
  if (isNumber(left) && isNumber(right)) return applyToLargeIntegers(op, left, right)
  if (op === 'in') {
    if (Array.isArray(right)) return right.some((element) => equals(left, element, budget))
    checkKey(left, budget)
    return isMap(right) ? valueAt(right, keyIn(right, left)) !== undefined : undefined
  }
  const areLists = Array.isArray(left) && Array.isArray(right)
  const hasOptional = left instanceof Optional || right instanceof Optional
  if (
    (op === '==' || op === '!=') &&
    (areLists || hasOptional || (isMap(left) && isMap(right)) || left instanceof Uint8Array)
  )
    return equals(left, right, budget) === (op === '==')
  if (op === '+' && areLists) {
    budget.charge((left.length + right.length) * costPerElement)
    return left.concat(right)
  }
  if (left instanceof Date || left instanceof Duration) return applyToTimes(op, left, right, budget)
  const length = lengthOf(left) + lengthOf(right)
  if (op === '+') checkLength(length)
  budget.charge(length * costPerCharacter)
  return undefined
}

const integerOperators: Readonly<Record<string, (left: bigint, right: bigint) => bigint>> = {
  '+': (left, right) => left + right,
  '-': (left, right) => left - right,
  '*': (left, right) => left * right,
  '%': (left, right) => left % right,
}

const isWhole = (value: number | bigint): boolean => typeof value === 'bigint' || Number.isSafeInteger(value)

/** A whole JSON number is a double, and mixing it with an integer beyond 2^53 would round that integer. */
function applyToLargeIntegers(op: string, left: number | bigint, right: number | bigint): bigint | undefined {
  if (
    typeof left === typeof right ||
    !(isLargeInteger(left) || isLargeInteger(right)) ||
    !isWhole(left) ||
    !isWhole(right)
  )
    return undefined
  const result = integerOperators[op]?.(BigInt(left), BigInt(right))
  if (result === undefined || result === BigInt.asIntN(64, result)) return result
  throw new ValueError('integer overflow')
}

function applyToTimes(op: string, left: Date | Duration, right: unknown, budget: CostBudget): unknown {
  budget.charge(3)
  if (left instanceof Date)
    return op === '-' && right instanceof Date
      ? durationOf(BigInt(left.getTime() - right.getTime()) * millisecond)
      : undefined
  if (!(right instanceof Duration) || (op !== '+' && op !== '-')) return undefined
  return durationOf(nanosOf(left) + (op === '+' ? nanosOf(right) : -nanosOf(right)))
}
