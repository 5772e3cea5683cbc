/** The wire between n2 and n3 is cut. Calls enter through n2, the server runs only on n3, and n1 leads. */
import { describe, expect, it } from 'vitest'
import { adminKey, isolate, leaderOf, simulate } from '../world/cluster.ts'

function withCluster({ nodes = 3, withoutRelay = [], settings = {}, leader = 'n1' }, scenario) {
  const runs = []
  const tool = (process) => ({
    tools: {
      async act({ id, ms = 1, chars = 0 }) {
        runs.push(id)
        await process.sleep(ms)
        return { content: [], structuredContent: { text: 'x'.repeat(chars) } }
      },
    },
  })
  const server = { command: 'tool', isolation: 'shared', placement: { where: { name: 'n3' } } }
  const configure = ({ id, config }) => {
    config.node.labels = { name: id }
    config.cluster.relay = !withoutRelay.includes(id)
  }
  const config = { mcpServers: { s: server }, cluster: settings }
  return simulate({ nodes, scripts: { tool }, config, configure }, async (cluster) => {
    const { time, network } = cluster
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    if (leaderOf(cluster).id !== leader) await cluster.admin('POST /raft/transfer', { to: leader, forward: true })
    await time.sleep(3000)
    let lastId = 0
    const send = (id, route, body?) => cluster.send(adminKey, route, body, { machine: cluster.machine(id) })
    const call = async (ms = 1) =>
      (await send('n2', 'POST /tools/s__act/call', { arguments: { id: ++lastId, ms } })).status
    const statusAt = async (id) => (await send(id, 'GET /status')).body
    const linksAt = async (id) => (await statusAt(id)).links.map(({ message }) => message)
    const cut = async (a = 'n2', b = 'n3') => {
      const repair = network.cut([a], [b])
      await time.sleep(10_000)
      return repair
    }
    await scenario({ cluster, time, network, send, call, cut, statusAt, linksAt })
    expect(runs.length, 'no call runs twice').toBe(new Set(runs).size)
  })
}

const lines = (relay) => ['peer', 'Raft'].map((port) => `n2 cannot reach n3 on its ${port} port; ${relay} relays`)
const firedRules = (cluster) =>
  cluster.lines.flatMap(({ event, fields }) => (event === 'alert-firing' ? fields.rule : []))

