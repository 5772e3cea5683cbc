/**
 * Three etcd processes on loopback that log only warnings and otherwise have default settings. They end on `stop` or
 * with this process.
 */
import { spawn } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import path from 'node:path'
import { freePorts } from '../../lib/free-ports.ts'
import { waitFor } from '../../../test/wait.ts'

const readyMs = 20_000
const requestMs = 2000

export type EtcdCluster = {
  readonly pids: readonly number[]
  /** HOST:PORT of each, the leader first. */
  readonly targets: () => Promise<readonly string[]>
  /** As the binary reports it. */
  readonly version: string
  stop(): Promise<void>
}

/** `front` puts a proxy before a member's peer port, and returns the proxy's port. */
export async function startEtcd(
  program: string,
  dir: string,
  { nodes, front }: { readonly nodes: number; readonly front?: (port: number) => Promise<number> },
): Promise<EtcdCluster> {
  const ports = await freePorts(nodes * 2)
  const names = Array.from({ length: nodes }, (_, at) => `e${at + 1}`)
  const peerUrl = (at: number): string => `http://127.0.0.1:${ports[at * 2 + 1]}`
  const clientUrl = (at: number): string => `http://127.0.0.1:${ports[at * 2]}`
  const fronts = await Promise.all(names.map(async (_, at) => front?.(ports[at * 2 + 1] ?? 0)))
  const advertisedUrl = (at: number): string => `http://127.0.0.1:${fronts[at] ?? ports[at * 2 + 1]}`
  const cluster = names.map((name, at) => `${name}=${advertisedUrl(at)}`).join(',')
  const log = openSync(path.join(dir, 'etcd.log'), 'a')
  const children = names.map((name, at) =>
    spawn(
      program,
      Object.entries({
        name: name,
        'data-dir': path.join(dir, name),
        'listen-client-urls': clientUrl(at),
        'advertise-client-urls': clientUrl(at),
        'listen-peer-urls': peerUrl(at),
        'initial-advertise-peer-urls': advertisedUrl(at),
        'initial-cluster': cluster,
        logger: 'zap',
        'log-level': 'warn',
        'log-outputs': 'stderr',
      }).flatMap(([option, value]) => [`--${option}`, value]),
      { stdio: ['ignore', log, log] },
    ),
  )
  closeSync(log)
  let failure: string | null = null
  for (const child of children) child.once('error', (error) => (failure = error.message))
  const endAll = (): void => {
    for (const child of children) child.kill('SIGKILL')
  }
  process.once('exit', endAll)
  const stop = async (): Promise<void> => {
    endAll()
    await waitFor(
      'etcd to end',
      () => children.every((child) => child.exitCode ?? child.signalCode ?? failure),
      readyMs,
    )
    process.off('exit', endAll)
  }
  const findLeader = (): Promise<{ leader: number; version: string }> =>
    waitFor(
      () => `etcd to elect a leader; its log is ${path.join(dir, 'etcd.log')}`,
      async () => {
        if (failure !== null) throw new Error(`etcd did not start: ${failure}`)
        const states = await Promise.all(names.map((_, at) => statusOf(clientUrl(at))))
        const leader = states.findIndex((state) => state !== null && state.leader === state.self)
        return leader === -1 ? null : { leader, version: states[leader]?.version ?? '' }
      },
      readyMs,
    )
  try {
    const found = await findLeader()
    return {
      pids: children.map((child) => child.pid ?? 0),
      async targets() {
        const { leader } = await findLeader()
        return [...new Set([leader, ...names.keys()])].map((at) => `127.0.0.1:${ports[at * 2]}`)
      },
      version: found.version,
      stop,
    }
  } catch (cause) {
    await stop()
    throw cause
  }
}

async function statusOf(url: string): Promise<{ self: string; leader: string; version: string } | null> {
  try {
    const signal = AbortSignal.timeout(requestMs)
    const response = await fetch(`${url}/v3/maintenance/status`, { method: 'POST', body: '{}', signal })
    const body = (await response.json()) as { header?: { member_id?: string }; leader?: string; version?: string }
    return { self: body.header?.member_id ?? '', leader: body.leader ?? '', version: body.version ?? '' }
  } catch {
    return null
  }
}
