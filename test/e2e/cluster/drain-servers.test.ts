import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { api, call, fixture, hostsOf, serverWhen } from '../server-api.ts'
import { tryCli } from '../built-cli.ts'

/** One replacement takes half as long to fail as two. */
const pool = { pool: 'a' }
const drainTimeoutMs = 1000
/** The tests rewrite a file that the entry names. Once a node has seen that, it takes the file for the server's data. */
const consent = '--yes'
let cluster: LocalCluster
beforeAll(async () => {
  cluster = await startLocalCluster({
    nodes: 3,
    labels: { n1: pool, n2: pool },
    config: {
      registry: { allowCommands: true },
      node: { drainTimeoutMs },
      alerts: { rules: { server_down: { forMs: 0 } } },
    },
  })
})
afterAll(() => cluster?.stop())

const quorate = (node: LocalNode, ...args: string[]) => tryCli(['--url', node.url, ...args])

/**
 * Adds a server with one replica. Returns its node, another node, and a function that changes how it starts from now
 * on.
 */
async function add(name: string, entry = {}) {
  const file = path.join(cluster.dir, `${name}.json`)
  const starts = (rules: object) => writeFileSync(file, JSON.stringify(rules))
  starts({})
  const body = {
    name,
    ...fixture('picky'),
    env: { RULES_FILE: file },
    placement: { replicas: 1, where: pool },
    ...entry,
  }
  expect((await api(cluster.nodes[0], 'POST /servers', body)).status).toBe(201)
  const [id] = await hostsOf(cluster.nodes[0], name)
  const other = cluster.nodes.find((node) => node.id !== id)
  await hostsOf(other, name)
  return { host: cluster.node(id), other, starts }
}

async function whileCalling<Result>(node: LocalNode, tool: string, work: Promise<Result>): Promise<Result> {
  const state = { isDone: false }
  void work.finally(() => (state.isDone = true))
  while (!state.isDone) {
    expect((await call(node, tool)).body.error).toBeUndefined()
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
  return work
}

async function restore(name: string, host: LocalNode, other: LocalNode) {
  await api(other, `DELETE /servers/${name}`)
  expect((await quorate(other, 'node', 'drain', host.id, '--cancel')).code).toBe(0)
}

it('fails without a failed call while the replacement does not start, and outlasts its timeout for a slow one', async () => {
  const { host, other, starts } = await add('once')
  const plan = await quorate(other, 'node', 'drain', host.id, '--dry-run')
  expect(plan.stdout).toMatch(/^once\tmoves\tto n\d.*keeps only in memory is lost/)
  expect(plan.stdout).not.toContain('loses data')

  starts({ only: host.pid })
  const failed = await whileCalling(other, 'once__pid', quorate(other, 'node', 'drain', host.id, consent))
  expect(failed.code).toBe(1)
  expect(failed.stderr).toMatch(/keeps serving: server once: its replacement did not start on n\d: .*code 1/)
  expect((await api(other, 'GET /status')).body.warnings).toContainEqual(expect.stringContaining('without server once'))

  starts({ delayMs: 4 * drainTimeoutMs })
  const slow = await whileCalling(other, 'once__pid', quorate(other, 'node', 'drain', host.id, consent))
  expect([slow.code, slow.stderr]).toEqual([0, expect.stringContaining('server once: waiting for it to start on')])
  await restore('once', host, other)
})

it('brings back a server with a volume whose successors fail, and tells the truth after --force', async () => {
  const { host, other, starts } = await add('stored', { volume: true })
  starts({ only: host.pid })
  const failed = await quorate(other, 'node', 'leave', host.id, consent)
  expect([failed.code, failed.stderr]).toEqual([
    1,
    expect.stringMatching(/server stored: its replacement did not start/),
  ])
  expect((await call(other, 'stored__pid')).status).toBe(200)

  expect((await quorate(other, 'node', 'drain', host.id, '--force', consent)).code).toBe(0)
  await serverWhen(other, 'stored', ({ isServing, problem }) => !isServing && /^on n\d/.test(problem))
  expect((await quorate(other, 'server', 'show', 'stored')).stdout).toMatch(/^problem\t/)
  expect(await (await fetch(`${other.url}/metrics`)).text()).toContain('quorate_server_serving{server="stored"} 0')
  await restore('stored', host, other)
})

it('warns of a server with a volume that the drain has stopped and that starts nowhere', async () => {
  const { host, other, starts } = await add('broken', { volume: true })
  starts({ only: 1 })
  const drained = await quorate(other, 'node', 'drain', host.id, consent)
  expect([drained.code, drained.stderr]).toEqual([
    0,
    expect.stringMatching(/warning: server broken does not serve: on n/),
  ])
  await restore('broken', host, other)
})

it('lists a server that can run nowhere else as unavailable, and alerts once it is', async () => {
  const { host, other } = await add('pinned', { placement: { where: { node: 'n3' } } })
  const drained = await quorate(other, 'node', 'drain', host.id)
  expect([drained.code, drained.stderr]).toEqual([
    0,
    expect.stringMatching(/^warning: server pinned becomes unavailable/),
  ])
  expect((await api(other, 'GET /servers/pinned')).body).toMatchObject({
    status: 'failed',
    isServing: false,
    problem: 'on n3: its node is drained',
  })
  expect((await call(other, 'pinned__pid')).body.error.code).toBe('draining')
  const alerts = async () => (await api(other, 'GET /alerts')).body.alerts
  await waitFor('the alert', async () => (await alerts()).some(({ subject }) => subject === 'pinned'), 90_000)
  await restore('pinned', host, other)
})
