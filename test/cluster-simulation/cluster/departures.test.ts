import { expect, it } from 'vitest'
import { adminKey, leaderOf, simulate } from '../world/cluster.ts'

async function leave(cluster, machine) {
  await cluster.admin(`POST /nodes/${machine.id}/leave`, {})
  await cluster.waitFor(`${machine.id} to leave`, () => !machine.isRunning)
}

it.each([1, 2])('the successor of the founder stays gone after it has left, seed %i', (seed) =>
  simulate({ seed, nodes: 1 }, async (cluster) => {
    for (let count = 0; count < 2 + (seed % 2); count += 1) await cluster.join()
    await cluster.waitFor('three voters', async () => (await cluster.admin('GET /raft')).voters.length === 3)
    await leave(cluster, cluster.machine('n1'))
    const successor = await cluster.waitFor('a leader', () => leaderOf(cluster))
    await leave(cluster, successor)
    cluster.onEnding = () => undefined
    await successor.start()
    await cluster.time.sleep(15_000)
    expect(successor.ending?.code).toBe('removed')
  }),
)

it('tells the founder of a pair the command after which it can leave', () =>
  simulate({ nodes: 1 }, async (cluster) => {
    const second = await cluster.join()
    await cluster.waitFor('n2 to be ready', () => cluster.isReady(second))
    await cluster.time.sleep(2000)
    const { body } = await cluster.send(adminKey, 'POST /nodes/n1/leave', {})
    expect(body.error.message).toMatch(/only voter.*: quorate raft promote n2$/)
    await cluster.admin('POST /raft/promote', { id: 'n2' })
    await leave(cluster, cluster.machine('n1'))
    await cluster.admin('PUT /kv/a', { value: 1 })
  }))
