/** The rows of the distance benchmark on one build of Quorate. n1 leads, and the client is beside n2. */
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor } from '../../../test/wait.ts'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../lib/local-cluster.ts'
import { createAgent, listTools, openSession } from '../../lib/raw-mcp.ts'
import { callTool, UnreliableServers, untilHealthy, type ToolReply } from '../../lib/unreliable-servers.ts'
import { api, chain, waitForRun } from '../../lib/workflow-api.ts'
import type { Faults } from '../../partition/link-channel.ts'
import { Links } from '../../partition/links.ts'
import { setWays } from '../../partition/step-links.ts'
import { alone, keyValueRows, measureRows, timeOf, type Figures, type Rows, type Run } from './timing.ts'

const ids = ['n1', 'n2', 'n3', 'n4']
const tenMegabytes = { bytes: 10_000_000 }
/** With the proxy's usual buffer, a large transfer would measure the proxy. */
const bufferBytes = 32 * 2 ** 20
const snapshotEntries = 1000
/** A node's distances follow a longer delay within half a minute. */
const settleMs = 36_000

export async function measureQuorate(cli: string, run: Run): Promise<Figures> {
  const links = new Links(1)
  const servers = new UnreliableServers()
  const stdio = { ...servers.stdio(), isolation: 'shared' }
  const cluster = await startLocalCluster({
    nodes: 3,
    joiners: 1,
    cli,
    labels: Object.fromEntries(ids.map((name) => [name, { name }])),
    config: { consensus: { snapshotEntries } },
    servers: {
      everywhere: stdio,
      remote: { ...stdio, placement: { where: { name: 'n3' } } },
      stored: { ...stdio, volume: true, placement: { where: { name: 'n2' } } },
    },
    async fronted(plans) {
      await Promise.all(plans.map(({ id, fronts }) => links.add(id, fronts)))
    },
  })
  const setLinks = (faults: Partial<Faults>): void => setWays(links, { from: ids, to: ids, isBothWays: true }, faults)
  try {
    const [leader, follower] = [cluster.node('n1'), cluster.node('n2')]
    await Promise.all(
      Object.entries({ everywhere: 3, remote: 1, stored: 1 }).map((each) => untilHealthy(follower, ...each)),
    )
    await api(follower, 'POST /v1/raft/transfer', { to: leader.id, forward: true })
    const write = (node: LocalNode): Promise<unknown> => api(node, 'PUT /v1/kv/a', 1)
    const read = (node: LocalNode): Promise<unknown> => api(node, 'GET /v1/kv/a')
    await write(leader)
    setLinks({ delayMs: run.roundTripMs / 2, bufferBytes })
    await sleep(run.roundTripMs < 10 ? 0 : settleMs)
    const rows = {
      ...keyValueRows({ leader, follower, write, read }, run),
      ...callRows(follower, run),
      'workflow step, on a node that also has a volume': () => stepOf(follower, run),
      'seconds of a small call beside 10 MB, at 10 Mbit/s': async () => {
        setLinks({ bytesPerSecond: 1_250_000, bufferBytes: undefined })
        return smallBesideLarge(follower).finally(() => setLinks({ bytesPerSecond: null, bufferBytes }))
      },
      'join with a snapshot of 10 MB': () => joinWithSnapshot(cluster, run),
    }
    return await measureRows(rows, run)
  } finally {
    links.heal()
    await cluster.stop()
    await links.close()
    servers.stop()
  }
}

async function call(node: LocalNode, tool: string, input = {}): Promise<ToolReply> {
  const reply = await callTool(node, tool, input)
  if (reply.status !== 200) throw new Error(`${tool} failed: ${JSON.stringify(reply.error)}`)
  return reply
}

function callRows(node: LocalNode, run: Run): Rows {
  return {
    async 'percent of calls that leave a node with a replica'() {
      const own = new Set(node.children().map(({ pid }) => pid))
      let left = 0
      for (let count = 0; count < 30; count += 1)
        if (!own.has((await call(node, 'everywhere__write')).pid ?? 0)) left += 1
      return (100 * left) / 30
    },
    'forwarded call, a second after the last': () => alone(() => call(node, 'remote__write'), run, { pauseMs: 1000 }),
    async 'tools/list'() {
      const agent = createAgent(1)
      const session = await openSession(node.mcpUrl, agent)
      const figure = await alone(() => listTools(session), run)
      await agent.close()
      return figure
    },
    'result of 10 MB': () => alone(() => call(node, 'remote__write', tenMegabytes), run, { count: 3 }),
  }
}

/** The difference between a long run and a short one leaves out their start and their end. */
async function stepOf(node: LocalNode, { roundTripMs }: Run): Promise<number> {
  const runMs = async (length: number): Promise<number> => {
    const steps = chain(Array.from({ length }, () => ({ tool: 'stored__read' })))
    await api(node, `PUT /v1/workflows/chain-${length}`, { steps })
    return timeOf(async () => {
      const { id } = await api(node, `POST /v1/workflows/chain-${length}/runs`, {})
      await waitForRun(node, id, 'succeeded', 300_000)
    })
  }
  await runMs(1)
  return ((await runMs(22)) - (await runMs(2))) / 20 / roundTripMs
}

/** The slowest of the small calls. */
async function smallBesideLarge(node: LocalNode): Promise<number> {
  let isSending = true
  const large = call(node, 'remote__write', tenMegabytes).finally(() => (isSending = false))
  const times: number[] = []
  const goesOn = (): boolean => isSending
  while (goesOn()) times.push(await timeOf(() => call(node, 'remote__write')))
  await large
  return Math.max(...times) / 1000
}

/** From the new node's request to join until its snapshot has arrived. */
async function joinWithSnapshot(cluster: LocalCluster, { roundTripMs }: Run): Promise<number> {
  const leader = cluster.node('n1')
  const [joiner] = cluster.joiners
  if (joiner === undefined) throw new Error('the cluster has no joiner')
  for (let part = 0; part < 20; part += 1)
    await api(leader, `PUT /v1/kv/large-${part}`, randomBytes(375_000).toString('base64'))
  const { lastIndex } = await api<{ lastIndex: number }>(leader, 'GET /v1/raft')
  await waitFor(
    'a snapshot',
    async () => {
      await Promise.all(Array.from({ length: 200 }, () => api(leader, 'PUT /v1/kv/a', 1)))
      return (await api<{ firstIndex: number }>(leader, 'GET /v1/raft')).firstIndex > lastIndex
    },
    300_000,
  )
  await joiner.join((await api<{ token: string }>(leader, 'POST /v1/tokens', {})).token)
  const lines = readFileSync(joiner.logFile, 'utf8').split('\n')
  const timeOfEvent = (event: string): number =>
    new Date(JSON.parse(lines.find((line) => line.includes(`"${event}"`)) ?? '{}').time).getTime()
  return (timeOfEvent('snapshot-received') - timeOfEvent('joining')) / roundTripMs
}
