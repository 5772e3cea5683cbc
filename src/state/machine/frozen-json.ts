import { assert } from '../../std/assert.ts'
import { valuesOf } from '../../std/values-of.ts'

/**
 * Freezes a value in place and makes it equal to its own JSON round trip, so that a node that loaded it from a snapshot
 * behaves like one that computed it. Frozen parts are skipped: an update costs only as much as it changes.
 */
export function freezeJson(value: unknown, depth = 0): unknown {
  if (typeof value === 'string' || typeof value === 'boolean') return value
  // Adding zero turns -0 into 0.
  if (typeof value === 'number') return Number.isFinite(value) ? value + 0 : null
  if (value === undefined || value === null) return null
  assert(typeof value === 'object' && depth < recordDepthMax, 'a replicated value is JSON of limited depth')
  if (Object.isFrozen(value)) return value
  if (Array.isArray(value)) {
    for (let at = 0; at < value.length; at += 1) value[at] = freezeJson(value[at], depth + 1)
    return Object.freeze(value)
  }
  assert(Object.getPrototypeOf(value) === Object.prototype, 'a replicated object is a plain object')
  const object = value as Record<string, unknown>
  for (const key in object) {
    const part = object[key]
    const frozen = freezeJson(part, depth + 1)
    if (part === undefined) Reflect.deleteProperty(object, key)
    else if (!Object.is(frozen, part)) object[key] = frozen
  }
  return Object.freeze(object)
}

/** Undefined if the text is not JSON. */
export function parseFrozen(text: unknown): unknown {
  try {
    return typeof text === 'string' ? freezeJson(JSON.parse(text), -recordDepthMax) : undefined
  } catch {
    return undefined
  }
}

export function isDeeperThan(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null) return false
  return depth === 0 || valuesOf(value).some((part) => isDeeperThan(part, depth - 1))
}

/** Both are far below any stack limit, which differs between machines and must never decide a result. */
export const inputDepthMax = 256
const recordDepthMax = 512
