/** What it costs to start a node, to keep it, to give it many servers, and to ask for its status. */
import { fileURLToPath } from 'node:url'
import { execFile } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { waitFor } from '../../../test/wait.ts'
import { scriptCommand } from '../../lib/child-script.ts'
import { startLocalCluster, type LocalCluster } from '../../lib/local-cluster.ts'
import { timeRegistration } from '../lib/many-servers.ts'
import { api } from '../../lib/workflow-api.ts'
import { timed } from '../lib/workflow-bed.ts'
import type { Benchmark } from './comparison.ts'
import { drive } from './loads.ts'
import { callers } from './rates.ts'
import { residentMiB, startCluster, startRawServer } from './systems.ts'
import { cpuUsOf } from './threads.ts'

const idleMs = 30_000
/** Faster polling takes CPU from the nodes that are starting. */
const pollMs = 25

export const start: Benchmark = {
  figures: [
    { key: 'readyCpuMs', label: 'CPU of a node until ready, ms' },
    { key: 'writeMs', label: 'Restart of three nodes to the first write, ms' },
    { key: 'writeCpuMs', label: '  CPU of each until then, ms' },
  ],
  rounds: 7,
  async prepare(cli, settings) {
    const cluster = await startCluster(cli, settings)
    const killAll = (): Promise<unknown> => Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')))
    const restartAll = (): Promise<unknown> => Promise.all(cluster.nodes.map((node) => node.restart()))
    const write = (): Promise<unknown> => api(cluster.node('n1'), 'PUT /v1/kv/start', 1).catch(() => false)
    await killAll()
    return {
      async sample() {
        await restartAll()
        const readyCpuMs = cpuMsOf(cluster) / cluster.nodes.length
        await killAll()
        const [, writeMs] = await Promise.all([restartAll(), timed(() => waitFor('a write', write, 60_000, pollMs))])
        const writeCpuMs = cpuMsOf(cluster) / cluster.nodes.length
        await killAll()
        return { readyCpuMs, writeMs, writeCpuMs }
      },
    }
  },
}

/** A node with 20 servers restarts, and a client at once calls the one that would start last. */
export const firstCall: Benchmark = {
  figures: [
    { key: 'firstCallMs', label: 'First call after a restart with 20 servers, ms' },
    { key: 'allMs', label: '  Until all have answered a call, ms' },
  ],
  rounds: 5,
  async prepare(cli, settings) {
    const script = import.meta.resolve('@modelcontextprotocol/server-everything/dist/index.js')
    const server = { command: process.execPath, args: [fileURLToPath(script), 'stdio'] }
    const names = Array.from({ length: 20 }, (_, at) => `s${at + 10}`)
    const servers = Object.fromEntries(names.map((name) => [name, server]))
    const node = (await startCluster(cli, settings, { nodes: 1, servers })).node('n1')
    const call = (name: string): Promise<unknown> =>
      api(node, `POST /v1/tools/${name}__echo/call`, { arguments: { message: 'hello' } })
    await node.kill('SIGTERM')
    return {
      async sample() {
        await node.restart()
        const firstCallMs = await timed(() => call('s29'))
        const restMs = await timed(() => Promise.all(names.map(call)))
        await node.kill('SIGTERM')
        return { firstCallMs, allMs: firstCallMs + restMs }
      },
    }
  },
}

/**
 * All builds idle at the same time. In the second cluster, each node runs two stdio servers and has just served calls
 * to them.
 */
export const memory: Benchmark = {
  figures: [
    { key: 'idle', label: 'Idle RSS of a node, MiB' },
    { key: 'idleCpu', label: '  Its CPU, ms a second' },
    { key: 'working', label: 'RSS with two servers at work, MiB' },
    { key: 'rested', label: '  30 s after their last call, MiB' },
  ],
  rounds: 1,
  async prepare(cli, settings) {
    const server = scriptCommand('raw-server', 'stdio')
    const empty = await startCluster(cli, settings)
    const busy = await startCluster(cli, settings, { servers: { one: server, two: server } })
    await sleep(idleMs / 2)
    const before = cpuMsOf(empty)
    const ms = await timed(() => sleep(idleMs / 2))
    const idleCpu = ((cpuMsOf(empty) - before) * 1000) / ms / empty.nodes.length
    const idle = residentMiB(empty)
    for (const node of busy.nodes)
      for (const tool of ['one__echo', 'two__echo'])
        await drive({ clients: await callers(node, { tool, sessions: 4 }, settings) }, 500)
    const working = residentMiB(busy)
    await sleep(idleMs)
    const rested = residentMiB(busy)
    return { sample: () => Promise.resolve({ idle, idleCpu, working, rested }) }
  },
}

/** One client registers HTTP servers one after the other, as a script would, until all three nodes list their tools. */
export const register: Benchmark = {
  figures: [
    { key: 'ms', label: 'Registering and listing, ms for each server' },
    { key: 'cpuMs', label: '  CPU of all nodes for each, ms' },
  ],
  rounds: 1,
  async prepare(cli, settings) {
    const entry = { url: await startRawServer(settings) }
    const { servers: count } = settings
    return {
      async sample() {
        const cluster = await startLocalCluster({ nodes: 3, cli })
        try {
          const before = cpuMsOf(cluster)
          const ms = await timeRegistration(cluster, { entry, count, clients: 1 })
          return { ms: ms / count, cpuMs: (cpuMsOf(cluster) - before) / count }
        } finally {
          await cluster.stop()
        }
      },
    }
  },
}

export const status: Benchmark = {
  figures: [{ key: 'cpuMs', label: 'CPU of quorate status, ms' }],
  rounds: 15,
  async prepare(cli, settings) {
    const { url } = (await startCluster(cli, settings)).node('n1')
    // The shell's `time` counts the whole process, its exit included.
    const script = 'TIMEFORMAT="%3U %3S"; time "$@"'
    const args = ['-c', script, 'bash', process.execPath, cli, 'status', '--url', url]
    return {
      async sample() {
        const { stderr } = await promisify(execFile)('bash', args, { env: { ...process.env, LC_ALL: 'C' } })
        const [user = 0, system = 0] = stderr.trim().split(/\s/).slice(-2).map(Number)
        return { cpuMs: (user + system) * 1000 }
      },
    }
  },
}

function cpuMsOf(cluster: LocalCluster): number {
  return cpuUsOf(cluster.nodes.map(({ pid }) => pid)) / 1000
}
