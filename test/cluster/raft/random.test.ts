import { describe, expect, it } from 'vitest'
import { runChaos } from './chaos.ts'
import type { ChaosOutcome } from './chaos.ts'
import { bySuite } from '../../suite.ts'

// `RAFT_SEED=17 npx vitest run test/cluster/raft/random` replays one seed. `RAFT_SEEDS=5000` runs more of them.
const seedCount = Number(process.env['RAFT_SEEDS'] ?? bySuite(200, 1000))
const only = process.env['RAFT_SEED']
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
      const seeds = only === undefined ? Array.from({ length: seedCount }, (_, at) => at + 1) : [Number(only)]
      for (const seed of seeds) {
        let outcome: ChaosOutcome
        try {
          outcome = runChaos(seed, actions)
        } catch (cause) {
          throw new Error(`seed ${seed}: replay with RAFT_SEED=${seed}`, { cause })
        }
        for (const key of Object.keys(total) as (keyof ChaosOutcome)[]) total[key] += outcome[key]
      }
      // The runs must be eventful, or the invariants would hold trivially.
      expect(total.committed / seeds.length).toBeGreaterThan(5)
      expect(total.terms / seeds.length).toBeGreaterThan(2)
      const rare = Object.entries(total).filter(([, times]) => times < seeds.length / 10)
      expect(only === undefined ? rare : []).toEqual([])
      if (process.env['RAFT_SEEDS'] !== undefined) console.log(total)
    },
    300_000 + 50 * seedCount,
  )

  it('are identical when replayed', () => {
    expect(runChaos(5, actions)).toEqual(runChaos(5, actions))
  })
})
