/** n1 leads, 200 ms away from n2 and n3, which are near each other. */
import { expect, it } from 'vitest'
import { adminKey, leaderOf, simulate } from '../world/cluster.ts'

const minute = 60_000

/** As an election would, and so without an operator's choice. */
async function elect(cluster, id) {
  await cluster.waitFor(`${id} to lead`, async () => {
    await leaderOf(cluster)
      ?.parts.consensus.leadership.transfer(id, 5000)
      .catch(() => null)
    return leaderOf(cluster)?.id === id
  })
}

function withFarLeader(options, scenario) {
  return simulate({ regions: ['us', 'eu', 'eu'], ...options }, async (cluster) => {
    await elect(cluster, 'n1')
    const leaderAfter = async (ms) => (await cluster.time.sleep(ms), leaderOf(cluster).id)
    const holds = async () => (await cluster.admin('GET /status')).autopilot.holds
    await scenario({ cluster, leaderAfter, holds })
  })
}

it('moves leadership to the pair within two minutes, not in the first, and interrupts writes only briefly', () =>
  withFarLeader({}, async ({ cluster, leaderAfter }) => {
    expect(await leaderAfter(55_000)).toBe('n1')
    const until = cluster.time.elapsed + minute
    const failedAt = []
    const write = async (machine) => {
      while (cluster.time.elapsed < until) {
        const { status } = await cluster.send(adminKey, 'PUT /kv/a', 1, { machine })
        if (status !== 200) failedAt.push(cluster.time.elapsed)
        await cluster.time.sleep(50)
      }
    }
    await Promise.all(cluster.machines.map(write))
    expect(Math.max(...failedAt) - Math.min(...failedAt)).toBeLessThan(2 * cluster.network.roundTripMs)
    const moved = leaderOf(cluster).id
    expect(moved).not.toBe('n1')
    expect(await leaderAfter(15 * minute)).toBe(moved)
    expect(cluster.lines.filter(({ event }) => event === 'leader-moved')).toHaveLength(1)
  }))

it('moves it at most once in ten minutes, whoever leads', () =>
  withFarLeader({}, async ({ cluster, leaderAfter, holds }) => {
    expect(await leaderAfter(2 * minute)).not.toBe('n1')
    await elect(cluster, 'n1')
    expect(await leaderAfter(8 * minute)).toBe('n1')
    expect(await holds()).toEqual([expect.stringContaining('at most once in 10 minutes')])
    expect(await leaderAfter(2 * minute)).not.toBe('n1')
  }))

it.each(['n1', 'n2'])('keeps the leader that an operator has chosen through %s, until the next election', (via) =>
  withFarLeader({}, async ({ cluster, leaderAfter, holds }) => {
    await elect(cluster, via)
    await cluster.admin('POST /raft/transfer', { to: 'n1', forward: true })
    expect(await leaderAfter(5 * minute)).toBe('n1')
    expect(await holds()).toEqual([expect.stringContaining('"quorate raft transfer" has chosen the leader')])
    const headers = { authorization: `Bearer ${adminKey}` }
    expect((await cluster.fetch('/metrics', { headers }, leaderOf(cluster))).text).toContain(
      'quorate_autopilot_holds 0\n',
    )
    await elect(cluster, 'n2')
    await elect(cluster, 'n1')
    expect(await leaderAfter(2 * minute)).not.toBe('n1')
  }),
)

it('does not choose a drained node', () =>
  withFarLeader({}, async ({ cluster, leaderAfter }) => {
    for (const id of ['n2', 'n3']) await cluster.admin(`POST /nodes/${id}/drain`, {})
    expect(await leaderAfter(3 * minute)).toBe('n1')
    await cluster.admin('DELETE /nodes/n3/drain')
    expect(await leaderAfter(2 * minute)).toBe('n3')
  }))

it.each([
  ['with autopilot.moveLeader: false', { config: { autopilot: { moveLeader: false } } }],
  ['if all nodes are equally far apart', { regions: ['us', 'eu', 'asia'] }],
  ['for a gain of less than 20 ms', { roundTripMs: 20 }],
  ['if two of five voters are near each other, which is no majority', { nodes: 5, regions: ['a', 'b', 'b', 'c', 'd'] }],
  ['if it is busy, on a local network', { regions: [] }, (cluster) => (cluster.machine('n1').loopDelayMs = 150)],
  ['if one of the pair is down', {}, (cluster) => cluster.machine('n3').kill()],
  ['if the others need a relay between them', {}, (cluster) => cluster.network.cut(['n2'], ['n3'])],
])('leaves the leader %s', (_, options, change = () => null) =>
  withFarLeader(options, async ({ cluster, leaderAfter }) => {
    change(cluster)
    expect(await leaderAfter(3 * minute)).toBe('n1')
  }),
)
