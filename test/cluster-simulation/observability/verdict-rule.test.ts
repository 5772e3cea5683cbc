/** One rule decides between Unavailable, Degraded and a warning, for every kind of problem. */
import { expect, it } from 'vitest'
import { withApi } from '../apis/with-api.ts'
import { verdictAgainstClient } from '../checks/health.ts'
import { adminKey, clusterSecret, restoreBackup, simulate, type Cluster } from '../world/cluster.ts'

const scripts = {
  notes: ({ files }) => ({
    tools: { read: () => 'notes', save: ({ bytes }) => (files.write('notes', 'x'.repeat(bytes)), 'saved') },
  }),
  slow: async (process) => (await process.sleep(20_000), { tools: { read: () => 'slow' } }),
}

const verdictOn = async (cluster: Cluster, id: string) =>
  (await cluster.admin('GET /status', undefined, { machine: cluster.machine(id) })).verdict
const verdicts = (cluster: Cluster) => Promise.all(cluster.machines.map(({ id }) => verdictOn(cluster, id)))

async function expectEverywhere(cluster: Cluster, expected: object): Promise<void> {
  expect(await verdicts(cluster)).toMatchObject(cluster.machines.map(() => expected))
}

const warning = (message: RegExp) => ({
  state: 'healthy',
  problems: [{ severity: 'warning', message: expect.stringMatching(message) }],
})
const noProblem = { state: 'healthy', problems: [] }

it.each([true, false])('is degraded while a shared volume refuses writes, with alerts enabled: %s', (enabled) =>
  simulate({ scripts, config: { alerts: { enabled } } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 's', command: 'notes', volume: { bytesMax: 100_000 } })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    const save = async (bytes: number) => {
      const { status } = await cluster.send(adminKey, 'POST /tools/s__save/call', { arguments: { bytes } })
      await cluster.time.sleep(90_000)
      return status === 200
    }
    expect(await save(110_000)).toBe(false)
    const problems = [{ message: expect.stringMatching(/^Server s cannot store writes/) }]
    await expectEverywhere(cluster, { state: 'degraded', problems })
    expect(await save(95_000)).toBe(true)
    await expectEverywhere(cluster, enabled ? warning(/^Server s uses/) : noProblem)
    await save(110_000)
    await cluster.admin('PATCH /servers/s', { disabled: true })
    await cluster.time.sleep(1000)
    await expectEverywhere(cluster, { state: 'healthy' })
  }),
)

it('is healthy again once the limit of a full volume is raised, also if its server sleeps', () =>
  simulate({ scripts, nodes: 1 }, async (cluster) => {
    const entry = { command: 'notes', volume: { bytesMax: 100_000 }, placement: { idleMs: 10_000 } }
    await cluster.admin('POST /servers', { name: 's', ...entry })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    await cluster.send(adminKey, 'POST /tools/s__save/call', { arguments: { bytes: 110_000 } })
    await cluster.time.sleep(60_000)
    for (const [bytesMax, state] of [
      [105_000, 'degraded'],
      [1_000_000, 'healthy'],
    ]) {
      await cluster.admin('PATCH /servers/s', { volume: { bytesMax } })
      await cluster.time.sleep(60_000)
      await expectEverywhere(cluster, { state })
    }
  }))

it('only warns of an API that has not been called for a minute since it failed, and keeps the alert', () =>
  withApi({ nodes: 3 }, async ({ cluster, api, call }) => {
    api.serve = () => ({ status: 503 })
    for (let count = 0; count < 20; count += 1) await call('get').then(() => cluster.time.sleep(4000))
    await expectEverywhere(cluster, { state: 'degraded' })
    api.serve = () => ({})
    await cluster.time.sleep(200_000)
    await expectEverywhere(cluster, warning(/^The API of server s last failed 3 minutes ago \(HTTP status 503\)/))
    expect((await cluster.admin('GET /status')).alerts).toMatchObject([{ rule: 'server_down' }])
    await call('get').then(() => cluster.time.sleep(5000))
    await expectEverywhere(cluster, noProblem)
  }))

it.each([
  ['a restore', restoreBackup],
  ['a power cut', (cluster: Cluster) => (cluster.machines.forEach((machine) => machine.cutPower()), cluster.start())],
])('says after %s that servers are still starting', (_, interrupt) =>
  simulate({ scripts }, async (cluster) => {
    const entries = { everywhere: {}, once: { placement: { replicas: 1 } }, kept: { volume: {} } }
    for (const [name, entry] of Object.entries(entries))
      await cluster.admin('POST /servers', { name, command: 'slow', ...entry })
    const areServing = async () => (await cluster.admin('GET /servers')).servers.every(({ isServing }) => isServing)
    await cluster.waitFor('the servers', areServing)
    await interrupt(cluster)
    const endings = new Set<string>()
    for (let polls = 0; polls < 50; polls += 1, await cluster.time.sleep(200))
      for (const { state, summary } of await verdicts(cluster))
        if (state === 'healthy') endings.add(summary.split('. ').at(-1))
    expect([...endings]).toEqual(['3 servers are still starting.'])
    await cluster.waitFor('the servers', areServing)
    await cluster.time.sleep(10_000)
    await expectEverywhere(cluster, { summary: 'Healthy: all 3 nodes are up. The cluster survives 1 failure.' })
  }),
)

