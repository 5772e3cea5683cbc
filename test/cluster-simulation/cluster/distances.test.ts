/** What the nodes know of the distances between them. */
import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'

const distancesAt = (cluster, id) => cluster.machine(id).parts.peers.distances

it('tells every node the distance of every link within seconds, and follows a change', () =>
  simulate({ regions: ['eu', 'eu', 'us'] }, async (cluster) => {
    const { time, network } = cluster
    await time.sleep(10_000)
    for (const id of ['n1', 'n2', 'n3']) {
      expect(distancesAt(cluster, id).between('n1', 'n2')).toBe(2 * network.latencyMs)
      expect(distancesAt(cluster, id).between('n2', 'n3')).toBe(200)
    }
    network.roundTripMs = 300
    await time.sleep(40_000)
    expect(distancesAt(cluster, 'n1').between('n2', 'n3')).toBe(300)
    network.roundTripMs = 80
    await time.sleep(8000)
    expect(distancesAt(cluster, 'n1').between('n2', 'n3')).toBe(80)
  }))

it('does not take a busy node on the local network for a far one', () =>
  simulate({}, async (cluster) => {
    await cluster.time.sleep(5000)
    cluster.machine('n3').loopDelayMs = 150
    for (let second = 0; second < 180; second += 1) {
      await cluster.time.sleep(1000)
      expect(distancesAt(cluster, 'n1').to('n3')).toBeLessThan(10)
      expect(distancesAt(cluster, 'n3').to('n1')).toBeLessThan(10)
    }
  }))

it('shows the round trips and the calls between nodes, and forgets those of a link that is gone', () => {
  const scripts = { tool: () => ({ tools: { say: () => 'hello' } }) }
  const config = { mcpServers: { s: { command: 'tool', placement: { where: { name: 'n3' } } } } }
  const configure = ({ id, config }) => (config.node.labels = { name: id })
  return simulate({ regions: ['eu', 'eu', 'us'], scripts, config, configure }, async (cluster) => {
    const { time, network } = cluster
    const at = (id, route, body?) => cluster.send(adminKey, route, body, { machine: cluster.machine(id) })
    const metrics = async () => {
      const options = { headers: { authorization: `Bearer ${adminKey}` } }
      return (await cluster.fetch('/metrics', options, cluster.machine('n1'))).text
    }
    const roundTrips = async () => (await at('n1', 'GET /members')).body.members.map(({ roundTripMs }) => roundTripMs)
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    for (let count = 0; count < 150; count += 1) {
      void at('n2', 'POST /tools/s__say/call', {})
      await time.sleep(100)
    }
    const nearMs = 2 * network.latencyMs
    const { topology } = (await at('n1', 'GET /status')).body
    expect(topology).toHaveLength(3)
    expect(topology[0]).toEqual({ from: 'n2', to: 'n3', roundTripMs: 200, callsPerSecond: 10 })
    expect(topology).toContainEqual({ from: 'n1', to: 'n2', roundTripMs: nearMs, callsPerSecond: 0 })
    expect(await roundTrips()).toEqual([undefined, nearMs, 200])
    expect(await metrics()).toContain('quorate_peer_round_trip_seconds{peer="n3"} 0.2\n')

    cluster.machine('n3').kill()
    await time.sleep(30_000)
    expect((await at('n1', 'GET /status')).body.topology).toMatchObject([{ from: 'n1', to: 'n2' }])
    expect(await roundTrips()).toEqual([undefined, nearMs, undefined])
    expect(await metrics()).not.toContain('peer="n3"')
  })
})
