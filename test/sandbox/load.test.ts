import { readFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { fixture, hostsOf, serverWhen } from '../e2e/server-api.ts'
import { callTool } from './helpers.ts'

const fixtures = path.resolve(import.meta.dirname, '../fixtures')

it("counts a sandbox's /tmp and home, and offers its processes to the kernel first", async () => {
  const cluster = await startLocalCluster({
    nodes: 1,
    servers: { greedy: { ...fixture('greedy'), sandbox: { read: [fixtures] }, isolation: 'shared' } },
  })
  onTestFinished(async () => {
    await cluster.stop()
  })
  const [node] = cluster.nodes
  await hostsOf(node, 'greedy')
  await callTool(node, 'greedy__write', { file: '/tmp/large', count: 100 })
  await callTool(node, 'greedy__write', { file: 'large', count: 2 })
  await serverWhen(node, 'greedy', ({ load }) => load?.memoryBytes > 100 * 2 ** 20 && load.diskBytes >= 2 * 2 ** 20)
  expect(await (await fetch(`${node.url}/metrics`)).text()).toMatch(
    /^quorate_server_memory_bytes\{.*server="greedy".*\} 1\d{8}$/m,
  )
  const scores = node.children().map(({ pid }) => Number(readFileSync(`/proc/${pid}/oom_score_adj`, 'utf8')))
  expect(new Set(scores)).toEqual(new Set([1000]))
})
