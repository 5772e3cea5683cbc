/**
 * The test bed for call benchmarks: a raw server over HTTP and stdio, a stdio server on the official SDK, a bare relay
 * for each, a cluster that runs the servers on n1, and the paths from a client to them. It stops everything that it
 * started.
 */
import type { ChildProcess } from 'node:child_process'
import { forkScript, forkServer, scriptCommand } from '../../lib/child-script.ts'
import { freePorts } from '../../lib/free-ports.ts'
import type { LoadMessage, LoadPlan, LoadResult } from '../../lib/load.ts'
import { startLocalCluster, type LocalCluster } from '../../lib/local-cluster.ts'
import { cpuMs } from '../../lib/processes.ts'
import { callTool, createAgent, openSession } from '../../lib/raw-mcp.ts'
import type { StdioCommand } from '../../lib/raw-stdio.ts'
import { waitFor } from '../../../test/wait.ts'

/** One path from the client to a server. */
export type CallPath = {
  readonly name: string
  readonly target: LoadPlan['target']
  readonly tool: string
  /** The names of the baseline paths to the same server: direct, and through a bare relay. */
  readonly direct: string
  readonly relay: string
  /** Set on a stateless path: the name of the same path with sessions. */
  readonly withSessions?: string
  /** The name and pid of each process between client and server. */
  readonly between: readonly { readonly name: string; pid(): number }[]
}

/** `cpuUs` is the CPU time per call of each process in between, including the nodes' heartbeats. */
export type Measurement = LoadResult & { readonly cpuUs: Readonly<Record<string, number>> }

export type CallsBed = { readonly cluster: LocalCluster; readonly paths: readonly CallPath[]; stop(): Promise<void> }

const catalogMs = 20_000
/** Time to start the process, open the sessions and finish the last calls, on top of warm-up and measurement. */
const loadSlackMs = 60_000
const sessionsMax = 20_000

export async function startBed(options: {
  nodes: number
  cli?: string
  config?: Readonly<Record<string, object>>
  nodeArgs?: readonly string[]
}): Promise<CallsBed> {
  const ports = await freePorts(4)
  const [serverPort = 0, relayPort = 0, rawRelayPort = 0, sdkRelayPort = 0] = ports
  const children: ChildProcess[] = []
  const raw = scriptCommand('raw-server', 'stdio')
  const sdk = scriptCommand('bench/sdk-stdio-server')
  const url = mcpAt(serverPort)
  const stopChildren = (): void => {
    for (const child of children) child.disconnect()
  }
  const start = async (name: string, ...args: string[]): Promise<CallPath['between'][number]> => {
    const child = await forkServer(name, ...args)
    children.push(child)
    return { name: 'relay', pid: () => child.pid ?? 0 }
  }
  try {
    await start('raw-server', 'http', String(serverPort))
    const relay = await start('bench/bare-relay', String(relayPort), String(serverPort))
    const rawRelay = await start('bench/stdio-relay', String(rawRelayPort), raw.command, ...raw.args)
    const sdkRelay = await start('bench/stdio-relay', String(sdkRelayPort), sdk.command, ...sdk.args)
    const placement = { where: { node: 'n1' } }
    const cluster = await startLocalCluster({
      ...options,
      servers: { http: { url, placement }, stdio: { ...raw, placement }, sdk: { ...sdk, placement } },
      config: { log: { level: 'warn' }, mcp: { sessionsMax }, ...options.config },
    })
    const n1 = { name: 'n1', pid: () => cluster.node('n1').pid }
    const last = cluster.nodes.at(-1) ?? cluster.node('n1')
    const entry = { name: last.id, pid: () => last.pid }
    const one = cluster.node('n1').mcpUrl
    const waysTo = (
      server: string,
      [direct, relayUrl, relay]: readonly [string | StdioCommand, string, CallPath['between'][number]],
      suffix: string,
    ): CallPath[] => {
      const names = { direct: `direct${suffix}`, relay: `bare relay${suffix}` }
      const behind = `${server}__echo`
      const plain = { ...names, tool: 'echo', between: [] }
      return [
        ...(typeof direct === 'string'
          ? [{ ...plain, name: names.direct, target: direct }]
          : [
              { ...plain, name: names.direct, target: { ...direct, processes: 'each' as const } },
              { ...plain, name: `one pipe${suffix}`, target: { ...direct, processes: 'one' as const } },
            ]),
        { ...names, name: names.relay, target: relayUrl, tool: 'echo', between: [relay] },
        { ...names, name: `one node${suffix}`, target: one, tool: behind, between: [n1] },
        { ...names, name: `two nodes${suffix}`, target: last.mcpUrl, tool: behind, between: [entry, n1] },
      ]
    }
    const paths = [
      ...waysTo('http', [url, mcpAt(relayPort), relay], ''),
      ...waysTo('stdio', [raw, mcpAt(rawRelayPort), rawRelay], ' to raw stdio'),
      ...waysTo('sdk', [sdk, mcpAt(sdkRelayPort), sdkRelay], ' to SDK stdio'),
    ]
    for (const { target, tool } of paths) if (typeof target === 'string') await waitCallable(target, tool)
    for (const path of paths.filter(({ name }) => /^(?:one node|two nodes)(?: to raw stdio)?$/.test(name)))
      paths.push({ ...path, name: `${path.name} stateless`, withSessions: path.name })
    const stop = async (): Promise<void> => {
      await cluster.stop()
      stopChildren()
    }
    return { cluster, paths, stop }
  } catch (cause) {
    stopChildren()
    throw cause
  }
}

