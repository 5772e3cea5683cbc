/**
 * Plain text and Markdown have a field where its exact name is followed by `:` or `=`, or follows `<`. Quotes and spaces
 * may surround the name, and escapes are undone first.
 */
import type { FieldUse } from './field-use.ts'
import { withAndWithoutEscapes } from './named-fields.ts'

/** A body without a content type is sent as plain text. */
export const isPlainText = (type: string): boolean => /^(?:text\/(?:plain|(?:x-)?markdown)\s*(?:;|$)|$)/.test(type)

/** All policies of a call share the passes that undo escapes. */
export class PlainText {
  readonly #views: readonly string[]

  constructor(text: string) {
    // An API that detects UTF-16 finds a name whose letters are separated by NUL.
    this.#views = withAndWithoutEscapes(text.replaceAll('\0', ''))
  }

  /** Why the text may have a field that the condition reads, or null. */
  whyMayHave({ exactNames }: FieldUse): string | null {
    if (exactNames.length === 0) return null
    const name = `(${exactNames.map((each) => each.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`)).join('|')})`
    const field = new RegExp(`(?<!${inName})${name}${padding}[:=]|<${padding}${name}(?!${inName})`, 'u')
    for (const view of this.#views) {
      const [, assigned, tag] = field.exec(view) ?? []
      if (assigned !== undefined) return `it has ${JSON.stringify(assigned)} before ":" or "="`
      if (tag !== undefined) return `it has ${JSON.stringify(tag)} after "<"`
    }
    return null
  }
}

const inName = String.raw`[\p{L}\p{N}_-]`
/** Spaces and quotes. Within a string literal, a quote has a backslash before it. */
const padding = String.raw`[\p{Zs}\t"'\x60\\]*`
