import { expect, it } from 'vitest'
import { leaderOf, simulate } from '../world/cluster.ts'

async function drainFollower(cluster) {
  const leader = leaderOf(cluster)
  const drained = cluster.machines.find((machine) => machine !== leader)
  const send = (route, body?) => cluster.admin(route, body, { machine: leader })
  const isReported = async () =>
    (await send('GET /members')).members.find(({ id }) => id === drained.id).draining === 'drained'
  await send(`POST /nodes/${drained.id}/drain`, {})
  await cluster.waitFor('the first drain', isReported)
  return { drained, send, isReported }
}

it.each([0, 5, 50, 200, 400])('reports no end of a drain that is repeated %i ms after its cancellation', (gapMs) =>
  simulate({}, async (cluster) => {
    const { drained, send, isReported } = await drainFollower(cluster)

    // Work in flight keeps the second drain from ending.
    drained.parts.traffic.begin()
    await send(`DELETE /nodes/${drained.id}/drain`)
    await cluster.time.sleep(gapMs)
    await send(`POST /nodes/${drained.id}/drain`, {})
    expect([await isReported(), drained.parts.draining.phase]).toEqual([false, expect.not.stringMatching('drained')])

    drained.parts.traffic.end()
    await cluster.waitFor('the second drain', isReported)
  }),
)

it('reports the end of a drain whose cancellation and repetition the node learns of together', () =>
  simulate({}, async (cluster) => {
    const { drained, send, isReported } = await drainFollower(cluster)

    drained.process.freeze()
    await send(`DELETE /nodes/${drained.id}/drain`)
    await send(`POST /nodes/${drained.id}/drain`, {})
    expect(await isReported()).toBe(false)
    drained.process.thaw()
    await cluster.waitFor('the second drain', isReported)
  }))