function mcpAt(port: number): string {
  return `http://127.0.0.1:${port}/mcp`
}

export function pathNamed(bed: CallsBed, name: string): CallPath {
  const path = bed.paths.find((path) => path.name === name)
  if (path === undefined) throw new Error(`there is no path ${name}: ${bed.paths.map(({ name }) => name).join(', ')}`)
  return path
}

export type LoadOptions = Pick<LoadPlan, 'bytes' | 'sessions' | 'warmupMs' | 'measureMs' | 'callsMax'>

export function measure(path: CallPath, options: LoadOptions): Promise<Measurement> {
  const child = forkScript('load')
  return new Promise<Measurement>((resolve, reject) => {
    let before = new Map<string, number>()
    const limit = setTimeout(
      () => {
        child.kill('SIGKILL')
        reject(new Error(`the load on ${path.name} did not end in time`))
      },
      options.warmupMs + options.measureMs + loadSlackMs,
    )
    child.once('exit', () => {
      clearTimeout(limit)
      reject(new Error(`the load on ${path.name} ended without a result`))
    })
    child.on('message', (message: LoadMessage) => {
      if (message.kind === 'measuring') before = cpuOf(path)
      else if (message.kind === 'failed') reject(new Error(`${path.name}: ${message.reason}`))
      else {
        const after = cpuOf(path)
        const perCall = (name: string): number =>
          (((after.get(name) ?? 0) - (before.get(name) ?? 0)) * 1000) / message.result.calls
        const cpuUs = Object.fromEntries(path.between.map(({ name }) => [name, perCall(name)]))
        resolve({ ...message.result, cpuUs })
      }
    })
    child.send({
      target: path.target,
      tool: path.tool,
      isStateless: path.withSessions !== undefined,
      ...options,
    } satisfies LoadPlan)
  })
}

function cpuOf(path: CallPath): Map<string, number> {
  return new Map(path.between.map((part) => [part.name, cpuMs(part.pid()) ?? Number.NaN]))
}

export async function waitCallable(url: string, tool: string): Promise<void> {
  const agent = createAgent(1)
  let last = ''
  const probe = async (): Promise<boolean> => {
    const session = await openSession(url, agent)
    const wrong = await callTool(session, { id: 1, name: tool, arguments: { text: '' } })
    last = wrong ?? ''
    return wrong === null
  }
  try {
    await waitFor(() => `${tool} at ${url}: ${last}`, probe, catalogMs)
  } finally {
    await agent.destroy()
  }
}
