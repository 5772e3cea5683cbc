import { readFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { Links } from '../../../scripts/partition/links.ts'
import { recordDuration } from '../../durations.ts'
import { waitFor } from '../../wait.ts'
import { api, call, fixture, hostsOf, pidOf, serverWhen } from '../server-api.ts'

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 })

let cluster: LocalCluster
let n1: LocalNode
const links = new Links(1)
const echo = fixture('echo')
const soak = { tags: ['soak'] }
const otherThan = (id: string) => cluster.nodes.find((node) => node.id !== id)
const add = async (name: string, entry: object) =>
  expect((await api(n1, 'POST /servers', { name, ...entry })).status).toBe(201)

async function addExclusive(name: string, where = {}) {
  const file = path.join(cluster.dir, name)
  await add(name, {
    ...fixture('heartbeat'),
    env: { HEARTBEAT_FILE: file },
    placement: { exclusive: true, leaseMs: 2000, where },
  })
  return function expectNoOverlap() {
    const epochs = readFileSync(file, 'utf8').trim().split('\n').map(Number)
    const turns = epochs.filter((epoch, at) => epoch !== epochs[at - 1])
    expect(turns.length).toBeGreaterThan(1)
    expect(turns).toEqual([...new Set(turns)].sort((a, b) => a - b))
  }
}

beforeAll(async () => {
  cluster = await startLocalCluster({
    nodes: 3,
    joiners: 1,
    config: { registry: { allowCommands: true } },
    servers: { single: { ...echo, placement: { replicas: 1 } } },
    fronted: async (plans) => void (await Promise.all(plans.map(({ id, fronts }) => links.add(id, fronts)))),
  })
  n1 = cluster.node('n1')
  // Until the first plan, any node may run an unassigned copy.
  const unassigned = ['runs on every eligible node', 'no longer assigned to this node']
  for (const node of cluster.nodes)
    await serverWhen(
      node,
      'single',
      ({ replicas }) => replicas.length === 1 && !unassigned.includes(replicas[0].placement),
    )
})
afterAll(async () => {
  await cluster?.stop()
  await links.close()
})

it('starts the replacement before a drained replica stops, and no call fails', async () => {
  const [host] = await hostsOf(n1, 'single')
  const other = otherThan(host)
  await hostsOf(other, 'single')
  const pid = await pidOf(other, 'single')
  expect((await api(other, `POST /nodes/${host}/drain`, {})).status).toBeLessThan(300)
  await waitFor('another process to answer', async () => (await pidOf(other, 'single')) !== pid, 45_000)
  await hostsOf(other, 'single', 1, host)
  expect((await api(other, 'GET /servers/single')).body.replicas[0].placement).toContain(`replaces ${host} (draining)`)
  expect((await api(other, `DELETE /nodes/${host}/drain`)).status).toBeLessThan(300)
})

it('keeps a cut-off replica serving, and stops an exclusive one before its replacement starts', async () => {
  const host = await cluster.leader()
  const [cutOff, other] = [cluster.node(host), otherThan(host)]
  const expectNoOverlap = await addExclusive('lock', { node: host })
  await add('three', { ...echo, placement: { replicas: 3 } })
  await hostsOf(cutOff, 'lock')
  await hostsOf(cutOff, 'three', 3)
  await api(cutOff, 'PATCH /servers/lock', { placement: { where: null } })
  const { nodes } = (await api(cutOff, 'GET /placement/headroom')).body
  expect(nodes[0]).toMatchObject({ fits: false, unplaced: [{ server: 'three', remaining: 2 }] })

  for (const { id } of cluster.nodes) {
    links.change(host, id, { isCut: true })
    links.change(id, host, { isCut: true })
  }
  await hostsOf(other, 'lock', 1, host)
  await serverWhen(other, 'three', ({ pending }) => pending?.reason.includes(`${host}: down`))
  await serverWhen(cutOff, 'three', ({ replicas }) => replicas.filter(({ status }) => status === 'ready').length === 1)
  expect((await call(cutOff, 'three__pid')).status).toBe(200)

  links.heal()
  await hostsOf(cutOff, 'lock', 1, host)
  await hostsOf(other, 'three', 3)
  expectNoOverlap()
  for (const name of ['lock', 'three']) await api(other, `DELETE /servers/${name}`)
})

