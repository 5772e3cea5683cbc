import { readFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { autopilotMutants } from './mutants.ts'

// scripts/mutants.ts runs the mutants.
const root = path.resolve(import.meta.dirname, '../../../..')

describe('the autopilot mutants', () => {
  it('each match their source exactly once', () => {
    const stale = autopilotMutants.filter(
      ({ file, search }) => readFileSync(path.join(root, file), 'utf8').split(search).length !== 2,
    )
    expect(stale.map(({ name }) => name)).toEqual([])
  })
})
