/** `npm run mutants` takes long, so these tests find its stale entries sooner. */
import { describe, expect, it } from 'vitest'
import { allMutants as mutants } from '../../all-mutants.ts'
import { sourceOf, testFiles } from '../../suites.ts'

describe('mutants', () => {
  it('each replace text that occurs exactly once', () => {
    const stale = mutants.filter(({ file, search }) => sourceOf(file).split(search).length !== 2)
    expect(stale.map(({ name }) => name)).toEqual([])
  })

  it('name only test files that exist', () => {
    const named = mutants.flatMap(({ within }) => (typeof within === 'string' ? within.split('#', 1) : []))
    const isKnown = (name) => name.endsWith('.json') || testFiles.some((file) => file.startsWith(name))
    expect(named.filter((name) => !isKnown(name))).toEqual([])
  })

  it('name only tests that exist, as far as the source shows', () => {
    // A title may be put together from a table, so its first words must do.
    const isStale = (within) => {
      const [file, title] = typeof within === 'string' ? within.split('#') : []
      return title !== undefined && !sourceOf(file).includes(title.split(' ').slice(0, 3).join(' '))
    }
    expect(mutants.filter(({ within }) => isStale(within)).map(({ name }) => name)).toEqual([])
  })

  it('have unique names', () => {
    expect(new Set(mutants.map(({ name }) => name)).size).toBe(mutants.length)
  })
})
