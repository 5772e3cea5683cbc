/** Three nodes for the test file that imports this one, and the helpers that update their servers. */
import { afterAll, beforeAll, expect, vi } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { api, call, fixture, hostsOf, pidOf, serverWhen } from '../server-api.ts'
import { tryCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 })

export let cluster: LocalCluster
export let n1: LocalNode, n2: LocalNode, n3: LocalNode
export const echo = { ...fixture('echo'), rollout: { healthyMs: 200 } }
export const crashing = ['-e', 'console.error("unknown flag --prot"); process.exit(2)']
/** Runs the echo server after a statement. */
export const after = (statement: string) => ['-e', `${statement}; import(${JSON.stringify(echo.args[0])})`]

export const quorate = (node: LocalNode, ...args: string[]) => tryCli(['--url', node.url, ...args])
export const cli = (...args: string[]) => quorate(n2, 'server', ...args)

export async function add(name: string, entry: object, count = 1) {
  const { status, body } = await api(n1, 'POST /servers', { name, ...echo, ...entry })
  expect([status, body.error]).toEqual([201, undefined])
  await hostsOf(n3, name, count)
  await hostsOf(n2, name, count)
  return hostsOf(n1, name, count)
}

export async function update(name: string, patch: object, through = n1) {
  const { status, body } = await api(through, `PATCH /servers/${name}`, patch)
  expect([status, body.error]).toEqual([200, undefined])
  return serverWhen(through, name, ({ rollout }) => rollout.id === body.rolloutId && rollout.status !== 'running')
}

/** Calls the server through every node while `change` runs. Fails if any call does. */
export async function underLoad<Result>(name: string, change: () => Promise<Result>, nodes = cluster.nodes) {
  const pids = new Set<number>()
  const state = { isOver: false }
  const load = nodes.map(async (node) => {
    while (!state.isOver) {
      pids.add(await pidOf(node, name))
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
  })
  const [result] = await Promise.all([change().finally(() => (state.isOver = true)), ...load])
  return { result, pids }
}

export const variablesOf = async (name: string) => JSON.stringify(await call(n3, `${name}__environment`))
export const remove = (name: string) => api(n1, `DELETE /servers/${name}`)

beforeAll(async () => {
  cluster = await startLocalCluster({ nodes: 3, config: { registry: { allowCommands: true } } })
  ;[n1, n2, n3] = cluster.nodes
})
afterAll(() => cluster?.stop())
