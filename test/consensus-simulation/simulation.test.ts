import { readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { drawPlan } from './plan.ts'
import type { Plan } from './plan.ts'
import { simulate } from './simulation.ts'
import type { Outcome } from './simulation.ts'
import { scaled } from '../scale.ts'

// `npm run simulate` plays more seeds. To look into one that failed, pass it --seed 17, and then --shrink 17.
const fixedSeeds = scaled(30)
/** The plans of the first fifty seeds happen to have few disk faults. */
const firstSeed = 51

async function play(seed: number): Promise<Outcome> {
  const outcome = await simulate(drawPlan(seed))
  const { violation } = outcome
  if (violation === null) return outcome
  const again = await simulate(drawPlan(seed))
  const same = again.hash === outcome.hash ? 'the same again' : 'NOT the same again'
  throw new Error(`seed ${seed} (${same}): ${violation.claim}: ${violation.detail}`)
}

describe('simulated clusters', () => {
  it(
    'keep every invariant on fixed seeds with many faults',
    async () => {
      const total = new Map<string, number>()
      for (let seed = firstSeed; seed < firstSeed + fixedSeeds; seed += 1) {
        const { counts } = await play(seed)
        for (const [name, count] of Object.entries(counts)) total.set(name, (total.get(name) ?? 0) + count)
      }
      // An invariant that held because nothing happened proves nothing.
      const mean = (name: keyof Outcome['counts']): number => (total.get(name) ?? 0) / fixedSeeds
      expect(mean('terms')).toBeGreaterThan(3)
      expect(mean('acknowledged')).toBeGreaterThan(50)
      expect(mean('reads')).toBeGreaterThan(50)
      expect(mean('sharedFrames')).toBeGreaterThan(0.5)
      expect(mean('crashes')).toBeGreaterThan(2)
      expect(mean('snapshots')).toBeGreaterThan(1)
      expect(mean('changes')).toBeGreaterThan(1)
      expect(mean('damages')).toBeGreaterThan(1)
      expect(mean('quarantines')).toBeGreaterThan(0.4)
    },
    300_000 + 5000 * fixedSeeds,
  )

  it('behave identically when a seed is replayed', async () => {
    for (const seed of [3, 7, 11, 19, 23]) {
      const first = await simulate(drawPlan(seed))
      const second = await simulate(drawPlan(seed), { traced: true })
      expect({ seed, hash: second.hash, events: second.events }).toEqual({
        seed,
        hash: first.hash,
        events: first.events,
      })
    }
  })
})

// Plans of seeds that once violated an invariant, minimized by --shrink.
describe('plans that once violated an invariant', () => {
  const folder = path.join(import.meta.dirname, 'plans')
  for (const name of readdirSync(folder)) {
    it(`${name.replace('.json', '').replaceAll('-', ' ')}: keeps every invariant`, async () => {
      const plan = JSON.parse(readFileSync(path.join(folder, name), 'utf8')) as Plan
      expect((await simulate(plan)).violation).toBe(null)
    })
  }
})
