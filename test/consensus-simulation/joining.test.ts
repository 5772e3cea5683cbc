import { describe, expect, it } from 'vitest'
import { drawJoiningPlan } from './autopilot-plan.ts'
import { simulate } from './simulation.ts'
import type { Outcome } from './simulation.ts'

// To look into a seed that failed: node scripts/simulate.ts --joins --seed 17.
const seeds = 120

describe('simulated clusters with joining nodes and autopilot', () => {
  it(
    'keep every invariant, and end with the target number of voters',
    { timeout: 60_000 + 4_000 * seeds },
    async () => {
      const total = new Map<string, number>()
      for (let seed = 1; seed <= seeds; seed += 1) {
        const { counts, violation } = await simulate(drawJoiningPlan(seed))
        if (violation !== null) throw new Error(`seed ${seed}: ${violation.claim}: ${violation.detail}`)
        for (const [name, count] of Object.entries(counts)) total.set(name, (total.get(name) ?? 0) + count)
      }
      // An invariant that held because nothing happened proves nothing.
      const mean = (name: keyof Outcome['counts']): number => (total.get(name) ?? 0) / seeds
      expect(mean('joins')).toBeGreaterThan(1.5)
      expect(mean('promotions')).toBeGreaterThan(0.7)
      expect(mean('demotions')).toBeGreaterThan(0.15)
      // A dead voter is demoted. It would be removed only after days, which no plan lasts.
      expect(mean('removals')).toBe(0)
      expect(mean('crashes')).toBeGreaterThan(5)
    },
  )

  it('behave identically when a seed is replayed', async () => {
    for (const seed of [2, 9]) {
      const [first, second] = [await simulate(drawJoiningPlan(seed)), await simulate(drawJoiningPlan(seed))]
      expect({ seed, hash: second.hash, violation: second.violation }).toEqual({
        seed,
        hash: first.hash,
        violation: null,
      })
    }
  })
})
