/**
 * What `quorate stdio` costs, and how soon it leaves a frozen node. Each build's bridge talks to nodes of the same
 * build.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { waitFor } from '../../../test/wait.ts'
import { scriptCommand } from '../../lib/child-script.ts'
import type { LocalNode } from '../../lib/local-cluster.ts'
import { residentBytes } from '../../lib/processes.ts'
import type { StdioCommand } from '../../lib/raw-stdio.ts'
import { median } from '../../lib/table.ts'
import { timed } from '../lib/workflow-bed.ts'
import type { Benchmark, Settings } from './comparison.ts'
import { bridgeCommand, mustCall, nameProfiles, openBridge, startCluster, startRawServer } from './systems.ts'
import { cpuUsOf } from './threads.ts'

const shapes = ['image', 'source', 'rows']
const largeBytes = 2_000_000

/**
 * One node runs a stdio server. Large results go to the official SDK's client, through the bridge and from the same
 * server directly, in turns.
 */
export const bridge: Benchmark = {
  figures: [
    { key: 'startMs', label: 'Start of the bridge, until initialize is answered, ms' },
    { key: 'startMiB', label: '  Its RSS after the first call, MiB' },
    { key: 'workedMiB', label: '  Its RSS after 3,500 calls, MiB' },
    ...shapes.flatMap((shape) => [
      { key: `${shape}.times`, label: `2 MB (${shape}) through the bridge, times the direct call` },
      { key: `${shape}.ms`, label: '  Through the bridge, ms' },
      { key: `${shape}.directMs`, label: '  Directly, ms' },
      { key: `${shape}.cpuMs`, label: '  CPU of the bridge, ms' },
    ]),
  ],
  rounds: 5,
  async prepare(cli, settings) {
    const server = scriptCommand('raw-server', 'stdio')
    const cluster = await startCluster(cli, settings, { nodes: 1, servers: { raw: server } })
    const command = bridgeCommand(cli, settings, cluster.nodes)
    const worked = await openBridge(command, settings, 'bridge-small')
    for (let count = 0; count < 3500; count += 1) await mustCall(worked, 'raw__echo')
    const workedMiB = residentMiB(worked.pid)
    await worked.close()
    const direct = await connectSdk(server, settings)
    const bridged = await connectSdk(command, settings)
    const large = async (shape: string): Promise<Record<string, number>> => {
      const count = Math.ceil(7 * settings.scale)
      const [through, directly]: [number[], number[]] = [[], []]
      const before = cpuUsOf([bridged.pid])
      for (let turn = 0; turn < count; turn += 1) {
        through.push(await timed(() => fetchLarge(bridged.client, 'raw__echo', shape)))
        directly.push(await timed(() => fetchLarge(direct.client, 'echo', shape)))
      }
      return {
        [`${shape}.times`]: median(through) / median(directly),
        [`${shape}.ms`]: median(through),
        [`${shape}.directMs`]: median(directly),
        [`${shape}.cpuMs`]: (cpuUsOf([bridged.pid]) - before) / count / 1000,
      }
    }
    for (const shape of shapes) await large(shape)
    return {
      async sample() {
        const startedAt = performance.now()
        const fresh = await openBridge(command, settings, 'bridge-start')
        const startMs = performance.now() - startedAt
        await mustCall(fresh, 'raw__echo')
        const sample = { startMs, startMiB: residentMiB(fresh.pid), workedMiB }
        await fresh.close()
        for (const shape of shapes) Object.assign(sample, await large(shape))
        return sample
      },
    }
  },
}

const paceMs = 50

/**
 * A bridge that knows three nodes sends unmarked calls at a fixed rate to a server that every node can reach. Its node,
 * a follower, is stopped with SIGSTOP until a call that was sent after that has succeeded.
 */
export const freeze: Benchmark = {
  figures: [{ key: 'ms', label: "Calls work again after the bridge's node freezes, ms" }],
  rounds: 3,
  async prepare(cli, settings) {
    const cluster = await startCluster(cli, settings, { servers: { raw: { url: await startRawServer(settings) } } })
    return {
      async sample() {
        const leader = await cluster.leader()
        const nodes = cluster.nodes.toSorted((a, b) => Number(a.id === leader) - Number(b.id === leader))
        const victim = nodes[0] as LocalNode
        const client = await openBridge(bridgeCommand(cli, settings, nodes), settings)
        await mustCall(client, 'raw__echo')
        let [frozenAt, workedAt] = [Infinity, Infinity]
        const send = async (): Promise<void> => {
          const sentAt = performance.now()
          const failure = await client.call('raw__echo', { text: 'x' })
          if (failure === null && sentAt > frozenAt) workedAt = Math.min(workedAt, performance.now())
        }
        const pacer = setInterval(() => void send(), paceMs)
        try {
          await sleep(1000)
          await victim.kill('SIGSTOP')
          frozenAt = performance.now()
          await waitFor('a call to succeed', () => workedAt < Infinity, 60_000)
          return { ms: workedAt - frozenAt }
        } finally {
          clearInterval(pacer)
          await victim.kill('SIGCONT')
          await client.close()
        }
      },
    }
  },
}

async function connectSdk(
  { command, args }: StdioCommand,
  settings: Settings,
): Promise<{ client: Client; pid: number }> {
  const client = new Client({ name: 'bench', version: '1' })
  const transport = new StdioClientTransport({ command, args: [...args], stderr: 'ignore' })
  await client.connect(transport)
  const pid = transport.pid ?? 0
  settings.defer(async () => {
    await client.close()
    nameProfiles(settings, 'bridge-large', pid)
  })
  return { client, pid }
}

async function fetchLarge(client: Client, name: string, shape: string): Promise<void> {
  const result = await client.callTool({ name, arguments: { text: '', shape, bytes: largeBytes } })
  const [block] = result.content as { text?: string; data?: string }[]
  if ((block?.text ?? block?.data ?? '').length < largeBytes / 4)
    throw new Error(`a large call failed: ${JSON.stringify(result).slice(0, 300)}`)
}

function residentMiB(pid: number): number {
  return (residentBytes(pid) ?? Number.NaN) / 2 ** 20
}
