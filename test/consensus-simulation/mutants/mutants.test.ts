import { readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { huntAll } from './hunt.ts'
import { mutants } from './mutants.ts'

// Runs the mutants that need only a few seeds, to show that the simulation can detect bugs. To run all: node --import
// node scripts/mutants.ts.
const root = path.resolve(import.meta.dirname, '../../..')
const easy = mutants.filter(({ within }) => typeof within === 'number' && within <= 50)

describe('mutants', () => {
  it('each replace text that occurs exactly once', () => {
    const stale = mutants.filter(
      ({ file, search }) => readFileSync(path.join(root, file), 'utf8').split(search).length !== 2,
    )
    expect(stale.map(({ name }) => name)).toEqual([])
  })

  it('have unique names', () => {
    expect(new Set(mutants.map(({ name }) => name)).size).toBe(mutants.length)
  })

  it('with a budget of a few seeds are caught', { tags: ['soak'], timeout: 300_000 }, async () => {
    expect(easy.length).toBeGreaterThan(10)
    const hunts = await huntAll(easy, { atOnce: Math.min(2, availableParallelism()) })
    expect(hunts.filter(({ caught }) => caught === null).map(({ mutant }) => mutant.name)).toEqual([])
  })
})
