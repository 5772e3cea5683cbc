import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { findProcess } from '../../../scripts/lib/processes.ts'
import { waitFor } from '../../wait.ts'
import { connectClient } from '../mcp-client.ts'
import { api, call, fixture, hostsOf, pidOf, serverWhen } from '../server-api.ts'
import { tryCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 })

let cluster: LocalCluster
let n1: LocalNode, n2: LocalNode, n3: LocalNode
const memoryServer = createRequire(import.meta.url).resolve('@modelcontextprotocol/server-memory/dist/index.js')
/** Each process has its own file, as on separate machines. */
const memory = () => [
  'sh',
  '-c',
  `MEMORY_FILE_PATH="$(mktemp -d '${cluster.dir}/memory-XXXXXX')/graph.jsonl" exec '${process.execPath}' '${memoryServer}'`,
]
const cli = (...args: string[]) => tryCli(['--url', n2.url, ...args])
const note = (name: string) => ({ entities: [{ name, entityType: 'note', observations: [] }] })
const sixNodes = () => [...cluster.nodes, ...cluster.nodes]
const namesIn = (graph): string[] => graph.entities.map(({ name }) => name)
const readThrough = async (node: LocalNode, server: string) =>
  namesIn((await call(node, `${server}__read_graph`)).body.result.structuredContent)

beforeAll(async () => {
  cluster = await startLocalCluster({ nodes: 3, config: { registry: { allowCommands: true } } })
  ;[n1, n2, n3] = cluster.nodes
})
afterAll(() => cluster?.stop())

describe('the published memory server', () => {
  it('gets one process for a user from server add, so that every read finds a write', async () => {
    const added = await cli('server', 'add', 'single', '--', ...memory())
    expect(added).toMatchObject({ code: 0, stderr: expect.stringContaining('each gets a process') })
    expect(await serverWhen(n1, 'single', ({ status }) => status === 'ready')).toMatchObject({ warnings: [] })
    await call(n1, 'single__create_entities', note('kept'))
    for (const node of sixNodes()) expect(await readThrough(node, 'single')).toEqual(['kept'])
  })

  it('runs on every node with --replicas all, with a warning', async () => {
    const added = await cli('server', 'add', 'many', '--replicas', 'all', '--set', 'isolation=auto', '--', ...memory())
    expect(added).toMatchObject({ code: 0, stderr: expect.not.stringContaining('each gets a process') })
    for (const node of cluster.nodes) await hostsOf(node, 'many', 3)
    expect((await cli('server', 'show', 'many')).stdout).toMatch(
      /^warning\t3 replicas .*create_entities.*--replicas 1/m,
    )
  })
})

describe('a server with idleMs', () => {
  const asleep = async () => {
    for (const node of cluster.nodes) await serverWhen(node, 'lazy', ({ status }) => status === 'sleeping')
  }
  const wakings = () =>
    cluster.nodes.flatMap(({ logFile }) => readFileSync(logFile, 'utf8').match(/upstream-waking/g) ?? []).length

  it('sleeps, stays listed without an alert, and is woken once by calls through all nodes', async () => {
    const echo = fixture('echo')
    const settings = ['--set', 'placement.idleMs=1500', '--set', 'healthCheck.intervalMs=50']
    expect(
      await cli('server', 'add', 'lazy', '--stateless', ...settings, '--', echo.command, ...echo.args),
    ).toMatchObject({ code: 0 })
    const first = await pidOf(n1, 'lazy')
    await asleep()
    await waitFor('its process to end', () => findProcess(first) === null)
    const before = wakings()
    for (const url of [n1.mcpUrl, `${n2.mcpUrl}/lazy`]) {
      const client = await connectClient(url)
      expect((await client.listTools()).tools.some(({ name }) => name.endsWith('pid'))).toBe(true)
      await client.ping()
      await client.close()
    }
    expect((await call(n3, 'lazy__typo')).status).toBe(404)
    expect((await cli('server', 'list')).stdout).toMatch(/^lazy\tsleeping\tn\d:sleeping\t.*\t-$/m)
    expect((await api(n1, 'GET /servers/lazy')).body).toMatchObject({ updating: false, health: 'healthy' })
    expect(JSON.stringify((await api(n1, 'GET /alerts')).body)).not.toContain('lazy')
    expect(wakings()).toBe(before)

    const pids = new Set(await Promise.all(sixNodes().map((node) => pidOf(node, 'lazy'))))
    expect([pids.size, pids.has(first), wakings()]).toEqual([1, false, before + 1])
  })

  it('rolls back a bad update while it sleeps, and wakes when idleMs is removed', async () => {
    await asleep()
    expect((await cli('server', 'update', 'lazy', '--', 'no-such-command')).code).not.toBe(0)
    expect((await call(n1, 'lazy__pid')).status).toBe(200)
    await asleep()
    await api(n1, 'PATCH /servers/lazy', { placement: { idleMs: null } })
    await serverWhen(n2, 'lazy', ({ status }) => status === 'ready')
  })
})
