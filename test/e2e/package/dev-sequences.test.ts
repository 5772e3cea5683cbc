import { expect, it, onTestFailed } from 'vitest'
import { Random } from '../../../src/std/random.ts'
import { seedsOf } from '../../seeds.ts'
import { scaled } from '../../scale.ts'
import { devNodesMax, DevUser } from '../dev-user.ts'

// `quorate dev` must start after any sequence of changes to the members. `DevUser.restart` has the checks.

/** For each kind of step, the nodes that it may take without ending the quorum or the last serving node. */
async function candidatesOf(user: DevUser): Promise<Record<string, string[]>> {
  const voters = await user.settle()
  const running = user.ids(({ pid }) => pid !== null)
  const othersOf = (id: string) => voters.filter((voter) => voter !== id && running.includes(voter))
  const spare = running.filter((id) => othersOf(id).some((other) => user.serving.includes(other)))
  return {
    join: user.members.size + user.removed.size < devNodesMax ? [''] : [],
    drain: spare.filter((id) => user.serving.includes(id)),
    undrain: user.ids(({ isDrained }) => isDrained),
    leave: running.length === user.members.size ? spare : [],
    kill: spare.filter((id) => othersOf(id).length > voters.length / 2),
    remove: user.ids(({ pid }) => pid === null),
    replace: [...user.removed].flatMap(([id, terminal]) => (terminal === null ? [] : [id])),
  }
}

it.each(seedsOf(1))(
  'starts again after the changes of seed %i',
  async (seed) => {
    const random = new Random(seed)
    const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]
    const steps: string[] = []
    onTestFailed(() => console.error(`TEST_SEED=${seed}: ${steps.join(', ')}`))
    const user = await DevUser.start(`quorate dev --nodes ${seed % 3 === 0 ? 1 : 3}`)
    for (let round = 0; round < scaled(1); round += 1) {
      // No kind repeats within a round, so that a short sequence still mixes them.
      const used = new Set<string>()
      while (used.size < 4) {
        const possible = Object.entries(await candidatesOf(user)).filter(
          ([kind, ids]) => ids.length > 0 && !used.has(kind),
        )
        if (possible.length === 0) break
        // An odd seed, such as the one in CI, begins with a join.
        const [kind, ids] = steps.length === 0 && seed % 2 === 1 ? ['join', ['']] : pick(possible)
        const id = pick(ids)
        used.add(kind)
        steps.push(`${kind} ${id}`)
        await (kind === 'join' ? user.join() : user[kind](id))
      }
      expect(used.size).toBeGreaterThan(0)
      const how = [pick(['SIGINT', 'SIGKILL'] as const), pick(['dev', 'all'] as const)] as const
      steps.push(how.join(' '))
      await user.restart(...how)
    }
  },
  600_000,
)
