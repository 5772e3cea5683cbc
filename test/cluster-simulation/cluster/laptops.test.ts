/** Two nodes that can only dial out have joined three that everybody reaches. The server runs only on n5. */
import { expect, it } from 'vitest'
import { workflowState } from '../../../src/features/workflows/state/module.ts'
import { withApi } from '../apis/with-api.ts'
import { adminKey, simulate } from '../world/cluster.ts'

function withLaptops({ voter }, scenario) {
  const scripts = { tool: () => ({ tools: { say: () => 'hello' } }) }
  return simulate(
    { scripts, regions: ['cloud', 'cloud', 'cloud', 'home', 'office'], roundTripMs: 80 },
    async (cluster) => {
      for (const name of ['n4', 'n5']) {
        const machine = cluster.addMachine({})
        Object.assign(machine.config.node, { voter, labels: { name } })
        cluster.network.dialsOnly.add(name)
        await cluster.join(machine)
        await cluster.waitFor(`${name} to be ready`, () => cluster.isReady(machine))
      }
      await cluster.admin('POST /servers', { name: 's', command: 'tool', placement: { where: { name: 'n5' } } })
      await cluster.time.sleep(60_000)
      const send = (id, route, body?) => cluster.send(adminKey, route, body, { machine: cluster.machine(id) })
      await scenario({
        cluster,
        call: () => send('n4', 'POST /tools/s__say/call', {}),
        status: async () => (await send('n1', 'GET /status')).body,
      })
    },
  )
}

const firedRules = (cluster) =>
  cluster.lines.flatMap(({ event, fields }) => (event === 'alert-firing' ? fields.rule : []))

it('relays between them, and reports no problem if neither may vote', () =>
  withLaptops({ voter: false }, async ({ cluster, call, status }) => {
    expect((await call()).status).toBe(200)
    const { links, verdict } = await status()
    expect(links).toMatchObject([{ from: 'n4', to: 'n5', port: 'peer', relay: expect.stringMatching(/^n[123]$/) }])
    expect([verdict.state, firedRules(cluster)]).toEqual(['healthy', []])

    cluster.machine(links[0].relay).kill()
    await cluster.time.sleep(15_000)
    expect((await call()).status).toBe(200)
  }))

it('lists the laptops last for clients, also after a restart while they are off', () =>
  withLaptops({ voter: false }, async ({ cluster }) => {
    async function expectLaptopsLast(id) {
      const { body } = await cluster.send(adminKey, 'GET /client-setup', undefined, { machine: cluster.machine(id) })
      expect([body.urls.length, body.lastResortUrls]).toEqual([5, body.urls.slice(3)])
      return body.urls.slice(0, 3)
    }
    const voters = await expectLaptopsLast('n1')
    expect(await expectLaptopsLast('n4')).toEqual(voters)
    for (const machine of cluster.machines) machine.kill()
    await Promise.all(['n1', 'n2', 'n3'].map((id) => cluster.machine(id).start()))
    await cluster.time.sleep(20_000)
    expect(await expectLaptopsLast('n1')).toEqual(voters)
  }))

it('reports the relayed link if they may vote', () =>
  withLaptops({ voter: true }, async ({ cluster, call, status }) => {
    expect((await call()).status).toBe(200)
    expect((await status()).verdict.state).toBe('degraded')
    expect(firedRules(cluster)).toContain('link_down')
  }))

it('reports the link of two nodes that may not vote if nobody relays it', () =>
  withLaptops({ voter: false }, async ({ cluster, status }) => {
    cluster.network.cut(['n4'], ['n1', 'n2'])
    cluster.network.cut(['n5'], ['n3'])
    await cluster.time.sleep(40_000)
    const messages = (await status()).verdict.problems.map(({ message }) => message)
    expect(messages).toContain('n4 cannot reach n5 on its peer port; no member relays.')
  }))

it.each(['n1', 'n4'])('keeps runs that start on %s, and their calls of an API, away from a laptop', (entrance) =>
  withApi({ nodes: 3 }, async ({ cluster, api, settled }) => {
    const laptop = cluster.addMachine({})
    laptop.config.node.voter = false
    await cluster.join(laptop)
    await cluster.serverWhen('s', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 4)
    const callers = new Set()
    cluster.network.services['api.test'].isDown = ({ id }) => void callers.add(id)
    await cluster.admin('PUT /workflows/w', { steps: { one: { tool: 's__get' }, two: { tool: 's__post' } } })
    const options = { machine: cluster.machine(entrance) }
    const runs = await Promise.all(
      Array.from({ length: 30 }, () => cluster.admin('POST /workflows/w/runs', {}, options)),
    )
    for (const { id } of runs) expect((await settled(id)).status).toBe('succeeded')
    const { runs: stored } = laptop.parts.cluster.module(workflowState).tables
    expect(stored.entries().map(([, { owner }]) => owner?.node)).not.toContain('n4')
    expect([api.requests.length, callers]).toEqual([60, new Set(['n1', 'n2', 'n3'])])
  }),
)