it('stops an exclusive replica first on a drain', soak, async () => {
  const expectNoOverlap = await addExclusive('drained')
  const [host] = await hostsOf(n1, 'drained')
  await api(n1, `POST /nodes/${host}/drain`, {})
  await hostsOf(n1, 'drained', 1, host)
  expectNoOverlap()
  await api(n1, `DELETE /nodes/${host}/drain`)
  await api(n1, 'DELETE /servers/drained')
})

it('moves a replica that repeatedly fails to start', soak, async () => {
  const script = `if (process.ppid !== ${cluster.node('n2').pid}) process.exit(1); import(${JSON.stringify(echo.args[0])})`
  await add('picky', { command: echo.command, args: ['-e', script], placement: { replicas: 1, where: { node: 'n1' } } })
  await serverWhen(n1, 'picky', ({ replicas }) => replicas[0]?.placement.includes('no other node can take it'))
  await api(n1, 'PATCH /servers/picky', { placement: { where: null } })
  expect(await hostsOf(n1, 'picky')).toEqual(['n2'])
  await api(n1, 'DELETE /servers/picky')
})

it('hands replicas over before SIGTERM ends a node', soak, async () => {
  const [host] = await hostsOf(n1, 'single')
  // The leader is the harder case: the cluster has no leader for a moment during the handover.
  await api(cluster.node(await cluster.leader()), 'POST /raft/transfer', { to: host })
  await waitFor('the host to lead', async () => (await cluster.leader()) === host)
  const stopped = cluster.node(host).kill('SIGTERM')
  while (cluster.node(host).isRunning) await pidOf(otherThan(host), 'single')
  await stopped
  expect((await api(otherThan(host), 'GET /servers/single')).body.status).toBe('ready')
  await cluster.node(host).restart()
})

it("starts a killed node's only replica elsewhere, and removes servers that it cannot withdraw", async () => {
  const [host] = await hostsOf(n1, 'single')
  const other = otherThan(host)
  await add('everywhere', echo)
  await hostsOf(other, 'everywhere', 3)
  expect(await hostsOf(other, 'single')).toEqual([host])
  await cluster.node(host).kill('SIGKILL')
  const killedAt = performance.now()
  await waitFor('the same call to succeed', async () => (await call(other, 'single__pid')).status === 200, 45_000)
  recordDuration(performance.now() - killedAt, 5500)
  await hostsOf(other, 'single', 1, host)
  await api(other, 'DELETE /servers/everywhere')
  await waitFor('its tools to go', async () => !JSON.stringify(await api(other, 'GET /tools')).includes('everywhere__'))
})

it('gives a share to a node that joins', soak, async () => {
  for (const node of cluster.nodes) if (!node.isRunning) await node.restart()
  for (const name of ['a', 'b']) await add(name, { ...echo, placement: { replicas: 2 } })
  const [joiner] = cluster.joiners
  await joiner.join((await api(n1, 'POST /tokens', {})).body.token)
  const hasShare = async () =>
    (await api(n1, 'GET /servers')).body.servers
      .flatMap(({ replicas }) => replicas)
      .find(({ node, status }) => node === joiner.id && status === 'ready')
  expect((await waitFor('a replica on the new node', hasShare, 45_000)).placement).toContain('for balance')
  expect((await api(joiner, 'POST /config/reload')).body).toMatchObject({ settings: [] })
})

it('runs file servers on every node at feature level 1, and places them after the upgrade', soak, async () => {
  await cluster.stop()
  cluster = await startLocalCluster({
    nodes: 3,
    env: { QUORATE_CLUSTER_FEATURE_LEVEL_MAX: '1' },
    servers: {
      single: { ...echo, placement: { replicas: 1 } },
      lock: { ...echo, placement: { exclusive: true, replicas: 1 } },
    },
  })
  const [node] = cluster.nodes
  await hostsOf(node, 'single', 3)
  expect((await api(node, 'GET /servers/lock')).body.pending.reason).toContain('feature level 2')
  expect((await api(node, 'POST /servers/single/restart')).body.error.code).toBe('upgrade-required')
  expect((await api(node, 'POST /upgrade/finalize', {})).status).toBe(200)
  await hostsOf(node, 'single')
  await hostsOf(node, 'lock')
})
