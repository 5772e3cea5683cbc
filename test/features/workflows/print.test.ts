import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { parseDocument } from '../../../src/config/document/parse.ts'
import { printDefinition } from '../../../src/features/workflows/definition/print.ts'

const words = [
  '<<',
  'no',
  'on',
  '~',
  'null',
  '010',
  '0o7',
  '1e3',
  '1_000',
  '12:30',
  '2026-01-01',
  '.inf',
  '',
  ' a ',
  '# a',
]
const syntax = ['${{ a ? b : c }}', '{a}', '*a', '!a', 'a\n', '\n a\n\n', 'a\r\nb', 'a\tb', '\0', '```', '---']
const awkward = fc.constantFrom(...words, ...syntax)
const text = fc.oneof(awkward, fc.string(), fc.string({ unit: fc.constantFrom(' ', '\n', '\t', 'a', ':', '#', '"') }))
// The parser refuses these in keys.
const pasted = fc.constantFrom('“a”', '\u00A0a', '– a', '\uFEFF', 'a\u2028b', 'a\n\u00A0b')
const scalar = fc.oneof(text, pasted, fc.integer(), fc.boolean(), fc.constantFrom(null, 0.5, 1e-9))

it('prints YAML that reads back as the same definition', async () => {
  await fc.assert(
    fc.property(fc.dictionary(text, fc.oneof(scalar, fc.array(scalar), fc.dictionary(text, scalar))), (values) => {
      const definition = { name: 'w', steps: { a: { tool: 't', arguments: values } } }
      const { value, problems } = parseDocument(printDefinition(definition))
      expect(problems).toEqual([])
      expect(JSON.stringify(value)).toBe(JSON.stringify(definition))
    }),
    { numRuns: 200 },
  )
})
