import { afterEach, describe, expect, it } from 'vitest'
import type { NodeId } from '../../../src/model/ids.ts'
import { useVirtualTime } from '../../virtual-time.ts'
import { waitFor } from '../../wait.ts'
import { Hub } from './hub.ts'
import { LoopCluster, change, stopClusters } from './loop-cluster.ts'
import { leaderOf, write } from './test-cluster.ts'

const [n1, n2, n3, n4] = ['n1', 'n2', 'n3', 'n4'] as [NodeId, NodeId, NodeId, NodeId]

useVirtualTime()
afterEach(stopClusters)

describe('a node that two clusters admit simultaneously', () => {
  it('joins one and receives nothing from the other', async () => {
    const hub = new Hub()
    const ports = { makeTransport: (_: NodeId, link: Parameters<Hub['makeTransport']>[0]) => hub.makeTransport(link) }
    const one = new LoopCluster({ bootstrapExpect: 1 }, ports)
    const other = new LoopCluster({ bootstrapExpect: 1 }, ports)
    const leaders = [await one.start(n1), await other.start(n2)]
    for (const leader of leaders) {
      await leaderOf([leader])
      await change(leader, { kind: 'add-learner', node: n4, promote: false }, ({ configuration }) =>
        configuration.learners.includes(n4),
      )
      await write(leader, `of ${leader.id}`, [leader])
    }
    const joiner = await one.start(n4, { bootstrapExpect: null })
    for (const { id, started } of leaders) joiner.started.consensus.learnPeer(id, started.raftAddress)
    await waitFor('its log', () => joiner.recorder.commands().length > 0)
    const [home, outsider] = leaders.sort((a) => (joiner.recorder.commands()[0] === `of ${a.id}` ? -1 : 1))
    if (home === undefined || outsider === undefined) throw new Error('there are two')
    await write(outsider, 'more', [outsider])
    await write(home, 'and more', [home, joiner])
    expect(joiner.recorder.commands()).toEqual([`of ${home.id}`, 'and more'])
    expect(one.disks.get(n4)?.joined).toBe(home.recorder.last?.clusterId)
    await waitFor('the other to be let go', () => joiner.recorder.last?.connected.join() === home.id)
    expect([home, outsider, joiner].flatMap(({ recorder }) => recorder.failures)).toEqual([])
  })
})

describe('initial voters that return with empty disks', () => {
  it('bootstrap no second cluster next to a surviving member, and join it instead', async () => {
    const cluster = new LoopCluster({ bootstrapExpect: 3 })
    const survivor = await cluster.start(n4, { bootstrapExpect: 1 })
    await leaderOf([survivor])
    await write(survivor, 'precious', [survivor])
    const initialVoters = []
    for (const id of [n1, n2, n3]) initialVoters.push(await cluster.start(id))
    for (const initialVoter of initialVoters)
      await waitFor(
        'it to know',
        () => initialVoter.recorder.last?.waitingFor?.includes('already has this name') === true,
      )
    for (const { id } of initialVoters)
      await change(survivor, { kind: 'add-learner', node: id, promote: true }, ({ configuration }) =>
        configuration.voters.includes(id),
      )
    await write(survivor, 'after', cluster.nodes)
    for (const { recorder } of initialVoters) expect(recorder.commands()).toEqual(['precious', 'after'])
  })
})
