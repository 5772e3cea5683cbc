import { ExactNumber } from './json/exact-json.ts'

/** True for a JSON object, which excludes null, arrays and exact numbers. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof ExactNumber)
}