describe('a relayed link', () => {
  it.each(['n1', 'n2', 'n3'])('carries calls, writes, steps and blobs while %s leads', (leader) =>
    withCluster({ leader }, async ({ cluster, cut, call, send }) => {
      const steps = { big: { tool: 's__act', arguments: { id: '${{ inputs.id }}', chars: 300_000 } } }
      const definition = { steps, outputs: { size: '${{ size(steps.big.output.text) }}' } }
      await cluster.admin('PUT /workflows/w', definition)
      await cut()
      expect(await call()).toBe(200)
      for (const id of ['n1', 'n2', 'n3']) {
        expect((await send(id, `PUT /kv/${id}`, { value: 1 })).status).toBe(200)
        const { body } = await send(id, 'POST /workflows/w/runs', { inputs: { id } })
        await cluster.time.sleep(2000)
        expect((await send(id, `GET /runs/${body.id}`)).body).toMatchObject({
          status: 'succeeded',
          outputs: { size: 300_000 },
        })
      }
      expect(leaderOf(cluster).id).toBe(leader)
    }),
  )

  it('is named by every node, lowers the failure tolerance, and raises only link_down', () =>
    withCluster({}, async ({ cluster, cut, time, statusAt, linksAt }) => {
      const repair = await cut()
      for (const id of ['n1', 'n2', 'n3']) expect(await linksAt(id)).toEqual(lines('n1'))
      expect(firedRules(cluster)).toEqual([])
      await time.sleep(32_000)
      for (const id of ['n1', 'n2', 'n3']) {
        const { alerts, autopilot } = await statusAt(id)
        expect(alerts.map(({ subject }) => subject).sort()).toEqual(['n2/n3/peer', 'n2/n3/raft'])
        expect(autopilot.failureTolerance).toBe(0)
      }
      repair()
      await time.sleep(15_000)
      for (const id of ['n1', 'n2', 'n3'])
        expect(await statusAt(id)).toMatchObject({ links: [], alerts: [], autopilot: { failureTolerance: 1 } })
      expect(new Set(firedRules(cluster))).toEqual(new Set(['link_down']))
    }))

  it('becomes direct without a failed call, and then outlasts its relay', () =>
    withCluster({ leader: 'n2' }, async ({ cluster, cut, call, time }) => {
      const repair = await cut()
      const calls = [call(15_000)]
      repair()
      time.after(10_000, () => cluster.machine('n1').kill())
      for (; calls.length < 150; await time.sleep(100)) calls.push(call(300))
      expect(new Set(await Promise.all(calls))).toEqual(new Set([200]))
    }))

  it.each(['kill', 'cutPower', 'freeze'])('finds another relay after a %s of its own', (fault) =>
    withCluster({ nodes: 5, leader: 'n2' }, async ({ cluster, cut, call, time, statusAt }) => {
      await cut()
      const [{ relay }] = (await statusAt('n2')).links
      cluster.machine(relay)[fault]()
      await time.sleep(10_000)
      expect(await call()).toBe(200)
      const { links } = await statusAt('n2')
      expect(links.map((link) => link.relay !== null && link.relay !== relay)).toEqual([true, true])
    }),
  )

  it('comes back after all nodes have restarted', () =>
    withCluster({}, async ({ cluster, cut, call, time }) => {
      await cut()
      for (const machine of cluster.machines) machine.cutPower()
      await cluster.start()
      await time.sleep(5000)
      expect(await call()).toBe(200)
    }))

  it('lets a node join and leave that cannot reach the leader', () =>
    withCluster({ leader: 'n3' }, async ({ cluster, network, time, linksAt }) => {
      network.cut(['n4'], ['n3'])
      const joiner = await cluster.join()
      await cluster.waitFor('n4 to be ready', () => cluster.isReady(joiner), 20_000)
      await time.sleep(5000)
      expect(await linksAt('n1')).toHaveLength(2)
      await cluster.admin('POST /nodes/n4/leave', {})
      expect(await cluster.waitFor('n4 to end', () => joiner.ending)).toBe('left')
      expect(await linksAt('n1')).toEqual([])
    }))

  it('keeps its relay from leaving, until a learner could take over', () =>
    withCluster({}, async ({ cluster, cut, send, time, statusAt }) => {
      await cut()
      expect((await send('n2', 'POST /nodes/n1/leave', {})).body.error.message).toContain('repair that link first')
      await cluster.join()
      await time.sleep(10_000)
      expect((await statusAt('n1')).autopilot.failureTolerance).toBe(1)
      await cluster.admin('POST /nodes/n1/leave', {})
      await cluster.waitFor('n1 to end', () => cluster.machine('n1').ending)
      await time.sleep(15_000)
      expect((await send('n2', 'PUT /kv/a', { value: 1 })).status).toBe(200)
    }))
})

describe('no tunnel is opened', () => {
  it.each(['n1', 'n2', 'n3'])('if %s has cluster.relay off, and every node names the missing link', (id) =>
    withCluster({ withoutRelay: [id] }, async ({ cut, call, network, time, linksAt, statusAt }) => {
      await cut()
      await time.sleep(35_000)
      expect(await call()).toBe(502)
      expect(network.tunnelsOpened).toBe(0)
      for (const each of ['n1', 'n2', 'n3']) expect(await linksAt(each)).toEqual(lines('no member'))
      const alert = { rule: 'link_down' }
      expect(await statusAt('n1')).toMatchObject({ alerts: [alert, alert], autopilot: { failureTolerance: 0 } })
    }),
  )

  const outages = {
    killed: (machine) => (machine.kill(), () => machine.start()),
    'without power': (machine) => (machine.cutPower(), () => machine.start()),
    frozen: (machine) => machine.freeze(),
    isolated: (machine, cluster) => isolate(cluster, machine.id),
  }
  it.each(Object.keys(outages))('to a node that is %s, and no link is blamed', (outage) =>
    withCluster({}, async ({ cluster, network, time, linksAt }) => {
      time.after(45_000, outages[outage](cluster.machine('n3'), cluster))
      for (const end = time.elapsed + 55_000; time.elapsed < end; await time.sleep(200))
        expect(await linksAt('n1')).toEqual([])
      expect(network.tunnelsOpened).toBe(0)
      expect(firedRules(cluster)).not.toContain('link_down')
    }),
  )
})
