/** Finds the `${{ }}` expressions in a string. This file does not load the evaluator. */
import { ValueError } from './budget.ts'

/** Returns literal text and the source of an expression in turn, starting and ending with text. Throws ValueError. */
export function splitTemplate(text: string): string[] {
  const parts: string[] = []
  let position = 0
  for (let start = text.indexOf('${{'); start !== -1; start = text.indexOf('${{', position)) {
    const end = findEnd(text, start + 3)
    parts.push(text.slice(position, start), text.slice(start + 3, end))
    position = end + 2
  }
  return [...parts, text.slice(position)]
}

/** Whether a string has expressions that are inserted as text, rather than one that keeps its type. */
export function isInterpolated(text: string): boolean {
  if (!text.startsWith('${{')) return text.includes('${{')
  const rest = text.slice(findEnd(text, 3) + 2)
  // A YAML block scalar adds a final newline, which must not turn the value into a string.
  return rest !== '' && rest !== '\n'
}

/** Whether a value is one expression, with no text around it. */
export function isWholeExpression(value: unknown): value is `\${{${string}` {
  return typeof value === 'string' && value.startsWith('${{') && !isInterpolated(value)
}

/** The text of each expression, as far as the string is well formed. */
export function expressionSources(text: string): string[] {
  const sources: string[] = []
  try {
    for (let start = text.indexOf('${{'), end = 0; start !== -1; start = text.indexOf('${{', end + 2))
      sources.push(text.slice(start + 3, (end = findEnd(text, start + 3))))
  } catch {
    // The compiler reports it.
  }
  return sources
}

/** Finds the closing `}}`, skipping string and map literals. */
function findEnd(text: string, start: number): number {
  let depth = 0
  let quote: string | null = null
  for (let position = start; position < text.length; position++) {
    const character = text[position]
    if (quote !== null) {
      if (character === '\\') position++
      else if (character === quote) quote = null
    } else if (character === '"' || character === "'") quote = character
    else if (character === '{') depth++
    else if (character === '}' && depth > 0) depth--
    else if (text.startsWith('}}', position)) return position
  }
  throw new ValueError(`invalid expression: missing the closing ${quote === null ? '"}}"' : 'quote'}`)
}
