import { readFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { referencePages } from '../scripts/lib/references.ts'

/** Ignores the formatter's table padding and escapes. */
const lines = (text: string) => text.replaceAll('\\', '').replaceAll(/ +/g, ' ').replaceAll(/-+/g, '-').split('\n')

it.each(Object.entries(referencePages()))('%s matches the source; update it with "npm run docs"', (file, text) => {
  expect(lines(readFileSync(path.join(import.meta.dirname, '..', file), 'utf8'))).toEqual(lines(text))
})
