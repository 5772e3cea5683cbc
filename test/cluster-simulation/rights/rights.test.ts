/**
 * No node sends a call or delivers an event after it has applied the end of the caller's rights. The test crosses each
 * way to use rights (ways.ts) with each place to wait (office.ts) and each ending (endings.ts), and ledger.ts checks
 * what arrived. Seed 1 has no faults. `TEST_SEED=N` replays a seed.
 */
import { describe, expect, it } from 'vitest'
import { seedsOf } from '../../seeds.ts'
import { endings, hire } from './endings.ts'
import { inOffice, waits } from './office.ts'
import { oversteps } from './oversteps.ts'
import { endRights, playRound } from './rounds.ts'
import { defineWorkflows, waitingWays, ways } from './ways.ts'

it('serves a person who keeps their rights in every way, and after every wait', () =>
  inOffice(1, async (office) => {
    await defineWorkflows(office)
    const openedAt = await playRound(office, await hire(office, 'ada', 'key'), () => office.cluster.time.sleep(1500))
    const late = office.ledger.acts.filter(({ at }) => at >= openedAt)
    const reached = new Set(late.flatMap(({ way, to }) => [way, `${way} ${to}`]))
    const places = Object.keys(waits).filter((wait) => wait !== 'nothing')
    const expected = [...Object.keys(ways), ...waitingWays.flatMap((way) => places.map((wait) => `${way} ${wait}`))]
    expect(expected.filter((each) => !reached.has(each))).toEqual([])
  }))

describe.each(seedsOf(2))('seed %i', { timeout: 600_000 }, (seed) => {
  it.each(Object.keys(oversteps))('lets nothing through by %s', (name) =>
    inOffice(seed, async (office) => {
      await oversteps[name](office, name)
      expect(office.ledger.violations()).toEqual([])
      expect(office.ledger.acts).not.toEqual([])
    }),
  )

  it.each(Object.keys(endings).map((name, at) => [name, at]))('sends nothing for rights that are %s', (name, at) =>
    inOffice(seed * 100 + at, async (office) => {
      await defineWorkflows(office)
      for (const holds of endings[name].holders) await endRights(office, name, holds, seed > 1)
      const { ledger } = office
      expect(ledger.violations()).toEqual([])
      expect(new Set(ledger.acts.map(({ who }) => who))).toEqual(new Set(ledger.ends.keys()))
    }),
  )
})
