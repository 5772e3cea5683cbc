/** What the text of an expression shows about its value, for checks that run before any value exists. */
import type { ASTNode } from '@marcbachmann/cel-js'
import { environment } from './environment.ts'
import { expressionSources, isWholeExpression } from './template-syntax.ts'

export type Outline =
  | { readonly kind: 'call'; readonly name: string }
  | { readonly kind: 'map'; readonly keys: readonly string[] }

/** Null unless the text is one `${{ }}` that holds a call of a function, or a map with constant keys. */
export function outlineOfValue(text: string): Outline | null {
  const root = isWholeExpression(text) ? parsed(expressionSources(text)[0] ?? '') : null
  if (root?.op === 'call') return { kind: 'call', name: root.args[0] }
  if (root?.op !== 'map') return null
  const keys = root.args.map(([key]) => (key.op === 'value' ? key.args : null))
  return keys.every((key) => typeof key === 'string') ? { kind: 'map', keys } : null
}

function parsed(source: string): ASTNode | null {
  try {
    return environment.parse(source).ast
  } catch {
    // The compiler reports it.
    return null
  }
}
