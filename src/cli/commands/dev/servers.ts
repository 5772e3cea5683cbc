/** Reports the servers of `quorate dev` that fail to start, with the reason and their last stderr lines. */
import type { ApiClient } from '../../../api/client/client.ts'
import type { Config } from '../../../config/schema.ts'
import { allServersOf, upstreamServersOf } from '../../../config/servers.ts'
import { serverList, serverLogs, type ServerView } from '../../../features/servers/management/operations.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import type { StartedNode } from './startup.ts'
import { sayStderr, stderrExcerpt } from '../../printers/stderr-excerpt.ts'
import { oneLine, say, warn, type Terminal } from '../../printers/terminal.ts'

export type DevCluster = {
  readonly terminal: Terminal
  readonly config: Config
  /** The nodes that are ready. */
  readonly processes: readonly StartedNode[]
  readonly client: ApiClient
  /** Aborted when `dev` stops. */
  readonly signal: AbortSignal
}

/** Resolves when every server has started, failed or found no node. A download can take minutes. Never rejects. */
export async function reportServers(cluster: DevCluster): Promise<void> {
  const { terminal, client, signal } = cluster
  const configured = new Set<string>(allServersOf(cluster.config).map(({ name }) => name))
  const pending = expectedReplicas(cluster)
  const blockedSince = new Map<string, number>()
  const startedAt = performance.now()
  let ready = 0
  let added = 0
  for (let round = 0; pending.size > 0 && !signal.aborted; round += 1) {
    await pause(Math.min(20 * round, 2000), { signal })
    try {
      const { servers } = await client.call(serverList, {})
      added = servers.filter(({ name }) => !configured.has(name)).length
      for (const server of servers) {
        const settled = server.replicas.filter((each) => isSettled(each, performance.now() - startedAt))
        const blocked = server.pending?.blocked === true ? server.pending : null
        const since = blockedSince.get(server.name) ?? performance.now()
        if (blocked === null) blockedSince.delete(server.name)
        else blockedSince.set(server.name, since)
        const expected = pending.get(server.name)
        if (expected === undefined) continue
        if (settled.length < expected) {
          if (blocked === null || performance.now() - since < blockedGraceMs) continue
          if (settled.length + blocked.count < (server.desiredReplicas ?? 0)) continue
          warn(
            terminal,
            `server "${server.name}" cannot place ${blocked.count} of its replicas: ${oneLine(blocked.reason)}`,
          )
        }
        pending.delete(server.name)
        if (server.isServing) ready += 1
        await reportFailure(cluster, { ...server, replicas: settled })
      }
    } catch (error) {
      if (signal.aborted || (error instanceof OperatingError && error.retry !== 'never')) continue
      return warn(terminal, `cannot check the servers: ${describeError(error)}`)
    }
  }
  const others = added === 0 ? '' : `, not counting ${added} that you added; see "quorate server list"`
  if (configured.size > 0 && !signal.aborted) say(terminal, `${ready} of ${configured.size} servers are ready${others}`)
}

/** The records of an earlier run say `failed` until their nodes are linked and have reported again. */
function isSettled({ status, cause }: ServerView['replicas'][number], waitedMs: number): boolean {
  if (status !== 'failed') return status !== 'starting'
  return cause === 'failed' || (cause === 'unreachable' && waitedMs > unreachableGraceMs)
}

const unreachableGraceMs = 30_000

/** A replica also looks blocked while the node that will take it is still joining. */
const blockedGraceMs = 2000

/** The number of replicas to wait for, by server. Warns about servers that no node can run. */
function expectedReplicas({ terminal, config, processes }: DevCluster): Map<string, number> {
  const counts = new Map<string, number>()
  for (const { node } of processes)
    for (const { name, placement } of upstreamServersOf(config, { ...config.node.labels, node: node.id }))
      counts.set(
        name,
        Math.min((counts.get(name) ?? 0) + 1, placement.replicas ?? (placement.exclusive ? 1 : Infinity)),
      )
  for (const { name, placement } of allServersOf(config))
    if (!counts.has(name))
      warn(
        terminal,
        `server "${name}" has no place to run: no ready node matches placement.where ${JSON.stringify(placement.where)}`,
      )
  return counts
}

async function reportFailure({ terminal, client }: DevCluster, { name, replicas }: ServerView): Promise<void> {
  const failed = replicas.filter(({ status }) => status === 'failed')
  const [first] = failed
  if (first === undefined) return
  warn(terminal, `server "${name}" failed on ${failed.map(({ node }) => node).join(', ')}: ${oneLine(first.reason)}`)
  const { lines } = await client.call(serverLogs, { name, node: first.node })
  sayStderr(terminal, name, stderrExcerpt(lines.map(({ text }) => text)))
}
