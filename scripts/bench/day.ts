/**
 * A node's memory on an ordinary day: light work that never pauses. Needs Linux.
 *
 * Each second, three nodes get a new session that is never closed, 15 calls of 2 kB, one call that fails, and a run that
 * finds one new item among 20. Memory settles after about an hour. To compare builds, run this twice at the same time.
 */
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor } from '../../test/wait.ts'
import { commandLine, positiveNumber } from '../lib/command-line.ts'
import { inlineServer } from '../lib/inline-server.ts'
import { startLocalCluster, type LocalNode } from '../lib/local-cluster.ts'
import { builtCli } from '../lib/node-process.ts'
import { residentBytes } from '../lib/processes.ts'
import { callTool, createAgent, openSession } from '../lib/raw-mcp.ts'
import { releasedBuild } from '../lib/released-build.ts'
import { api } from '../lib/workflow-api.ts'
import { cpuUsOf } from './release/threads.ts'

const { minutes, every, release } = commandLine('bench -- day', "Measure the nodes' memory during light work.")
  .option('--minutes <n>', 'the duration', positiveNumber, 120)
  .option('--every <n>', 'the minutes that a row covers', positiveNumber, 10)
  .option('--release <commit>', 'measure that commit instead of this build')
  .parse()
  .opts<{ minutes: number; every: number; release?: string }>()

const tracker = inlineServer({
  echo: '({ text }) => text',
  list: `({ from }) => JSON.stringify(Array.from({ length: 20 }, (_, at) => ({ id: from + at, title: 'Ticket ' + (from + at) })))`,
})
const poller = {
  inputs: { properties: { from: { type: 'integer' } } },
  steps: {
    list: { tool: 'tracker__list', arguments: { from: '${{ inputs.from }}' } },
    post: {
      forEach: 'steps.list.output',
      once: 'item.id',
      tool: 'tracker__echo',
      arguments: { text: '${{ item.title }}' },
    },
  },
}
const agent = createAgent(32)

async function workFor(second: number, node: LocalNode): Promise<void> {
  const session = await openSession(node.mcpUrl, agent)
  for (let id = 1; id <= 15; id += 1) {
    const text = `${second} ${id} `.padEnd(2000, 'x')
    const failure = await callTool(session, { id, name: 'tracker__echo', arguments: { text } })
    if (failure !== null) throw new Error(failure)
  }
  await callTool(session, { id: 16, name: 'tracker__missing', arguments: { text: String(second) } })
  const run = await api(node, 'POST /v1/workflows/poll/runs?wait=true', { inputs: { from: second } })
  if (run.status !== 'succeeded') throw new Error(`a run is ${run.status}: ${JSON.stringify(run.error)}`)
}

/**
 * The sum of each thread's heap after its last full collection, from V8's trace. Forcing a collection would shrink the
 * process that is being measured.
 */
function liveHeapMiB({ logFile }: LocalNode): number {
  const collections = readFileSync(logFile, 'utf8').matchAll(/^\[\d+:(\w+)[^\]]*\].* Mark-.*? -> ([\d.]+) /gm)
  const byThread = new Map([...collections].map(([, thread, size]) => [thread, Number(size)]))
  return [...byThread.values()].reduce((sum, size) => sum + size, 0)
}

const cluster = await startLocalCluster({
  nodes: 3,
  cli: release === undefined ? builtCli : (await releasedBuild({ commit: release })).cli,
  nodeArgs: ['--trace-gc', '--trace-gc-ignore-scavenger'],
  servers: { tracker },
})
try {
  const { nodes } = cluster
  for (const node of nodes)
    await waitFor('the tools', async () => JSON.stringify(await api(node, 'GET /v1/tools')).includes('__list'), 60_000)
  await api(cluster.node('n1'), 'PUT /v1/workflows/poll', poller)
  const each = (figure: (node: LocalNode) => number): string => nodes.map((node) => figure(node).toFixed(0)).join(' ')
  console.log('minute\tpeak RSS, MiB\tlive heap, MiB\tCPU, ms/s\tfailed seconds')

  const began = performance.now()
  let second = 0
  while (second < minutes * 60) {
    const from = second
    const minute = Math.min(minutes, from / 60 + every)
    const cpuBefore = new Map(nodes.map(({ pid }) => [pid, cpuUsOf([pid])]))
    const peaks = new Map<number, number>()
    const work: Promise<unknown>[] = []
    for (; second < minute * 60; second += 1) {
      await sleep(Math.max(0, began + second * 1000 - performance.now()))
      work.push(workFor(second, cluster.node(`n${(second % nodes.length) + 1}`)).catch((error: unknown) => error))
      for (const { pid } of nodes) peaks.set(pid, Math.max(peaks.get(pid) ?? 0, residentBytes(pid) ?? Number.NaN))
    }
    const failures = (await Promise.all(work)).filter((error) => error !== undefined)
    if (failures.length > 0) console.error(failures[0])
    const resident = each(({ pid }) => (peaks.get(pid) ?? 0) / 2 ** 20)
    const cpu = each(({ pid }) => (cpuUsOf([pid]) - (cpuBefore.get(pid) ?? 0)) / 1000 / (second - from))
    console.log([minute, resident, each(liveHeapMiB), cpu, failures.length].join('\t'))
  }
} finally {
  await agent.destroy()
  await cluster.stop()
}
