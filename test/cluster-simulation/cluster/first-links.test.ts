import { describe, expect, it } from 'vitest'
import { echo, onThreeNodes } from '../servers/three-nodes.ts'
import { adminKey } from '../world/cluster.ts'

/** Restarts a node whose peer links cannot open before `delayMs`. Its consensus links open at once. */
async function restartWithLateLinks({ network, time }, machine, delayMs) {
  machine.kill()
  const reach = network.reach.bind(network)
  const opensAt = time.wall + delayMs
  network.reach = (from, address) => {
    const target = reach(from, address)
    const isLate = target.options?.kind === 'peer' && [from, network.hostAt(address)].includes(machine)
    return isLate && time.wall < opensAt ? 'silent' : target
  }
  await machine.start()
}

async function msUntilReady(cluster, machine) {
  const startedAt = cluster.time.wall
  await cluster.waitFor('readiness', () => cluster.isReady(machine))
  return cluster.time.wall - startedAt
}

describe('a restarted node whose peer links open after its consensus links', () => {
  it('is ready only when it reaches the other members', () =>
    onThreeNodes(async ({ cluster }) => {
      const machine = cluster.machine('n2')
      await restartWithLateLinks(cluster, machine, 1900)
      await msUntilReady(cluster, machine)
      expect(['n1', 'n3'].map((node) => machine.parts.peers.reachable(node))).toEqual([true, true])
    }))

  it('holds a call for a server on another node', () =>
    onThreeNodes(async ({ cluster, api, call, hostsOf }) => {
      await api('POST /servers', { name: 'far', ...echo, placement: { where: { node: 'n3' } } })
      await hostsOf('far')
      await restartWithLateLinks(cluster, cluster.machine('n2'), 1900)
      expect(await call('far__write', 'n2', { note: 'once' })).toMatchObject({ node: 'n3', notes: ['once'] })
    }))

  it('keeps a session with the node that holds its state', () =>
    onThreeNodes(async ({ cluster, add, connect }) => {
      await add('many', {}, 3)
      const client = await connect('n1')
      const { node } = await client.call('many__write', 'n1', { note: 'kept' })
      const other = node === 'n2' ? 'n3' : 'n2'
      await restartWithLateLinks(cluster, cluster.machine(other), 1900)
      expect(await client.call('many__read', other)).toMatchObject({ node, notes: ['kept'] })
    }))

  it('holds no request beyond its stop', () =>
    onThreeNodes(async ({ cluster }) => {
      const machine = cluster.machine('n2')
      await restartWithLateLinks(cluster, machine, Infinity)
      const { process, node } = machine
      await cluster.time.sleep(500)
      let isAnswered = false
      void cluster.send(adminKey, 'GET /tools', undefined, { machine }).then(() => (isAnswered = true))
      await cluster.time.sleep(100)
      expect(isAnswered).toBe(false)
      await node.stop()
      await cluster.time.sleep(200)
      expect([...process.timers].map(({ fire }) => String(fire))).toEqual([])
    }))

  it('stops waiting for links that never open', () =>
    onThreeNodes(async ({ cluster }) => {
      await restartWithLateLinks(cluster, cluster.machine('n2'), Infinity)
      expect(await msUntilReady(cluster, cluster.machine('n2'))).toBeLessThan(3500)
    }))
})

it('does not wait for the link to a member that refuses connections', () =>
  onThreeNodes(async ({ cluster }) => {
    const machine = cluster.machine('n2')
    cluster.machine('n3').kill()
    await restartWithLateLinks(cluster, machine, 0)
    await machine.process.sleep(500)
    expect(machine.parts.peers.awaitedLinks()).toEqual([])
  }))
