/** What an operator is told while machines, links and servers fail and recover. */
import { describe, expect, it } from 'vitest'
import { lowestFeatureLevel } from '../../../src/model/cluster/feature-level.ts'
import { falseVerdicts, MachineRecord } from '../checks/health.ts'
import { adminKey, clusterSecret, simulate, type Cluster } from '../world/cluster.ts'

const scripts = { notes: () => ({ tools: { read: () => 'notes' } }) }
const minuteMs = 60_000

const get = (cluster: Cluster, path: string, id = 'n1') =>
  cluster.admin(`GET ${path}`, undefined, { machine: cluster.machine(id) })

async function verdictWhen(cluster: Cluster, summary: RegExp, id = 'n1') {
  let verdict
  await cluster.waitFor(
    () => `${summary}: ${JSON.stringify(verdict)}`,
    async () => summary.test((verdict = (await get(cluster, '/status', id)).verdict).summary),
    120_000,
  )
  return verdict
}

const subjectsOf = ({ problems }) => problems.map(({ kind, subject }) => `${kind} ${subject}`)

async function addServer(cluster: Cluster, name: string, entry: object = {}) {
  await cluster.admin('POST /servers', { name, command: 'notes', ...entry })
  return cluster.serverWhen(name, ({ isServing }) => isServing)
}

