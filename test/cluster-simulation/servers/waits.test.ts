/** How long a server stays away after a graceful stop or a repair. Time is virtual, so the bounds are exact. */
import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'
import { helpersOf } from './three-nodes.ts'

const tools = { read: () => ({ content: [], structuredContent: {} }) }

// A node with many servers collects its reports for a moment, and the drain used to end in that moment.
const mcpServers = Object.fromEntries(
  Array.from({ length: 100 }, (_, at) => [`off${at}`, { command: 'echo', disabled: true }]),
)

it.each([{ volume: true }, { placement: { exclusive: true, replicas: 1 } }])(
  'a node that stops returns its lease on a server with %j',
  (entry) =>
    simulate(
      { config: { auth: {}, mcpServers }, scripts: { echo: () => ({ tools, stopMs: 300 }) } },
      async (cluster) => {
        const { api, hostsOf } = helpersOf(cluster)
        await api('POST /servers', { name: 's', command: 'echo', ...entry })
        const waits = []
        for (let round = 0; round < 3; round += 1) {
          const [host] = await hostsOf('s')
          await cluster.machine(host).terminate()
          const stoppedAt = cluster.time.elapsed
          await cluster.waitFor('the successor', () => cluster.processesOf('s').length > 0)
          waits.push(cluster.time.elapsed - stoppedAt)
          await cluster.start()
          await cluster.time.sleep(5000)
        }
        expect(waits.filter((ms) => ms > 700)).toEqual([])
      },
    ),
)

it.each([
  ['has run before', true],
  ['has never started', false],
])('a repaired server that %s returns soon if calls ask for it, and only then', (_, hasRun) => {
  let [isBroken, starts] = [!hasRun, 0]
  const echo = () => {
    starts += 1
    if (isBroken) throw new Error('the database is down')
    return { tools }
  }
  return simulate({ config: { auth: {} }, scripts: { echo } }, async (cluster) => {
    const { api, hostsOf, serverWhen } = helpersOf(cluster)
    await api('POST /servers', { name: 's', command: 'echo', placement: { where: { node: 'n2' } } })
    if (hasRun) await hostsOf('s')
    isBroken = true
    for (const process of cluster.processesOf('s')) process.exit(1)
    await cluster.time.sleep(200_000)
    await serverWhen('s', ({ replicas }) => replicas[0]?.reason.includes('restarts are paused'))
    const callFor = async (ms: number): Promise<boolean> => {
      for (const endsAt = cluster.time.elapsed + ms; cluster.time.elapsed < endsAt; await cluster.time.sleep(500))
        if ((await api('POST /tools/s__read/call', {}, 'n1')).status === 200) return true
      return false
    }

    starts = 0
    expect(await callFor(55_000)).toBe(false)
    expect(starts).toBeGreaterThanOrEqual(4)
    expect(starts).toBeLessThanOrEqual(7)
    await cluster.time.sleep(15_000)
    starts = 0
    await cluster.time.sleep(60_000)
    expect(starts).toBe(0)

    await callFor(2000)
    isBroken = false
    expect(await callFor(12_000)).toBe(true)
  })
})
