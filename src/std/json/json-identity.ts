/** Finds equal JSON values in linear time. */
import { ExactNumber } from './exact-json.ts'
import { sha256Hex } from '../hash.ts'

/**
 * A short text that two values share exactly if they are equal, whatever the order of their members. `visit` is called
 * with each part before it is read, so that the caller can charge for it.
 */
export function jsonIdentity(value: unknown, visit: (part: unknown) => void): string {
  function canonical(part: unknown): string {
    visit(part)
    if (typeof part !== 'object' || part === null) return JSON.stringify(part)
    if (part instanceof ExactNumber) return part.text
    if (Array.isArray(part)) return `[${part.map(canonical).join()}]`
    const members = part as Record<string, unknown>
    const names = Object.keys(members).sort()
    return `{${names.map((name) => `${canonical(name)}:${canonical(members[name])}`).join()}}`
  }
  const text = canonical(value)
  // V8's hash of a number or of a very long string is easy to make collide. The prefix and the digest avoid both.
  return text.length < 1024 ? `=${text}` : sha256Hex(text)
}
