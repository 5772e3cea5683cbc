/** What a sandbox adds to the start of a stdio server and to a call. Both variants run on one node, in alternation. */
import { readFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { waitFor } from '../../test/wait.ts'
import { startLocalCluster } from '../lib/local-cluster.ts'
import { repositoryRoot } from '../lib/node-process.ts'
import { callTool, createAgent, openSession } from '../lib/raw-mcp.ts'
import { printTable, quantile } from '../lib/table.ts'

const { values } = parseArgs({
  options: { starts: { type: 'string', default: '21' }, calls: { type: 'string', default: '5000' } },
})
const server = { command: process.execPath, args: [path.join(repositoryRoot, 'test/sandbox/inspector.mjs')] }
const servers = { plain: server, sandboxed: { ...server, sandbox: true } }
const names = ['plain', 'sandboxed'] as const
const cluster = await startLocalCluster({ nodes: 1, servers })
const node = cluster.node('n1')
const agent = createAgent(1)

/** The times of a server's log lines with the event. */
function timesOf(name: string, event: string): number[] {
  const lines = readFileSync(node.logFile, 'utf8').split('\n').slice(0, -1)
  return lines
    .filter((line) => line.includes(`"${event}"`) && line.includes(`"server":"${name}"`))
    .map((line) => new Date((JSON.parse(line) as { time: string }).time).getTime())
}

async function setDisabled(name: string, disabled: boolean): Promise<void> {
  const headers = { 'content-type': 'application/json' }
  await fetch(`${node.url}/v1/servers/${name}`, { method: 'PATCH', headers, body: JSON.stringify({ disabled }) })
}

/** From the node's decision to start the server until the server reports that it is initialized. */
async function startMs(name: string): Promise<number> {
  const count = timesOf(name, 'upstream-stderr').length
  await setDisabled(name, true)
  await waitFor('the stop', () => timesOf(name, 'upstream-process-exited').length >= count)
  await setDisabled(name, false)
  const readyAt = await waitFor('the start', () => timesOf(name, 'upstream-stderr')[count], 30_000, 100)
  return readyAt - (timesOf(name, 'replica-starting').at(-1) ?? NaN)
}

try {
  await waitFor('both servers', () => names.every((name) => timesOf(name, 'upstream-stderr').length > 0))
  const starts = { plain: [] as number[], sandboxed: [] as number[] }
  const calls = { plain: [] as number[], sandboxed: [] as number[] }
  const session = await openSession(node.mcpUrl, agent)
  let id = 0
  const echo = (name: string): Promise<string | null> =>
    callTool(session, { id: (id += 1), name: `${name}__echo`, arguments: { text: 'x'.repeat(100) } })
  await waitFor('the tools', async () => (await echo('sandboxed')) === null)
  for (let round = 0; round < Number(values.calls); round += 1)
    for (const name of round % 2 === 0 ? names : names.toReversed()) {
      const before = performance.now()
      const failure = await echo(name)
      if (failure !== null) throw new Error(failure)
      calls[name].push(performance.now() - before)
    }
  for (let round = 0; round < Number(values.starts); round += 1)
    for (const name of names) starts[name].push(await startMs(name))
  const row = (title: string, samples: typeof starts, share: number): string[] => {
    const [plain, sandboxed] = [quantile(samples.plain, share), quantile(samples.sandboxed, share)]
    const figures = [plain, sandboxed, sandboxed - plain].map((ms) => ms.toFixed(samples === starts ? 0 : 3))
    return [title, ...figures, `${((sandboxed / plain - 1) * 100).toFixed(1)} %`]
  }
  const rows = [
    row('start, median', starts, 0.5),
    row('start, fastest', starts, 0),
    row('call, median', calls, 0.5),
    row('call, 10th percentile', calls, 0.1),
  ]
  printTable(['', 'plain ms', 'sandboxed ms', 'added ms', 'added'], rows)
  console.log(`load average: ${loadavg()[0]?.toFixed(1)}`)
} finally {
  await agent.close()
  await cluster.stop()
}
