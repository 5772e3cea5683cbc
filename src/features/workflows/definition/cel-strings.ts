/** CEL string methods. Positions count code points, as `size()` does, so a substring never splits a character. */
import { costPerCharacter, ValueError, type Budget } from './value.ts'

const widthAt = (text: string, offset: number): number => ((text.codePointAt(offset) ?? 0) > 0xffff ? 2 : 1)

function positionOf(text: string, offset: number): number {
  let position = 0
  for (let at = 0; at < offset; at += widthAt(text, at)) position++
  return position
}

/** A negative position counts from the end. */
function offsetOf(text: string, position: unknown): number {
  if (typeof position !== 'number' && typeof position !== 'bigint') throw new ValueError('a position must be a number')
  if (position >= text.length) return text.length
  let left = Number(position) + (position < 0 ? positionOf(text, text.length) : 0)
  let offset = 0
  for (; left >= 1 && offset < text.length; left--) offset += widthAt(text, offset)
  return offset
}

export function substring([text, start, end = Infinity]: unknown[]): string {
  if (typeof text !== 'string') throw new ValueError('substring() takes a string')
  return text.slice(offsetOf(text, start), offsetOf(text, end))
}

export function search(method: 'indexOf' | 'lastIndexOf', [text, part, from]: unknown[]): bigint {
  if (typeof text !== 'string' || typeof part !== 'string') throw new ValueError(`${method}() takes strings`)
  const offset = text[method](part, from === undefined ? undefined : offsetOf(text, from))
  return BigInt(offset === -1 ? -1 : positionOf(text, offset))
}

export function replace(text: string, part: string, replacement: string, budget: Budget): string {
  if (part === '') throw new ValueError('replace() needs a non-empty text to search for')
  return text.replaceAll(part, () => {
    budget.charge(1 + replacement.length * costPerCharacter)
    return replacement
  })
}
