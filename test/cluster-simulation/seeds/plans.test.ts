/** A seed switches most features off, so only enough seeds together use them all. */
import { expect, it } from 'vitest'
import { hasAll, possiblePairsOf, uncovered, unmet } from '../coverage.ts'
import { drawPlan } from '../plan.ts'
import { seedCounts } from './counts.ts'

const plansUpTo = (count: number) => Array.from({ length: count }, (_, at) => drawPlan(at + 1))

it('gives every option and every event to a seed of .ci/run', () => {
  expect(unmet(plansUpTo(seedCounts.ci).flatMap(possiblePairsOf))).toEqual([])
})

it('gives every pair of an option and an event to one of the first thousand seeds', () => {
  const pairs = new Set<string>()
  for (const plan of plansUpTo(1000)) for (const pair of possiblePairsOf(plan)) pairs.add(pair)
  expect(uncovered(pairs)).toEqual([])
})

it('selects plans by their options and events', () => {
  const plan = {
    servers: [{ name: 'a', volume: 'home', sleep: false }],
    users: [],
    planned: [],
    mixed: [{ name: 'kill' }],
  }
  const words = [['volume', 'kill'], ['volume=home'], ['volume=true'], ['sleep'], ['volume', 'drain']]
  expect(words.map((each) => hasAll(plan, each))).toEqual([true, true, false, false, false])
})
