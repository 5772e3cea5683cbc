/**
 * A node relays arguments and structured content as text, whatever their shape. It does walk the protocol's own objects
 * and lists, to translate or mask them, so those have limits.
 */
import { jsonMembers, jsonWidth, type JsonRange } from '../../std/json/json-text.ts'

const membersMax = 10_000
const widths = new Map([
  ['_meta', membersMax],
  ...['content', 'contents', 'messages', 'tasks'].map((name) => [name, 100_000] as const),
  ...['tools', 'prompts', 'resources', 'resourceTemplates'].map((name) => [name, 200_000] as const),
])
const names = new Set(widths.keys())
/** A shorter text cannot exceed a limit. */
const checkedLengthMin = 5 * membersMax

/**
 * What is too wide in the `params`, `result` or `error` at this range, as a predicate. Null if nothing is. An outline
 * is always checked.
 */
export function excessWidth(text: string, range: JsonRange | undefined, isOutline = false): string | null {
  if (range === undefined || (range.end - range.start < checkedLengthMin && !isOutline)) return null
  if (jsonWidth(text, range.start, membersMax + 1) > membersMax) return `exceeds the limit of ${membersMax} members`
  for (const [name, { start, end }] of jsonMembers(text, names, range.start)) {
    const max = widths.get(name) ?? Infinity
    if (end - start > 2 * max && jsonWidth(text, start, max + 1) > max)
      return `exceeds the limit of ${max} entries in "${name}"`
  }
  return null
}
