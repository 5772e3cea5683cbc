import { expect, it } from 'vitest'
import { makeConfiguration } from '../../../../../src/cluster/raft/configuration.ts'
import { DirectoryRecords } from '../../../../../src/features/cluster/membership/directory/directory-records.ts'
import { silentLog } from '../../../../../src/std/log/log.ts'
import { Random } from '../../../../../src/std/random.ts'
import { ManualClock } from '../../../../cluster/consensus/manual-clock.ts'

/** The nodes that the leader n1 records, if n2 answers with this generation and the members' directory lists 5. */
async function recorded({ generation = 5, role = 'leader' }) {
  const nodes: string[] = []
  const clock = new ManualClock()
  const configuration = makeConfiguration('c' as never, ['n1', 'n2', 'n3'] as never)
  const progress = [
    { node: 'n2', match: 3, isRecovering: false },
    { node: 'n3', match: 0, isRecovering: false },
  ]
  const records = new DirectoryRecords({
    self: { node: 'n1', generation: 5, directory: 'a' },
    raft: () => ({ role, configuration, progress }),
    state: { members: () => configuration.voters.map((node) => ({ node, generation: 5 })) },
    linked: () => ['n2', 'n3'].map((node) => ({ node, generation, directory: 'b' })),
    record: async (node) => void nodes.push(node),
    clock,
    random: new Random(1),
    log: silentLog,
  } as never)
  records.reconcile()
  clock.advance(1)
  await new Promise(setImmediate)
  return nodes
}

it('the leader records itself, and the members that have acknowledged its log', async () => {
  expect(await recorded({})).toEqual(['n1', 'n2'])
  expect(await recorded({ generation: 6 })).toEqual(['n1', 'n2'])
})

it('a machine that was replaced before the upgrade is not recorded', async () => {
  expect(await recorded({ generation: 4 })).toEqual(['n1'])
})

it('nothing is recorded by a follower', async () => {
  expect(await recorded({ role: 'follower' })).toEqual([])
})
