import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'

const [minute, hour] = [60_000, 3_600_000]
const ticking = { schedule: '* * * * * *', steps: { a: { value: 1 } } }
const statusOf = (cluster, machine?) => cluster.admin('GET /status', undefined, { machine })
const logTimeError = (cluster) => cluster.machines[0].parts.cluster.state.logTime - cluster.time.wall

async function firingsWithin(cluster, ms) {
  const count = async () => (await cluster.admin('GET /runs?limit=1000')).runs.length
  const before = await count()
  await cluster.time.sleep(ms)
  return (await count()) - before
}

it('names a leader whose clock is ahead, and neither expires a key nor stops a schedule', () =>
  simulate({}, async (cluster) => {
    const { key } = await cluster.admin('POST /keys', { name: 'brief', roles: ['viewer'], expiresInMs: 5 * minute })
    const leader = cluster.machine((await statusOf(cluster)).leader)
    leader.clockOffsetMs = 12 * minute
    await cluster.admin('PUT /workflows/tick', ticking)
    expect(await firingsWithin(cluster, 20_000)).toBeGreaterThanOrEqual(19)
    expect(Math.abs(logTimeError(cluster))).toBeLessThan(2000)
    for (const machine of cluster.machines) {
      expect((await cluster.send(key, 'GET /status', undefined, { machine })).body).toMatchObject({
        warnings: [expect.stringContaining(`node ${leader.id} is 12 min ahead`)],
        alerts: [{ rule: 'clock_skew', subject: leader.id }],
      })
    }
    leader.clockOffsetMs = 0
    expect(await firingsWithin(cluster, 10_000)).toBeGreaterThanOrEqual(9)
    expect(await statusOf(cluster)).toMatchObject({ warnings: [], alerts: [] })
  }))

it.each(['n1', 'n2', 'n3'])('keeps log time when all nodes start again, %s with a clock that is ahead', (id) =>
  simulate({}, async (cluster) => {
    for (const machine of cluster.machines) machine.kill()
    cluster.machine(id).clockOffsetMs = hour
    await cluster.start()
    await cluster.admin('PUT /kv/a', 1, { machine: cluster.machines[0] })
    expect(Math.abs(logTimeError(cluster))).toBeLessThan(2000)
  }),
)

it.each([
  [3000, []],
  [20_000, [expect.stringContaining('log time is up to 60 min ahead')]],
])('goes on with the schedules of a single node whose clock was an hour ahead for %i ms', (ms, warnings) =>
  simulate({ nodes: 1 }, async (cluster) => {
    await cluster.admin('PUT /workflows/tick', ticking)
    cluster.machines[0].clockOffsetMs = hour
    await cluster.time.sleep(ms)
    cluster.machines[0].clockOffsetMs = 0
    await cluster.time.sleep(25_000)
    expect(await firingsWithin(cluster, 10_000)).toBeGreaterThanOrEqual(9)
    expect((await statusOf(cluster)).warnings).toEqual(warnings)
  }),
)

it.each([1, 2, 3])('shows nothing false while a cluster forms slowly (seed %i)', (seed) =>
  simulate({ seed }, async (cluster) => {
    const [first, ...late] = cluster.machines
    for (const machine of cluster.machines) machine.kill()
    for (const machine of cluster.machines) machine.wipe()
    await first.start()
    await cluster.time.sleep(10_000)
    const starting = Promise.all(late.map((machine) => machine.start()))
    const seen = []
    for (let round = 0; round < 300; round += 1) {
      const { status, body } = await cluster.send(adminKey, 'GET /status', undefined, { machine: first })
      if (status === 200) seen.push(body)
      await cluster.time.sleep(10)
    }
    await starting
    const led = seen.filter(({ leader }) => leader !== null)
    expect(led.length).toBeGreaterThan(0)
    expect([seen.flatMap(({ warnings }) => warnings), led.flatMap(({ alerts }) => alerts)]).toEqual([[], []])
  }),
)

it('expires no key on a node that starts alone with a clock that is ahead', () =>
  simulate({}, async (cluster) => {
    const { key } = await cluster.admin('POST /keys', { name: 'brief', roles: ['viewer'], expiresInMs: 5 * minute })
    const [first] = cluster.machines
    await cluster.time.sleep(3000)
    for (const machine of cluster.machines) await machine.terminate()
    first.clockOffsetMs = hour
    await first.start()
    await cluster.send(key, 'GET /whoami', undefined, { machine: first })
    await cluster.start()
    expect((await cluster.send(key, 'GET /whoami', undefined, { machine: first })).status).toBe(200)
  }))

it("ends a step's sleep within a minute once clocks that were behind are corrected", () =>
  simulate({ nodes: 1 }, async (cluster) => {
    const { id } = await cluster.admin('POST /runs', { definition: { steps: { a: { sleepMs: 12 * minute } } } })
    await cluster.time.sleep(1000)
    cluster.machines[0].clockOffsetMs = 12 * minute
    await cluster.time.sleep(1.5 * minute)
    expect((await cluster.admin(`GET /runs/${id}`)).status).toBe('succeeded')
  }))