describe('the verdict', () => {
  it.each([
    [1, 'Healthy: n1 is up, and is the only node.'],
    [3, 'Healthy: all 3 nodes are up. The cluster survives 1 failure.'],
    [5, 'Healthy: all 5 nodes are up. The cluster survives 2 failures.'],
  ])('calls a cluster of %i healthy', (nodes, summary) =>
    simulate({ nodes }, async (cluster) => {
      await cluster.time.sleep(5000)
      expect((await get(cluster, '/status')).verdict).toMatchObject({ state: 'healthy', summary, problems: [] })
    }),
  )

  it('names a dead node at once, then its outage and its consequences, and nothing after its return', () =>
    simulate({ scripts, config: { alerts: { enabled: false } } }, async (cluster) => {
      await addServer(cluster, 'everywhere')
      await addServer(cluster, 'pinned', { placement: { where: { node: 'n3' } } })
      if (cluster.machine('n3').parts.isLeader())
        await cluster.admin('POST /raft/transfer', { to: 'n1', forward: true })
      cluster.machine('n3').kill()
      await cluster.time.sleep(50)
      expect((await get(cluster, '/status')).verdict.summary).toMatch(/^Degraded: n3 is not responding to n1/)

      await cluster.time.sleep(4.5 * minuteMs)
      const { verdict } = await get(cluster, '/status')
      expect(verdict.summary).toBe(
        'Degraded: n3 has been down for 4 minutes. Server pinned is down. One more failure stops writes.',
      )
      expect(subjectsOf(verdict)).toEqual(['node n3', 'server pinned'])
      expect(verdict.problems[0].advice).toMatch(/^Start Quorate on n3.*node replace n3.*node remove n3/)
      expect((await get(cluster, '/members')).members[2].lastServers).toEqual(['everywhere', 'pinned'])
      const { fits, nodes } = await get(cluster, '/placement/headroom')
      expect([fits, nodes.map(({ keepsMajority, isDown }) => [keepsMajority, isDown])]).toEqual([
        false,
        [
          [false, false],
          [false, false],
          [true, true],
        ],
      ])

      await cluster.machine('n3').start()
      await cluster.serverWhen('pinned', ({ isServing }) => isServing)
      await cluster.time.sleep(1000)
      expect((await get(cluster, '/status')).verdict).toMatchObject({ state: 'healthy', problems: [] })
    }))

  it('keeps the start of an outage after the other nodes have restarted', () =>
    simulate({}, async (cluster) => {
      await cluster.join()
      await verdictWhen(cluster, /^Healthy: all 4/)
      const downAt = cluster.time.wall
      cluster.machine('n4').cutPower()
      await cluster.time.sleep(3 * minuteMs)
      const others = cluster.machines.slice(0, 3)
      for (const machine of others) machine.kill()
      await Promise.all(others.map((machine) => machine.start()))
      await cluster.time.sleep(30_000)

      const { verdict, members, alerts } = await get(cluster, '/status')
      const { since } = verdict.problems[0]
      expect(verdict.summary).toBe('Degraded: n4 has been down for 3 minutes. The cluster survives 1 more failure.')
      expect(Math.abs(since - downAt)).toBeLessThan(20_000)
      expect(members[3]).toMatchObject({ raft: 'learner', status: 'dead', downSince: since })
      expect(alerts).toMatchObject([{ rule: 'node_down', subject: 'n4', since }])
    }))

  it('is not healthy while a drained node is stopped, and says how it returns', () =>
    simulate({}, async (cluster) => {
      await cluster.admin('POST /nodes/n3/drain', {})
      await cluster.time.sleep(10_000)
      expect((await get(cluster, '/status')).verdict).toMatchObject({ state: 'healthy', failureTolerance: 1 })
      await cluster.machine('n3').terminate()
      const { problems } = await verdictWhen(cluster, /^Degraded: n3 has been down/)
      expect(problems[0].advice).toContain('quorate node drain n3 --cancel')
    }))

  it('says on a node that is cut off that it cannot know', () =>
    simulate({}, async (cluster) => {
      const heal = cluster.network.cut(['n1'], ['n2', 'n3'])
      await cluster.time.sleep(minuteMs)
      const { verdict } = await get(cluster, '/status')
      expect(verdict.summary).toBe(
        'Unavailable: n1 reaches 1 of 3 voters, and writes need 2. It cannot tell whether n2 and n3 are down or only cut off from it.',
      )
      expect(subjectsOf(verdict).toSorted()).toEqual(['cluster cluster', 'node n2', 'node n3'])
      expect(JSON.stringify(verdict)).not.toMatch(/has been down|node remove/)
      await verdictWhen(cluster, /^Degraded: n1 has been down/, 'n2')
      heal()
      for (const { id } of cluster.machines) await verdictWhen(cluster, /^Healthy/, id)
    }))

  it('names a relayed link, and counts the relay as needed', () =>
    simulate({}, async (cluster) => {
      const heal = cluster.network.cut(['n2'], ['n3'])
      await cluster.time.sleep(30_000)
      const { verdict } = await get(cluster, '/status')
      expect(verdict.summary).toBe(
        'Degraded: n2 cannot reach n3 on its peer port; n1 relays. One more failure stops writes.',
      )
      const { nodes } = await get(cluster, '/placement/headroom')
      expect(nodes.map(({ keepsMajority }) => keepsMajority)).toEqual([false, true, true])
      heal()
      await verdictWhen(cluster, /^Healthy/)
    }))

  it('names the feature level and the API keys that depend on a member that is down', () =>
    simulate(
      {
        configure: ({ id, config }) => {
          if (id === 'n3') config.cluster.featureLevelMax = lowestFeatureLevel
          const key = (name) => ({ name, key: `the-key-of-${name}-0123456789`, roles: ['viewer'] })
          if (id === 'n3') config.auth.apiKeys.push(key('only-here'), key('revoked'))
        },
      },
      async (cluster) => {
        await cluster.admin('DELETE /keys/revoked')
        await cluster.time.sleep(5000)
        expect((await get(cluster, '/status')).verdict.problems).toEqual([])
        cluster.machine('n3').kill()
        await cluster.time.sleep(2.5 * minuteMs)
        const { problems } = (await get(cluster, '/status')).verdict
        expect(problems.map(({ message }) => message)).toEqual([
          'n3 has been down for 2 minutes.',
          expect.stringMatching(/^The cluster stays at feature level \d+ of \d+ while n3 is down/),
          "The configuration file of n3 defines API keys that no running node's file has: only-here.",
        ])
        expect(problems[1].advice).toContain('quorate node remove n3')
      },
    ))

  it('does not blame a dead member for a level that the others hold, and gives a removal that works', () =>
    simulate({ config: { cluster: { featureLevelMax: lowestFeatureLevel } } }, async (cluster) => {
      for (const machine of cluster.machines) machine.kill()
      await Promise.all(cluster.machines.slice(0, 2).map((machine) => machine.start()))
      await cluster.time.sleep(minuteMs)
      const { problems } = (await get(cluster, '/status')).verdict
      expect(problems).toMatchObject([{ advice: expect.stringContaining('"quorate node remove n3"') }])
      await cluster.admin('DELETE /nodes/n3', undefined, { machine: cluster.machine('n1') })
      await verdictWhen(cluster, /^Healthy: both/)
    }))

  it('says that a member has missed a rotation of the secret', () =>
    simulate({ nodes: 5 }, async (cluster) => {
      cluster.machine('n5').kill()
      await cluster.time.sleep(2 * minuteMs)
      await cluster.admin('POST /secret/rotate', { secret: `${clusterSecret}, but newer` })
      await cluster.time.sleep(10_000)
      cluster.machine('n4').kill()
      const { problems } = await verdictWhen(cluster, /^Degraded: n4 and n5 are down/)
      expect(problems).toMatchObject([
        { subject: 'n5', advice: expect.stringMatching(/^It has missed a rotation.*cluster.secretFile/) },
        { subject: 'n4', advice: expect.stringMatching(/^Start Quorate on n4, and it rejoins by itself/) },
      ])
    }))

  it('warns of a server that lacks a replica, and is degraded only by one that is down', () =>
    simulate({ scripts }, async (cluster) => {
      await addServer(cluster, 'wide', { placement: { replicas: 4 } })
      const { problems } = await verdictWhen(cluster, /^Healthy.*1 warning needs attention/)
      expect(problems).toMatchObject([{ subject: 'wide', message: expect.stringContaining('1 replica cannot start') }])
      await cluster.admin('POST /servers', { name: 'broken', command: 'missing' })
      expect(subjectsOf(await verdictWhen(cluster, /^Degraded: Server broken is down\.$/))).toEqual([
        'server broken',
        'server wide',
      ])
    }))

  it('stays degraded while a server that has never started moves from node to node', () =>
    simulate({ nodes: 5, scripts }, async (cluster) => {
      await cluster.admin('POST /servers', { name: 'broken', command: 'missing', placement: { replicas: 1 } })
      await verdictWhen(cluster, /^Degraded: Server broken is down/)
      const [states, nodes] = [new Set(), new Set()]
      for (let polls = 0; polls < 600; polls += 1, await cluster.time.sleep(20)) {
        states.add((await get(cluster, '/status')).verdict.state)
        for (const { node } of (await get(cluster, '/servers/broken')).replicas) nodes.add(node)
      }
      expect(nodes.size).toBeGreaterThan(1)
      expect([...states]).toEqual(['degraded'])
    }))

  it.each([1, 2, 3, 4, 5, 7])('agrees with the truth while machines fail in a cluster of %i', (nodes) =>
    simulate({ nodes: nodes < 3 ? 1 : 3, seed: nodes }, async (cluster) => {
      const { random, time } = cluster
      while (cluster.machines.length < nodes) await cluster.join()
      for (const { id } of cluster.machines) await verdictWhen(cluster, /^Healthy/, id)
      const truth = { cluster, machines: new MachineRecord(cluster) }
      const watchFor = async (ms: number) => {
        for (const end = time.elapsed + ms; time.elapsed < end; await time.sleep(2000))
          for (const machine of cluster.machines.filter(({ process }) => process.state === 'running')) {
            const { body } = await cluster.send(adminKey, 'GET /status', undefined, { machine })
            expect(falseVerdicts(truth, body)).toEqual([])
          }
      }
      await watchFor(2000)
      for (const fault of ['kill', 'cutPower', 'terminate', 'freeze'] as const) {
        const machine = random.pick(cluster.machines)
        const thaw = await machine[fault]()
        await watchFor(random.pick([15_000, 90_000]))
        await (typeof thaw === 'function' ? thaw() : machine.start())
        cluster.network.changed()
        await watchFor(30_000)
        await verdictWhen(cluster, /^Healthy/, machine.id)
      }
      truth.machines.stop()
    }),
  )
})

