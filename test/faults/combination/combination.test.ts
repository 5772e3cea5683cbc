/**
 * Features must agree where they meet. One seed chooses a server's options, its callers and a series of events
 * (scenario.ts), which are played on real nodes (run.ts). Whatever the seed, only four promises are checked:
 *
 * - a server that claims to serve answers, and one that does not says why;
 * - an acknowledged effect happened once, and a refused one never;
 * - a client reads its own writes, or is told that they are gone;
 * - nothing that is marked with one user's name reaches the other.
 *
 * `TEST_SEED=7` or `=1-50` chooses the seeds, `COMBINATION_RELEASE=COMMIT` tests a release instead of this
 * build, and `COMBINATION_PARALLEL` the number of clusters at a time. `COMBINATION_SHRINK=0` reports a failure without
 * searching for its shortest series of events.
 */
import { spawnSync } from 'node:child_process'
import { expect, it, vi } from 'vitest'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { releasedBuild } from '../../../scripts/lib/released-build.ts'
import { play } from './run.ts'
import { releasedOptions, scenarioOf } from './scenario.ts'
import { parseSeeds, replayedSeeds } from '../../seeds.ts'

// Seeds 28 and 72 have a kill and a sandbox, which the cluster simulator can only imitate.
const { COMBINATION_RELEASE, COMBINATION_SHRINK } = process.env
const seeds = replayedSeeds ?? parseSeeds('28')
const cli = COMBINATION_RELEASE ? (await releasedBuild({ commit: COMBINATION_RELEASE })).cli : builtCli
const canSandbox = spawnSync('bwrap', ['--unshare-all', '--ro-bind', '/', '/', 'true']).status === 0

vi.setConfig({ testTimeout: 1_800_000, maxConcurrency: Number(process.env['COMBINATION_PARALLEL'] ?? 3) })

/** Leaves out one event after another for as long as a promise still breaks. */
async function shortest(scenario) {
  let { events } = scenario
  for (let index = events.length - 1; index >= 0; index -= 1) {
    const fewer = events.toSpliced(index, 1)
    if ((await play({ ...scenario, events: fewer }, cli)).broken.length > 0) events = fewer
  }
  return events
}

it.concurrent.each(seeds)('keeps the four promises with seed %i', async (seed) => {
  const scenario = scenarioOf(seed)
  scenario.options.sandbox &&= canSandbox
  if (COMBINATION_RELEASE) scenario.options = releasedOptions(scenario.options)
  const { broken, calls } = await play(scenario, cli)
  const events = broken.length > 0 && COMBINATION_SHRINK !== '0' ? await shortest(scenario) : scenario.events
  expect(broken, `TEST_SEED=${seed}: ${JSON.stringify({ ...scenario, events })}\n${broken.join('\n')}`).toEqual([])
  // A scenario in which every call fails keeps the promises trivially.
  expect(calls.filter(({ tool, error }) => tool === 'put' && !error)).not.toEqual([])
})
