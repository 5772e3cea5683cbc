/**
 * Plays the life of a cluster with real processes: a seed chooses an operator's actions, while a client writes and calls.
 * A failure prints the commands so far. `LIFE_CYCLE_MINUTES` plays fresh seeds for that long, and
 * `LIFE_CYCLE_RELEASE=0.10.0` tests that release's build instead of this one.
 */
import { expect, it } from 'vitest'
import { releasedBuild, releases } from '../../../scripts/lib/released-build.ts'
import { Random } from '../../../src/std/random.ts'
import { replayedSeeds } from '../../seeds.ts'
import { hasNamespaces } from '../machine-network.ts'
import { actions, create } from './actions.ts'
import { checkSettled } from './checks.ts'
import { Site } from './site.ts'

const minutes = Number(process.env['LIFE_CYCLE_MINUTES'] ?? 0)
const release = releases.find(({ version }) => version === process.env['LIFE_CYCLE_RELEASE'])
const lifeMsMax = 1_200_000
const actionCount = 6
/** Its actions include a replacement, a retired machine, a new address, a lost disk, a rotation and a restore. */
const ciSeed = 1_799_038_705

/** Resolves to the number of acknowledged writes that the last check has found. */
async function play(seed: number): Promise<number> {
  const random = new Random(seed)
  const site = new Site(release && (await releasedBuild(release)).cli)
  const played = ['create']
  try {
    await create(site, random)
    await checkSettled(site)
    // Many actions need three machines, a backup or a retired machine, so most seeds begin with those.
    const planned = random.below(4) === 0 ? [] : ['join', 'join', 'back up', 'replace']
    for (let left = planned.length + actionCount; left > 0; left -= 1) {
      const possible = Object.keys(actions).filter((name) => actions[name].isPossible?.(site) ?? true)
      const name = planned.shift() ?? possible[random.below(possible.length)]
      played.push(name)
      site.commands.push(`# ${name}`)
      await actions[name].play(site, random)
      await checkSettled(site)
      // The manual asks for this after a change of addresses.
      await site.run(['connect', '--no-clients'])
    }
    const { keys, lines } = site.client.acknowledged
    console.log(`seed ${seed} kept ${keys.length} keys and ${lines.length} lines through: ${played.join(', ')}`)
    return keys.length + lines.length
  } catch (error) {
    console.error(site.logs())
    console.error(`TEST_SEED=${seed} has failed after these commands:\n${site.commands.join('\n')}\n${String(error)}`)
    throw error
  } finally {
    await site.close()
  }
}

const isFresh = minutes > 0 && replayedSeeds === undefined

it.runIf(hasNamespaces).each(isFresh ? [] : (replayedSeeds ?? [ciSeed]))(
  'a cluster keeps every acknowledged write through the actions of seed %i',
  async (seed) => expect(await play(seed)).toBeGreaterThan(0),
  lifeMsMax,
)

it.runIf(hasNamespaces).each(isFresh ? [minutes] : [])(
  'a cluster keeps every acknowledged write through the actions of fresh seeds for %i minutes',
  async () => {
    const startedAt = Date.now()
    // A seed takes more than a second, so no run repeats the seeds of an earlier one.
    for (let seed = Math.floor(startedAt / 1000); Date.now() < startedAt + minutes * 60_000; seed += 1)
      expect(await play(seed)).toBeGreaterThan(0)
  },
  minutes * 60_000 + lifeMsMax,
)
