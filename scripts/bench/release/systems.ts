/** Starts what the benchmarks measure, and ends it with the benchmark. */
import { existsSync, readdirSync, renameSync } from 'node:fs'
import path from 'node:path'
import { waitFor } from '../../../test/wait.ts'
import { forkServer } from '../../lib/child-script.ts'
import { freePorts } from '../../lib/free-ports.ts'
import {
  startLocalCluster,
  type LocalCluster,
  type LocalClusterOptions,
  type LocalNode,
} from '../../lib/local-cluster.ts'
import { residentBytes } from '../../lib/processes.ts'
import { RawStdio, type StdioCommand } from '../../lib/raw-stdio.ts'
import { api } from '../../lib/workflow-api.ts'
import type { Settings } from './comparison.ts'

/**
 * Starts three nodes by default, and waits until each lists the servers' tools. `key` is an admin's, if the nodes need
 * one.
 */
export async function startCluster(
  cli: string,
  settings: Settings,
  { key, nodeArgs = [], ...options }: Partial<LocalClusterOptions> & { readonly key?: string } = {},
): Promise<LocalCluster> {
  const cluster = await startLocalCluster({
    nodes: 3,
    cli,
    nodeArgs: [...profiling(settings), ...nodeArgs],
    ...options,
  })
  settings.defer(async () => {
    await cluster.stop()
    for (const { id, pid } of cluster.nodes) nameProfiles(settings, id, pid)
  })
  const count = Object.keys(options.servers ?? {}).length
  const headers = key === undefined ? {} : { authorization: `Bearer ${key}` }
  for (const node of count === 0 ? [] : cluster.nodes) {
    let last: unknown
    const listsAll = async (): Promise<boolean> => {
      const { servers } = await api<{ servers: { tools: number }[] }>(node, 'GET /v1/servers', undefined, headers)
      last = servers
      return servers.filter(({ tools }) => tools > 0).length === count
    }
    const probe = (): Promise<boolean> => listsAll().catch((error: Error) => ((last = error.message), false))
    await waitFor(() => `the tools on ${node.id}: ${JSON.stringify(last)}`, probe, 60_000, 100)
  }
  return cluster
}

/** Returns the URL of a server that does almost no work. */
export async function startRawServer({ defer }: Settings): Promise<string> {
  const [port = 0] = await freePorts(1)
  const child = await forkServer('raw-server', 'http', String(port))
  defer(() => child.disconnect())
  return `http://127.0.0.1:${port}/mcp`
}

/** `quorate stdio` of that build, which tries the nodes in order. */
export function bridgeCommand(cli: string, settings: Settings, nodes: readonly LocalNode[]): StdioCommand {
  const urls = nodes.map(({ url }) => url).join(',')
  return { command: process.execPath, args: [...profiling(settings), cli, 'stdio', '--url', urls] }
}

/** Starts a bridge and initializes its session. `name` is that of its profile. */
export async function openBridge(command: StdioCommand, settings: Settings, name = 'bridge'): Promise<RawStdio> {
  const client = await RawStdio.open(command)
  settings.defer(async () => {
    await client.close()
    nameProfiles(settings, name, client.pid)
  })
  return client
}

export async function mustCall(client: RawStdio, tool: string): Promise<void> {
  const failure = await client.call(tool, { text: 'x'.repeat(100) })
  if (failure !== null) throw new Error(`a call failed: ${failure}`)
}

function profiling({ profiles }: Settings): string[] {
  return profiles === undefined ? [] : ['--cpu-prof', `--cpu-prof-dir=${profiles}`]
}

/**
 * Renames the CPU.DATE.TIME.PID.THREAD.SEQUENCE.cpuprofile of an ended process to NAME.PID.THREAD.cpuprofile. Thread 0
 * is the main one.
 */
export function nameProfiles({ profiles }: Settings, name: string, pid: number): void {
  if (profiles === undefined || !existsSync(profiles)) return
  for (const file of readdirSync(profiles)) {
    const [kind, , , owner, thread] = file.split('.')
    if (kind === 'CPU' && Number(owner) === pid)
      renameSync(path.join(profiles, file), path.join(profiles, `${name}.${pid}.${thread}.cpuprofile`))
  }
}

/** The mean over the nodes. */
export function residentMiB({ nodes }: LocalCluster): number {
  return nodes.reduce((sum, { pid }) => sum + (residentBytes(pid) ?? Number.NaN), 0) / nodes.length / 2 ** 20
}
