import { readFile, rm } from 'node:fs/promises'
import path from 'node:path'
import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { api, call, fixture, hostsOf, serverWhen } from '../server-api.ts'
import { execCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 150_000, hookTimeout: 120_000 })

let cluster: LocalCluster
let node: LocalNode
const env = { DATABASE: 'hunter2-hunter2' }
const cli = (...args: string[]) => execCli(args, { env: { QUORATE_URL: node.mcpUrl } })

beforeAll(async () => {
  cluster = await startLocalCluster({ nodes: 1, config: { registry: { allowCommands: true } } })
  node = cluster.node('n1')
})
afterAll(() => cluster?.stop())

it('shows failed lists and omitted entries', async () => {
  await api(node, 'POST /servers', { name: 'faulty', ...fixture('faulty-lists'), env })
  await serverWhen(node, 'faulty', ({ problems }) => problems.length === 3)
  const { stdout } = await cli('server', 'show', 'faulty')
  for (const problem of ['prompts/list', 'without a name', 'repeats "twice"'])
    expect(stdout).toMatch(new RegExp(`^problem.n1\t.*${problem}`, 'm'))
  expect(stdout).not.toContain('hunter2')
})

it('restores registered servers from a backup, with or without their secrets', async () => {
  const entry = { ...fixture('echo'), env }
  const file = path.join(node.dataDir, '../backup')
  const restore = async (...flags: string[]) => {
    await node.kill('SIGKILL')
    await rm(node.dataDir, { recursive: true })
    await cli('snapshot', 'restore', file, '--data-dir', node.dataDir, '--node-id', 'n1', ...flags)
    await node.restart()
  }
  await api(node, 'POST /servers', { name: 'only', ...entry, placement: { exclusive: true } })
  await api(node, 'POST /servers', { name: 'off', ...entry, disabled: true })
  await hostsOf(node, 'only')
  await cli('snapshot', 'save', file)
  expect(await readFile(file, 'latin1')).not.toContain('hunter2')

  await restore()
  await hostsOf(node, 'only')
  expect(JSON.stringify(await call(node, 'only__environment'))).toContain('DATABASE')
  expect((await api(node, 'GET /servers/off')).body).toMatchObject({ source: 'api', status: 'disabled', replicas: [] })

  await restore('--discard-secrets')
  const failed = await serverWhen(node, 'only', ({ status }) => status === 'failed')
  expect(failed.replicas[0].reason).toContain('remove the server and add it again')
  await api(node, 'DELETE /servers/only')
  expect((await api(node, 'POST /servers', { name: 'only', ...entry })).status).toBe(201)
  expect(await hostsOf(node, 'only')).toEqual(['n1'])
})
