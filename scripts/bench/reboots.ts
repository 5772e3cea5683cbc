/**
 * Reboots five real nodes in turn, as a round of kernel updates does, while one client calls tools and writes. Nobody runs
 * a command. The client behaves like one behind a load balancer: it uses the nodes in turn, and skips one that refuses
 * the connection or answers 503. Exits with 1 if a write is lost, or a node does not return as a voter.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor } from '../../test/wait.ts'
import { scriptCommand } from '../lib/child-script.ts'
import { commandLine, wholeNumber } from '../lib/command-line.ts'
import { startLocalCluster, type LocalNode } from '../lib/local-cluster.ts'
import { getJson } from '../lib/node-process.ts'
import { callTool, createAgent, openSession } from '../lib/raw-mcp.ts'
import { printTable } from '../lib/table.ts'

const { seconds, kill } = commandLine(
  'bench -- reboots',
  'Reboot five temporary nodes in turn, and count failed requests.',
)
  .option('--seconds <n>', 'how long each node is off', wholeNumber(1), 90)
  .option('--kill', 'stop the nodes with SIGKILL instead of SIGTERM')
  .parse()
  .opts<{ seconds: number; kill?: true }>()

const echo = scriptCommand('raw-server', 'stdio')
const servers = { everywhere: echo, two: { ...echo, placement: { replicas: 2 } } }
const cluster = await startLocalCluster({ nodes: 5, servers })
const agent = createAgent(4)
const pauseMs = 50
const acknowledged: string[] = []
const state = { isOn: true, turn: 0, calls: 0, failedCalls: 0, writes: 0, failedWrites: 0 }

/** Resolves to null, or to the last failure. Only a request that certainly had no effect goes to the next node. */
async function throughAny(send: (node: LocalNode) => Promise<string | null>): Promise<string | null> {
  let failure: string | null = null
  for (let tries = 0; tries < cluster.nodes.length; tries += 1) {
    failure = await send(cluster.nodes[(state.turn += 1) % cluster.nodes.length] as LocalNode)
    if (failure === null || !/^503 |ECONNREFUSED/.test(failure)) break
  }
  if (failure !== null) console.error(failure)
  return failure
}

async function callLoop(name: string): Promise<void> {
  const session = await openSession(cluster.node('n1').mcpUrl, agent)
  while (state.isOn) {
    const call = { id: (state.calls += 1), name, arguments: { text: 'hello' } }
    if ((await throughAny((node) => callTool({ ...session, url: node.mcpUrl }, call))) !== null) state.failedCalls += 1
    await sleep(pauseMs)
  }
}

async function put(node: LocalNode, key: string): Promise<string | null> {
  try {
    const headers = { 'content-type': 'application/json' }
    const response = await fetch(`${node.url}/v1/kv/${key}`, { method: 'PUT', headers, body: '1' })
    const text = await response.text()
    return response.ok ? null : `${response.status} ${text}`
  } catch (error) {
    return String(error instanceof Error ? (error.cause ?? error) : error)
  }
}

async function writeLoop(): Promise<void> {
  while (state.isOn) {
    const key = `reboots/${(state.writes += 1)}`
    if ((await throughAny((node) => put(node, key))) === null) acknowledged.push(key)
    else state.failedWrites += 1
    await sleep(pauseMs)
  }
}

async function isVoter(node: LocalNode, askedOf: LocalNode): Promise<boolean> {
  const voters = (await getJson(`${askedOf.url}/v1/raft`))?.['voters']
  return Array.isArray(voters) && voters.includes(node.id)
}

async function reboot(node: LocalNode): Promise<string[]> {
  const other = cluster.nodes.find((each) => each !== node) as LocalNode
  const [before, hasLed] = [{ ...state }, (await cluster.leader()) === node.id]
  const signalledAt = performance.now()
  await node.kill(kill ? 'SIGKILL' : 'SIGTERM')
  const stopMs = performance.now() - signalledAt
  await sleep(seconds * 1000)
  const hasKeptVote = await isVoter(node, other)
  const startedAt = performance.now()
  await node.restart()
  const readyMs = performance.now() - startedAt
  await waitFor(`${node.id} to vote`, () => isVoter(node, other), 60_000)
  const counts = (['calls', 'failedCalls', 'writes', 'failedWrites'] as const).map((key) => state[key] - before[key])
  const times = [stopMs, readyMs, performance.now() - startedAt].map((ms) => (ms / 1000).toFixed(1))
  return [node.id, hasLed ? 'yes' : 'no', hasKeptVote ? 'no' : 'yes', ...times, ...counts.map(String)]
}

try {
  const probe = await openSession(cluster.node('n1').mcpUrl, agent)
  const tools = Object.keys(servers).map((server) => `${server}__echo`)
  for (const name of tools)
    await waitFor(name, async () => (await callTool(probe, { id: 1, name, arguments: { text: '' } })) === null, 60_000)
  const loops = [writeLoop(), ...tools.map(callLoop)]
  await sleep(2000)
  const rows: string[][] = []
  for (const node of cluster.nodes) rows.push(await reboot(node))
  state.isOn = false
  await Promise.all(loops)
  printTable(['node', 'led', 'demoted', 'stop s', 'ready s', 'votes s', 'calls', 'failed', 'writes', 'failed'], rows)
  let lost = 0
  for (const key of acknowledged)
    if ((await getJson(`${cluster.node('n1').url}/v1/kv/${key}`))?.['value'] !== 1) lost += 1
  console.log(`${lost} of ${acknowledged.length} acknowledged writes are lost`)
  if (lost > 0) process.exitCode = 1
} finally {
  state.isOn = false
  await cluster.stop()
  await agent.destroy()
}