it('raises no alert from the outdated state of a node that has not caught up since its start', () =>
  simulate({}, async (cluster) => {
    const rulesAt = async (id) => (await get(cluster, '/alerts?state=firing', id)).alerts.map(({ rule }) => rule)
    await cluster.admin('PUT /workflows/ask', { name: 'ask', steps: { sure: { approval: { message: 'Sure?' } } } })
    await cluster.admin('POST /workflows/ask/runs', {})
    await cluster.waitFor('the alert', async () => (await rulesAt('n3')).includes('approval_pending'))
    await cluster.machine('n3').terminate()
    const [{ id }] = (await get(cluster, '/runs')).runs
    await cluster.admin(`POST /runs/${id}/approve`, { step: 'sure' })
    const before = cluster.lines.length
    const heal = cluster.network.cut(['n3'], ['n1', 'n2'])
    void cluster.machine('n3').start()
    await cluster.time.sleep(minuteMs)
    heal()
    await verdictWhen(cluster, /^Healthy/, 'n3')
    const fired = cluster.lines
      .slice(before)
      .flatMap(({ event, fields }) => (event === 'alert-firing' ? fields.rule : []))
    expect(fired).toContain('no_quorum')
    expect(fired).not.toContain('approval_pending')
  }))

it('raises data_at_risk only once a single node has the stored values', () =>
  simulate({ scripts }, async (cluster) => {
    const rules = async () => (await get(cluster, '/status')).alerts.map(({ rule }) => rule)
    await addServer(cluster, 'notes')
    await cluster.admin('PUT /workflows/large', { steps: { read: { tool: 'notes__read' } } })
    await cluster.admin('POST /workflows/large/runs?wait=true', { inputs: { text: 'x'.repeat(500_000) } })
    await cluster.time.sleep(5000)
    cluster.machine('n3').kill()
    await cluster.time.sleep(minuteMs)
    expect((await get(cluster, '/status')).blobs.missingCopies).toBeGreaterThan(0)
    expect(await rules()).toEqual(['node_down'])
    cluster.machine('n2').kill()
    await cluster.time.sleep(minuteMs)
    expect(await rules()).toContain('data_at_risk')
  }))