it('is unavailable on a drained node only', () =>
  simulate({}, async (cluster) => {
    await cluster.admin('POST /nodes/n3/drain', {})
    await cluster.time.sleep(30_000)
    for (const machine of cluster.machines) expect(await verdictAgainstClient(cluster, machine)).toEqual([])
    expect(await verdictOn(cluster, 'n3')).toMatchObject({
      summary: 'Unavailable: n3 is drained, so it refuses calls and writes.',
      problems: [{ advice: 'Use another node, or run "quorate node drain n3 --cancel".' }],
    })
  }))

it.each(['block', 'continue'])('agrees with the clients while an audit log fails, with onFailure: %s', (onFailure) =>
  simulate({ config: { audit: { onFailure } } }, async (cluster) => {
    const machine = cluster.machine('n2')
    machine.disk.system.isFull = true
    await cluster.send(adminKey, 'PUT /kv/a', 1, { machine })
    await cluster.time.sleep(10_000)
    const options = { hasFault: onFailure === 'block' }
    for (const each of cluster.machines) expect(await verdictAgainstClient(cluster, each, options)).toEqual([])
    machine.disk.system.isFull = false
    await cluster.time.sleep(10_000)
    await expectEverywhere(cluster, noProblem)
  }),
)

it('is degraded while the nodes cannot open the stored secrets', () =>
  simulate({ scripts }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 's', command: 'notes', env: { TOKEN: 'a value to be sealed' } })
    await cluster.admin('DELETE /servers/s')
    const restartWith = async (secret: string) => {
      for (const machine of cluster.machines) {
        machine.kill()
        machine.config.cluster.secret = secret
      }
      await cluster.start()
      await cluster.time.sleep(10_000)
    }
    await restartWith(`not ${clusterSecret}`)
    const problems = ['n1', 'n2', 'n3'].map((id) => ({
      message: expect.stringContaining(`${id} cannot open the stored`),
    }))
    await expectEverywhere(cluster, { state: 'degraded', problems })
    await restartWith(clusterSecret)
    await expectEverywhere(cluster, noProblem)
  }))

it.each([
  [true, warning(/^No voter can connect to the peer and Raft ports of n4\./)],
  [false, noProblem],
])('warns of closed ports while they last, if the node may vote: %s', (voter, expected) =>
  simulate({}, async (cluster) => {
    const machine = cluster.addMachine({})
    machine.config.node.voter = voter
    cluster.network.dialsOnly.add('n4')
    await cluster.join(machine)
    await cluster.time.sleep(60_000)
    await expectEverywhere(cluster, expected)
    cluster.network.dialsOnly.delete('n4')
    await cluster.time.sleep(15_000)
    await expectEverywhere(cluster, noProblem)
  }),
)

it.each(['kill', 'terminate'] as const)('is healthy as soon as the links are open after a restart by %s', (end) =>
  simulate({}, async (cluster) => {
    for (const machine of [...cluster.machines, ...cluster.machines]) {
      await machine[end]()
      await cluster.time.sleep(cluster.random.pick([500, 20_000]))
      await machine.start()
      const others = cluster.machines.filter((each) => each !== machine)
      const isLinked = () => others.every(({ parts }) => parts.peers.reachable(machine.id))
      await cluster.time.until(isLinked, 60_000, 1)
      for (const { id } of others) {
        const { problems } = await verdictOn(cluster, id)
        expect(problems.filter(({ subject }) => subject === machine.id)).toEqual([])
      }
      await cluster.time.sleep(25_000)
    }
  }),
)

/** The different summaries that n1 gives during `work`, and for five seconds after it. */
async function summariesDuring(cluster: Cluster, work: () => Promise<unknown>): Promise<string[]> {
  const seen = new Set<string>()
  const state = { isOver: false }
  const ended = work()
    .then(() => cluster.time.sleep(5000))
    .finally(() => (state.isOver = true))
  while (!state.isOver) {
    seen.add((await verdictOn(cluster, 'n1')).summary)
    await cluster.time.sleep(10)
  }
  await ended
  return [...seen]
}

it('names a node that is stopping, and no node whose drain begins or ends', () =>
  simulate({ scripts }, async (cluster) => {
    const drainAndCancel = async () => {
      await cluster.admin('POST /nodes/n3/drain', {})
      await cluster.time.sleep(2000)
      await cluster.admin('DELETE /nodes/n3/drain')
    }
    expect((await summariesDuring(cluster, drainAndCancel)).join()).not.toContain('stopping')

    // n3 waits until its replica has started on another node.
    for (const id of ['n1', 'n2']) await cluster.admin(`POST /nodes/${id}/drain`, {})
    await cluster.admin('POST /servers', { name: 's', command: 'slow', placement: { replicas: 1 } })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    for (const id of ['n1', 'n2']) await cluster.admin(`DELETE /nodes/${id}/drain`)
    await cluster.time.sleep(10_000)
    const summaries = await summariesDuring(cluster, () => cluster.machine('n3').terminate())
    expect(summaries).toContain('Healthy: all 3 nodes are up. n3 is stopping. One failure can stop writes.')
  }))
