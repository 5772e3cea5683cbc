/** Slow disks make writes slow, and nothing else. */
import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

const raftOf = (machine) => machine.parts.consensus.status().raft
const leaderOf = (cluster) => cluster.machines.find((machine) => machine.isRunning && raftOf(machine).role === 'leader')
const write = (cluster, machine?) =>
  cluster.admin('PUT /kv/key', {}, { machine, headers: { 'x-request-timeout-ms': '30000' } })
const slowAlerts = async (cluster) =>
  (await cluster.admin('GET /alerts')).alerts.filter(({ rule, state }) => rule === 'disk_slow' && state === 'firing')

async function writeFor(cluster, ms: number): Promise<number> {
  let count = 0
  for (const end = cluster.time.elapsed + ms; cluster.time.elapsed < end; count += 1) await write(cluster)
  return count
}

it.each([
  [700, 700, 1],
  [700, 700, 8],
  [3000, 3000, 1],
  [500, 1400, 2],
])('keeps its leader and makes every write with syncs of %i to %i ms and %i writers', (least, most, writers) =>
  simulate({}, async (cluster) => {
    await cluster.time.sleep(3000)
    const { term } = raftOf(leaderOf(cluster))
    for (const machine of cluster.machines) machine.slowSyncMs = () => cluster.random.between(least, most)
    const counts = await Promise.all(Array.from({ length: writers }, () => writeFor(cluster, 40_000)))
    expect(Math.min(...counts)).toBeGreaterThan(40_000 / (3 * most))
    expect(cluster.machines.map((machine) => raftOf(machine).term)).toEqual([term, term, term])
    expect((await slowAlerts(cluster)).map(({ subject }) => subject).toSorted()).toEqual(['n1', 'n2', 'n3'])
  }),
)

it.each([700, 60_000])('hands over within a second if only its own syncs take %i ms', (syncMs) =>
  simulate({}, async (cluster) => {
    await cluster.time.sleep(3000)
    const slow = leaderOf(cluster)
    const other = cluster.machines.find((machine) => machine !== slow)
    slow.slowSyncMs = () => syncMs
    await write(cluster, other)
    await cluster.waitFor('another leader', () => ![slow, undefined].includes(leaderOf(cluster)), 1000)
    for (let second = 0; second < 25; second += 1) await write(cluster, other).then(() => cluster.time.sleep(1000))
    expect(await slowAlerts(cluster)).toMatchObject([
      { subject: slow.id, message: expect.stringContaining(slow.dataDir) },
    ])
  }),
)

it.each([
  [[700, 700], 1],
  [[2500, 2500], 1],
  [[700, 700, 700, 700], 1],
  [[0, 2000], 1],
  [[0, 0, 2000, 2000], 2],
])('elects a leader among voters with syncs of %j ms within %i terms', async (syncs, termsMax) => {
  for (const seed of [1, 2])
    await simulate({ nodes: syncs.length + 1, seed }, async (cluster) => {
      await cluster.time.sleep(3000)
      const leader = leaderOf(cluster)
      const { term } = raftOf(leader)
      const others = cluster.machines.filter((machine) => machine !== leader)
      for (const [at, machine] of others.entries()) machine.slowSyncMs = () => syncs[at]
      for (const machine of others) await write(cluster, machine)
      if (seed === 1) leader.kill()
      else
        cluster.network.cut(
          [leader.id],
          others.map(({ id }) => id),
        )
      const next = await cluster.waitFor(
        'a leader',
        () => others.find((machine) => raftOf(machine).role === 'leader'),
        40_000,
      )
      await write(cluster, next)
      expect(raftOf(next).term - term).toBeLessThanOrEqual(termsMax)
    })
})

it.each([700, 3000])('hands over for a drain in one election with syncs of %i ms', (syncMs) =>
  simulate({}, async (cluster) => {
    await cluster.time.sleep(3000)
    const leader = leaderOf(cluster)
    const { term } = raftOf(leader)
    for (const machine of cluster.machines) machine.slowSyncMs = () => syncMs
    await write(cluster)
    await cluster.admin(`POST /nodes/${leader.id}/drain`, {}, { headers: { 'x-request-timeout-ms': '30000' } })
    await cluster.waitFor('another leader', () => ![leader, undefined].includes(leaderOf(cluster)))
    await write(cluster, leaderOf(cluster))
    expect(raftOf(leaderOf(cluster)).term).toBe(term + 1)
  }),
)

it('does not blame the disk for a pause of the process', () =>
  simulate({}, async (cluster) => {
    const machine = cluster.machines.find((each) => each !== leaderOf(cluster))
    const syncTimes = []
    // Some of these pauses begin during the write.
    for (let delayMs = 1; delayMs <= 12; delayMs += 1) {
      cluster.time.after(delayMs, () => cluster.time.after(800, machine.freeze()))
      await write(cluster, leaderOf(cluster))
      await cluster.time.sleep(3000)
      syncTimes.push(machine.parts.consensus.status().counters.syncP99Ms)
    }
    expect(Math.max(...syncTimes)).toBeLessThan(200)
  }))
