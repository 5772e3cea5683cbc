/** An expression that identifies an item or an event: the deduplication key in `once`, and `webhook.key`. */
import { canonicalize } from 'json-canonicalize'
import { isInterpolated, splitTemplate } from '../../../expressions/template-syntax.ts'
import { printExact } from '../../../std/json/exact-json.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Template } from './template.ts'

export type KeyTemplates = {
  readonly key: Template
  /** The expressions in a key such as `issue-${{ item.id }}`, as a list. */
  readonly insertions: Template | null
}

export const keyExpectation = 'text, a number or a list of them, with no null or empty part'

export function compileKey(source: string, compile: (value: unknown) => Template): KeyTemplates {
  const key = compile(source)
  // A key that has failed to compile reads nothing.
  if (key.variables.size + key.steps.size === 0 || !source.includes('${{') || !isInterpolated(source))
    return { key, insertions: null }
  const inserted = splitTemplate(source).filter((_, index) => index % 2 === 1)
  return { key, insertions: compile(inserted.map((each) => `\${{${each}}}`)) }
}

/** A key with an empty part is invalid, because all items that lack their id would count as one. */
export function evaluateKey(
  { key, insertions }: KeyTemplates,
  evaluate: (template: Template) => unknown,
): { value: unknown; isValid: boolean } {
  // The parts come first, because the error for a null in a text advises a default, which a key must not have.
  const parts = insertions && evaluate(insertions)
  if (parts !== null && isEmpty(parts)) return { value: parts, isValid: false }
  const value = evaluate(key)
  return { value, isValid: typeof value !== 'boolean' && !isEmpty(value) }
}

function isEmpty(key: unknown): boolean {
  if (typeof key === 'string') return key.trim() === ''
  const parts = Array.isArray(key) || isObject(key) ? Object.values(key) : null
  return key === null || parts?.length === 0 || parts?.some(isEmpty) === true
}

/** The number 7 and the text "7" are one key, as they are on a command line. */
export const keyText = (key: unknown): string => (typeof key === 'string' ? key : printExact(() => canonicalize(key)))
