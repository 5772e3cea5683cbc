/** The JSON values that expressions produce, and the cost of producing them. */
import { Optional } from '@marcbachmann/cel-js'
import { limits } from '../limits.ts'

/** An expression is invalid, or a value is unusable. It fails the step, not the engine. */
export class ValueError extends Error {}

/** The work that the expressions of one field may still do. */
export class Budget {
  #left: number = limits.expressionCost
  #exhausted: ValueError | undefined

  get spent(): number {
    return limits.expressionCost - this.#left
  }

  charge(cost: number): void {
    this.#left -= cost
    if (this.#left >= 0) return
    // CEL's quantifiers catch errors and continue, so the same error may be thrown many times.
    this.#exhausted ??= new ValueError(`exceeded the cost limit of ${limits.expressionCost} operations`)
    throw this.#exhausted
  }
}

export function toText(value: unknown): string {
  return typeof value === 'string' ? value : JSON.stringify(value)
}

/** Copying is much cheaper than evaluating a node, so it is charged in fractions of an operation. */
export const costPerCharacter = 1 / 64
export const costPerElement = 1 / 4

function exactNumber(value: bigint): number {
  if (Number.isSafeInteger(Number(value))) return Number(value)
  throw new ValueError(`the integer ${value} is too large for a JSON number; use string()`)
}

export function toJson(value: unknown, budget: Budget, depth = 0): unknown {
  if (depth > limits.valueDepth) throw new ValueError(`the value is nested deeper than ${limits.valueDepth} levels`)
  budget.charge(costPerElement + (typeof value === 'string' ? value.length * costPerCharacter : 0))
  if (typeof value === 'bigint') return exactNumber(value)
  if (typeof value === 'number' && !Number.isFinite(value))
    throw new ValueError('the result is not a finite number; check for a division by zero')
  if (typeof value !== 'object' || value === null) return value ?? null
  const convert = (inner: unknown): unknown => toJson(inner, budget, depth + 1)
  if (Array.isArray(value)) return value.map(convert)
  if (value instanceof Map || Object.getPrototypeOf(value) === Object.prototype) {
    const entries = value instanceof Map ? [...value] : Object.entries(value)
    return Object.fromEntries(entries.map(([key, inner]) => [convert(key), convert(inner)]))
  }
  if (value instanceof Optional) return value.hasValue() ? convert(value.value()) : null
  if (value instanceof Date) return value.toISOString()
  if (value instanceof Uint8Array) return convert(Buffer.from(value).toString('base64'))
  // Unsigned integers, durations and types.
  const primitive: unknown = value.valueOf()
  return typeof primitive === 'bigint' ? exactNumber(primitive) : (value as { toString(): string }).toString()
}
