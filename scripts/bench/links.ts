/**
 * The latency of a forwarded call on a busy link, a quiet one and a relayed one: `npm run bench -- links [--calls 1000]
 * [--release COMMIT]`. One client calls through n2, and the server runs on n3. Every link passes through the partition
 * proxy, so a relayed call passes it twice. A release is measured only on direct links.
 */
import { loadavg } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { waitFor } from '../../test/wait.ts'
import { startLocalCluster } from '../lib/local-cluster.ts'
import { builtCli } from '../lib/node-process.ts'
import { releasedBuild } from '../lib/released-build.ts'
import { printTable, quantile } from '../lib/table.ts'
import { callTool, UnreliableServers, untilHealthy } from '../lib/unreliable-servers.ts'
import { Links } from '../partition/links.ts'
import { setWays } from '../partition/step-links.ts'

const { values } = parseArgs({ options: { calls: { type: 'string', default: '1000' }, release: { type: 'string' } } })
const calls = Number(values.calls)
const quietMs = 100
const links = new Links(1)
const servers = new UnreliableServers()
const cluster = await startLocalCluster({
  nodes: 3,
  cli: values.release === undefined ? builtCli : (await releasedBuild({ commit: values.release })).cli,
  labels: { n3: { role: 'host' } },
  servers: { s: { ...servers.stdio(), isolation: 'shared', placement: { where: { role: 'host' } } } },
  async fronted(plans) {
    await Promise.all(plans.map(({ id, fronts }) => links.add(id, fronts)))
  },
})
const succeeds = async (): Promise<boolean> => (await callTool(cluster.node('n2'), 's__write')).status === 200

try {
  await untilHealthy(cluster.node('n2'), 's', 1)
  const rows = await measurePath('direct')
  if (values.release === undefined) {
    setWays(links, { from: ['n2'], to: ['n3'], isBothWays: true }, { isCut: true })
    const cutAt = performance.now()
    await waitFor('a relay', succeeds, 60_000)
    console.log(`calls work again ${((performance.now() - cutAt) / 1000).toFixed(1)} s after the cut`)
    rows.push(...(await measurePath('relayed')))
  }
  printTable(['link', 'p50 ms', 'p90 ms', 'failed', 'machine load'], rows)
} finally {
  await cluster.stop()
  await links.close()
  servers.stop()
}

async function measurePath(name: string): Promise<string[][]> {
  await measure('warm-up', 2 * calls, 0)
  return [await measure(`${name}, busy`, calls, 0), await measure(`${name}, quiet`, calls / 5, quietMs)]
}

async function measure(name: string, count: number, pauseMs: number): Promise<string[]> {
  const times: number[] = []
  let failed = 0
  while (times.length < count) {
    if (pauseMs > 0) await sleep(pauseMs)
    const sentAt = performance.now()
    if (!(await succeeds())) failed += 1
    times.push(performance.now() - sentAt)
  }
  times.sort((a, b) => a - b)
  return [
    name,
    ...[0.5, 0.9].map((share) => quantile(times, share).toFixed(2)),
    String(failed),
    (loadavg()[0] ?? 0).toFixed(1),
  ]
}