it('lists the time of the last request of a session, whichever node has handled it', () =>
  simulate({}, async (cluster) => {
    function post(method: string, params: object, extra = {}) {
      const accept = 'application/json, text/event-stream'
      const headers = { authorization: `Bearer ${adminKey}`, 'content-type': 'application/json', accept, ...extra }
      const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params })
      return cluster.fetch('/mcp', { method: 'POST', headers, body }, cluster.machine('n2'))
    }
    const hello = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
    const session = { 'mcp-session-id': (await post('initialize', hello)).headers['mcp-session-id'] }
    await cluster.time.sleep(20_000)
    await post('tools/list', {}, session)
    const calledAt = cluster.time.wall
    // The second wait outlasts the moment at which the use is written to the log.
    for (const waitMs of [1000, 16 * minuteMs]) {
      await cluster.time.sleep(waitMs)
      const [{ lastUsedAt }] = (await get(cluster, '/sessions')).sessions
      expect(Math.abs(lastUsedAt - calledAt)).toBeLessThan(1000)
    }
    expect((await get(cluster, '/sessions')).unreachable).toBeUndefined()
    cluster.machine('n2').kill()
    await cluster.time.sleep(10_000)
    expect((await get(cluster, '/sessions')).unreachable).toEqual(['n2'])
  }))
