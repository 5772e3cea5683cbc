/** What distance costs a client, in round trips between nodes. Each node is in a region of its own. */
import { describe, expect, it } from 'vitest'
import { leaderOf, simulate } from '../world/cluster.ts'

/** The server `s` runs on n2 alone, and n3 leads. So n1 forwards every call, and both are followers. */
function acrossRegions(scenario, { roundTripMs = 200, servers = {}, config = {} } = {}) {
  const runs = []
  const tool = ({ machine }) => ({
    tools: {
      act({ id, bytes = 0 }) {
        runs.push({ id, at: machine.network.time.elapsed })
        return 'x'.repeat(bytes)
      },
    },
  })
  const onHost = { command: 'tool', placement: { where: { name: 'n2' } } }
  const entries = Object.entries({ s: {}, ...servers }).map(([name, entry]) => [name, { ...onHost, ...entry }])
  const options = {
    regions: ['a', 'b', 'c'],
    roundTripMs,
    scripts: { tool },
    config: { mcpServers: Object.fromEntries(entries), ...config },
    configure(machine) {
      machine.config.node.labels = { name: machine.id }
      machine.syncMsMax = 1
    },
  }
  return simulate(options, async (cluster) => {
    const { time } = cluster
    const [front, host, leader] = cluster.machines
    for (const [name] of entries) await cluster.serverWhen(name, ({ isServing }) => isServing)
    if (leaderOf(cluster) !== leader) await cluster.admin('POST /raft/transfer', { to: leader.id, forward: true })
    await time.sleep(15_000)
    let lastId = 0

    async function roundTrips(work) {
      const startedAt = time.elapsed
      await work()
      return (time.elapsed - startedAt) / roundTripMs
    }

    /** Starts the work at a fixed rate for 3 s, and returns the mean. */
    async function overlapping(work, everyMs) {
      const started = []
      for (const end = time.elapsed + 3000; time.elapsed < end; await time.sleep(everyMs))
        started.push(roundTrips(work))
      return (await Promise.all(started)).reduce((sum, each) => sum + each) / started.length
    }

    const write = (machine, value = 'v') => cluster.admin(`PUT /kv/k${(lastId += 1)}`, { value }, { machine })
    const read = (machine) => cluster.admin('GET /kv?limit=1', undefined, { machine })
    const call = (input = {}) =>
      cluster.admin('POST /tools/s__act/call', { arguments: { id: (lastId += 1), ...input } }, { machine: front })
    await scenario({ cluster, time, front, host, leader, runs, roundTrips, overlapping, write, read, call })
    expect(runs.length, 'no call runs twice').toBe(new Set(runs.map(({ id }) => id)).size)
  })
}

describe('writes and reads', () => {
  it('take one round trip at the leader, and two at a follower', () =>
    acrossRegions(async ({ front, leader, roundTrips, write, read }) => {
      for (const request of [write, read]) {
        expect(await roundTrips(() => request(leader))).toBeLessThan(1.1)
        expect(await roundTrips(() => request(front))).toBeLessThan(2.1)
      }
    }))

  it.each([7, 30])('a write does not wait for others that come every %i ms', (everyMs) =>
    acrossRegions(async ({ leader, overlapping, write }) => {
      expect(await overlapping(() => write(leader), everyMs)).toBeLessThan(1.2)
    }),
  )

  it('a read does not wait for other reads', () =>
    acrossRegions(async ({ front, leader, overlapping, read }) => {
      expect(await overlapping(() => read(front), 13)).toBeLessThan(2.2)
      expect(await overlapping(() => read(leader), 13)).toBeLessThan(1.2)
    }))

  it('a read beside other reads shows a write that was acknowledged just before it', () =>
    acrossRegions(async ({ cluster, front, leader, overlapping, read }) => {
      const others = overlapping(() => read(front), 13)
      for (const value of [0, 50, 100, 150]) {
        await cluster.time.sleep(value)
        await cluster.admin('PUT /kv/last', { value }, { machine: leader })
        expect(await cluster.admin('GET /kv/last', undefined, { machine: front })).toMatchObject({ value: { value } })
      }
      await others
    }))
})

describe('a workflow step', () => {
  const chain = Array.from({ length: 11 }, (_, id) => [
    `s${id}`,
    { tool: 's__act', arguments: { id }, ...(id > 0 && { dependsOn: `s${id - 1}` }) },
  ])

  it.each([
    [200, {}],
    [300, {}],
    [200, { v: { volume: true } }],
    [300, { v: { volume: true } }],
  ])('takes three round trips of %i ms, with the further servers %j', (roundTripMs, servers) =>
    acrossRegions(
      async ({ cluster, front, runs }) => {
        await cluster.admin('PUT /workflows/w', { steps: Object.fromEntries(chain) })
        // The owner of a run is chosen by its id, and may be the leader, the server's node or the third.
        for (let count = 0; count < 6; count += 1) {
          runs.length = 0
          await cluster.admin('POST /workflows/w/runs', {}, { machine: front })
          await cluster.waitFor('the last step', () => runs.length === chain.length, 120_000)
          expect((runs.at(-1).at - runs[0].at) / (chain.length - 1) / roundTripMs).toBeLessThan(3.2)
        }
      },
      { roundTripMs, servers },
    ),
  )
})

