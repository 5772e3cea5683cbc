/** Writes a definition as YAML that reads back as the same definition. */
import { Document, visit } from 'yaml'

/**
 * Unless quoted, `<<` is the merge key, a block loses lines that hold only white space, and the parser takes
 * invisible or typographic characters for mistakes of pasting.
 */
const needsQuotes = /^<<$|^[ \t]+$|^[^\p{ASCII}\p{L}]|[\p{Cf}\u00A0\u2000-\u202F\u3000]/mu

export function printDefinition(definition: unknown): string {
  const document = new Document(definition, { aliasDuplicateObjects: false })
  visit(document, {
    Scalar(_, scalar) {
      if (typeof scalar.value === 'string' && needsQuotes.test(scalar.value)) scalar.type = 'QUOTE_DOUBLE'
    },
  })
  return document.toString({ lineWidth: 0, doubleQuotedAsJSON: true })
}
