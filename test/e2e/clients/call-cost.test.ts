import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { forkServer } from '../../../scripts/lib/child-script.ts'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { callTool, createAgent, openSession } from '../../../scripts/lib/raw-mcp.ts'
import { waitFor } from '../../wait.ts'

/** What one call to a local HTTP server may create or call. Raise a figure only for work that every call needs. */
const budget = { PROMISE: 46, Timeout: 4, parse: 6, stringify: 2, TCPWRAP: 0 }
const callers = 32
const callsPerRound = 8 * callers

it('keeps a call within its budget of promises, timers, JSON operations and connections', async () => {
  const dir = mkdtempSync(path.join(tmpdir(), 'quorate-call-cost-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const report = path.join(dir, 'report')
  writeFileSync(report, '')
  const [port = 0] = await freePorts(1)
  const server = await forkServer('raw-server', 'http', String(port))
  onTestFinished(() => server.disconnect())
  const cluster = await startLocalCluster({
    nodes: 1,
    servers: { http: { url: `http://127.0.0.1:${port}/mcp` } },
    nodeArgs: ['--require', path.resolve(import.meta.dirname, '../../fixtures/report-work.cjs')],
    env: { WORK_REPORT: report },
  })
  onTestFinished(async () => {
    await cluster.stop()
  })
  const node = cluster.node('n1')
  const agent = createAgent(callers)
  onTestFinished(() => agent.destroy())
  const session = await openSession(node.mcpUrl, agent)
  let id = 0
  const call = (): Promise<string | null> =>
    callTool(session, { id: ++id, name: 'http__echo', arguments: { text: 'x' } })
  await waitFor('the tool', async () => (await call()) === null)

  const lines = (): string[] => readFileSync(report, 'utf8').split('\n').slice(0, -1)
  for (let round = 1; round <= 8; round += 1) {
    for (let made = 0; made < callsPerRound; made += callers)
      expect(await Promise.all(Array.from({ length: callers }, call))).toEqual(Array(callers).fill(null))
    process.kill(node.pid, 'SIGUSR2')
    await waitFor('the report', () => lines().length === round)
  }

  // A node's background work only adds to a count, so the lowest round is the closest to the truth.
  const rounds = lines().map((line) => JSON.parse(line) as Record<string, number>)
  const perCall = (name: string): number =>
    Math.floor(Math.min(...rounds.map((counts) => counts[name] ?? 0)) / callsPerRound)
  expect(perCall('PROMISE')).toBeGreaterThan(0)
  for (const [name, max] of Object.entries(budget)) expect.soft(perCall(name), name).toBeLessThanOrEqual(max)
})