describe('a forwarded call', () => {
  it('takes one round trip a second after the last', () =>
    acrossRegions(async ({ time, roundTrips, call }) => {
      await call()
      for (const pauseMs of [1000, 1130, 50_000]) {
        await time.sleep(pauseMs)
        expect(await roundTrips(call)).toBeLessThan(1.2)
      }
    }))

  it.each([
    [200, 300],
    [10, 0],
  ])('on a link of %i ms is followed by %i pings, and by none after a minute', (roundTripMs, expected) =>
    acrossRegions(
      async ({ cluster, time, front, call }) => {
        const transport = cluster.network.listeners.get(`${front.id}:6271`)
        const probe = transport.probe.bind(transport)
        await call()
        let pings = 0
        transport.probe = (...ping) => ((pings += 1), probe(...ping))
        await time.sleep(61_000)
        expect(Math.abs(pings - expected)).toBeLessThanOrEqual(expected / 100)
        pings = 0
        await time.sleep(30_000)
        expect(pings).toBe(0)
      },
      { roundTripMs },
    ),
  )

  it.each([80, 200])('is not sent to a node that froze two and a half round trips of %i ms ago', (roundTripMs) =>
    acrossRegions(
      async ({ cluster, time, front, host, call }) => {
        const transport = cluster.network.listeners.get(`${front.id}:6271`)
        const send = transport.send.bind(transport)
        const sentAt = []
        transport.send = (peer, lane, type, payload) => {
          if (Buffer.from(payload).includes('after the freeze')) sentAt.push(time.elapsed)
          return send(peer, lane, type, payload)
        }
        let latestMs = 0
        // The window is longest if the node has answered a ping just before it froze.
        for (let phaseMs = 0; phaseMs < roundTripMs; phaseMs += roundTripMs / 8) {
          await call()
          await time.sleep(3000 + phaseMs)
          const [frozenAt, thaw] = [time.elapsed, host.freeze()]
          const made = []
          for (; time.elapsed < frozenAt + 3 * roundTripMs; await time.sleep(5))
            made.push(call({ note: 'after the freeze' }))
          latestMs = Math.max(latestMs, sentAt.at(-1) - frozenAt)
          thaw()
          await Promise.all(made)
        }
        expect(latestMs / roundTripMs).toBeGreaterThan(2.2)
        expect(latestMs / roundTripMs).toBeLessThanOrEqual(2.5)
      },
      { roundTripMs },
    ),
  )
})

describe('10 MB', () => {
  const bytes = 10_000_000
  const gigabit = 125_000

  it('of a result take six round trips on a new link, and three on a warm one', () =>
    acrossRegions(async ({ cluster, roundTrips, call }) => {
      cluster.network.bytesPerMs = gigabit
      await call()
      expect(await roundTrips(() => call({ bytes }))).toBeLessThan(6)
      expect(await roundTrips(() => call({ bytes }))).toBeLessThan(3)
    }))

  it('of a blob take six round trips on a new link, and three on a warm one', () =>
    acrossRegions(async ({ cluster, front, host, roundTrips }) => {
      cluster.network.bytesPerMs = gigabit
      for (const most of [6, 3]) {
        const blob = await host.parts.blobs.write('answers/', String(most).repeat(bytes))
        expect(await roundTrips(() => front.parts.blobs.fetch(blob, host.id))).toBeLessThan(most)
      }
    }))

  it.each(['result', 'blob'])('of a %s delay a small call by less than 0.8 s at 10 Mbit/s', (kind) =>
    acrossRegions(
      async ({ cluster, time, front, host, roundTrips, call }) => {
        cluster.network.bytesPerMs = 1250
        for (const letter of 'ab') {
          const blob = kind === 'blob' && (await host.parts.blobs.write('answers/', letter.repeat(bytes)))
          const large = roundTrips(() => (blob ? front.parts.blobs.fetch(blob, host.id) : call({ bytes })))
          const small = []
          for (const end = time.elapsed + 8000; time.elapsed < end; await time.sleep(100)) small.push(roundTrips(call))
          expect(Math.max(...(await Promise.all(small))) * 40).toBeLessThan(800)
          expect((await large) * 40, 'the link stays full').toBeLessThan((1.1 * bytes) / 1250)
        }
      },
      { roundTripMs: 40 },
    ),
  )

  // This includes the commit that records the joiner's data directory.
  it('of a snapshot take ten round trips to find and send, of a join that takes 29', () =>
    acrossRegions(
      async ({ cluster, time, leader, write }) => {
        await Promise.all(Array.from({ length: 200 }, () => write(leader, 'v'.repeat(bytes / 200))))
        await Promise.all(Array.from({ length: 300 }, () => write(leader)))
        await time.sleep(5000)
        cluster.network.bytesPerMs = gigabit
        cluster.network.regions.set('n4', 'd')
        const joiner = await cluster.join()
        await cluster.waitFor('n4 to be ready', () => cluster.isReady(joiner))
        const last = (event) => cluster.lines.findLast((line) => line.node === joiner.id && line.event === event)
        expect(last('snapshot-received').fields.bytes).toBeGreaterThan(bytes)
        expect((last('snapshot-received').at - last('raft-role').at) / 200).toBeLessThan(10)
        expect((time.elapsed - last('joining').at) / 200).toBeLessThan(30)
      },
      { config: { consensus: { snapshotEntries: 100 } } },
    ))
})
