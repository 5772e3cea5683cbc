import { describe, expect, it } from 'vitest'
import { runChaos } from '../../../cluster/raft/chaos.ts'
import type { ChaosOutcome } from '../../../cluster/raft/chaos.ts'
import { areSeedsUsual, seedsOf } from '../../../seeds.ts'

const seeds = seedsOf(200)
const actions = 2_000

describe('random cluster runs', () => {
  it(
    'satisfy every Raft invariant for each seed',
    () => {
      const total: ChaosOutcome = {
        committed: 0,
        proposed: 0,
        refused: 0,
        terms: 0,
        falls: 0,
        restored: 0,
        compacted: 0,
        changed: 0,
        reads: 0,
        recovered: 0,
      }
      for (const seed of seeds) {
        let outcome: ChaosOutcome
        try {
          outcome = runChaos(seed, actions)
        } catch (cause) {
          throw new Error(`seed ${seed}: replay with TEST_SEED=${seed}`, { cause })
        }
        for (const key of Object.keys(total) as (keyof ChaosOutcome)[]) total[key] += outcome[key]
      }
      // The runs must be eventful, or the invariants would hold trivially.
      expect(total.committed / seeds.length).toBeGreaterThan(5)
      expect(total.terms / seeds.length).toBeGreaterThan(2)
      const rare = Object.entries(total).filter(([, times]) => times < seeds.length / 10)
      expect(areSeedsUsual ? rare : []).toEqual([])
      if (!areSeedsUsual) console.log(total)
    },
    300_000 + 50 * seeds.length,
  )

  it('are identical when replayed', () => {
    expect(runChaos(5, actions)).toEqual(runChaos(5, actions))
  })
})
