/** What the nodes know of the distances between them. */
import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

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
