/**
 * Finds misspelt keywords in a JSON Schema. A validator ignores every keyword that it does not know, so `Type: integer`
 * accepts any value. A keyword that resembles no real one may be the author's own annotation, and gets no warning.
 */
import { distance } from 'fastest-levenshtein'
import { keywordFaults } from '../../../expressions/json-schema-faults.ts'
import type { Path, Problem } from '../definition/problems.ts'

/**
 * Only keywords that change what a schema does, so not `description`. It leaves out `if`, `then`, `else` and `not`, which
 * resemble too many ordinary words.
 */
const keywords = `type enum const default format pattern nullable
  writeOnly minimum maximum exclusiveMinimum exclusiveMaximum multipleOf minLength maxLength items prefixItems minItems
  maxItems uniqueItems additionalItems unevaluatedItems contains minContains maxContains properties required
  minProperties maxProperties additionalProperties unevaluatedProperties patternProperties propertyNames
  dependentRequired dependentSchemas allOf anyOf oneOf $ref $defs`.split(/\s+/)

export function checkKeywords(schema: unknown, path: Path): Problem[] {
  const faults = keywordFaults(schema, (name) => {
    const meant = meantBy(name)
    return meant === undefined ? null : `JSON Schema ignores the unknown keyword "${name}"; did you mean "${meant}"?`
  })
  return faults.map((fault) => ({ path: [...path, ...fault.path], message: fault.message }))
}

function meantBy(name: string): string | undefined {
  if (name.startsWith('x-') || name.length > 40 || keywords.includes(name)) return undefined
  const written = folded(name)
  const candidates = keywords.filter((keyword) => keyword[0] === written[0])
  return (
    candidates.find((keyword) => letters(folded(keyword)) === letters(written)) ??
    // A short keyword is one letter away from ordinary words, as `const` is from `cost`.
    candidates.find((keyword) => keyword.length >= 7 && distance(folded(keyword), written) === 1)
  )
}

const folded = (name: string): string => name.toLowerCase().replaceAll(/[_-]/g, '')
/** Equal for two words with swapped letters. */
const letters = (word: string): string => word.split('').sort().join('')
