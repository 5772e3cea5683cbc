/** The alert rules, as functions from observations to the conditions that hold. */
import type { AlertRules } from '../../../../config/sections/alerts.ts'
import { describeLinkFault, type LinkFault } from '../../../../model/cluster/links.ts'
import type { Amounts } from '../../../../model/server/routing-policy.ts'
import type { Pool } from '../../../../process/pool.ts'
import type { Incident } from '../../../../process/resources/incidents.ts'
import { percentile, type Cell } from '../../history/core/frame.ts'
import type { ServerView } from '../../../servers/management/operations.ts'
import { mebibytes } from '../../../../std/text/bytes.ts'
import type { Condition } from './tracker.ts'
import { describeFailingCalls } from '../../../../model/server/failing-calls.ts'

export function noQuorum(seen: QuorumObservation): Condition[] {
  if (seen.hasLeader) return []
  const { voters, reachableVoters, node, cluster } = seen
  const detail = voters === 0 ? 'the cluster has not formed' : `it reaches ${reachableVoters} of ${voters} voters`
  return [{ rule: 'no_quorum', subject: cluster, message: `node ${node} has no leader: ${detail}` }]
}

export type QuorumObservation = {
  readonly cluster: string
  readonly node: string
  readonly hasLeader: boolean
  readonly voters: number
  readonly reachableVoters: number
}

/** A node that an operator has drained is expected to stop. */
export function nodesDown(
  self: string,
  nodes: readonly { id: string; isReachable: boolean; isDrained: boolean; downSince?: number | null }[],
): Condition[] {
  return nodes
    .filter(({ isReachable, isDrained }) => !isReachable && !isDrained)
    .map(({ id, downSince = null }) => ({
      rule: 'node_down',
      subject: id,
      message: `node ${id} is unreachable from node ${self}`,
      ...(downSince !== null && { since: downSince }),
    }))
}

export function linksDown(faults: readonly LinkFault[]): Condition[] {
  return faults.map((fault) => ({
    rule: 'link_down',
    subject: `${fault.from}/${fault.to}/${fault.port}`,
    message: describeLinkFault(fault),
  }))
}

export type ServerObservation = Pick<ServerView, 'name' | 'disabled' | 'pending' | 'problem'> & {
  readonly replicas: readonly Pick<ServerView['replicas'][number], 'node' | 'status' | 'health' | 'reason' | 'cause'>[]
  /** No replica has been ready yet. */
  readonly isNew?: boolean
  /** It is new, and a node has given up starting it. Its start on the next node is then no first start. */
  readonly hasFailedToStart?: boolean
}

/**
 * Fires for a server that does not serve, or whose serving replicas all fail their health checks. A slow first start is
 * not an outage, but the restart of a server that `wasDown` does not end one.
 */
export function serversDown(servers: readonly ServerObservation[], wasDown: (server: string) => boolean): Condition[] {
  return servers.flatMap(
    ({ name, disabled, pending, problem, replicas: all, isNew, hasFailedToStart }): Condition[] => {
      // `node_down` reports those, and the start goes on elsewhere.
      const replicas =
        isNew === true && all.some(({ status }) => status === 'starting') ? all.filter((each) => !isAway(each)) : all
      if (disabled || (problem === null && replicas.some(({ health }) => health === 'healthy'))) return []
      if (replicas.length === 0 && pending === null) return []
      const isStarting =
        replicas.every(({ status }) => status === 'starting') && (replicas.length > 0 || pending?.blocked === false)
      if (isStarting && hasFailedToStart !== true && !wasDown(name)) return []
      const unhealthy = replicas.find(({ health }) => health === 'unhealthy')
      const reason = problem ?? `on ${unhealthy?.node}: ${unhealthy?.reason}`
      return [{ rule: 'server_down', subject: name, message: `server ${name} has no healthy replica (${reason})` }]
    },
  )
}

const isAway = ({ cause }: ServerObservation['replicas'][number]): boolean =>
  cause === 'unreachable' || cause === 'unreported'

/**
 * Finds the `server_down` conditions. It remembers which servers are only waiting for a node for their first start,
 * because their condition ends as soon as that start continues.
 */
export class ServerOutages {
  #waiting: ReadonlySet<string> = new Set()

  conditions(servers: readonly ServerObservation[], open: ReadonlySet<string>): Condition[] {
    const wasDown = (server: string): boolean => open.has(server) && !this.#waiting.has(server)
    const conditions = serversDown(servers, wasDown)
    const waiting = servers.filter(
      ({ name, isNew, replicas }) =>
        isNew === true && !wasDown(name) && replicas.every(({ cause }) => cause !== 'failed'),
    )
    this.#waiting = new Set(waiting.map(({ name }) => name))
    return conditions
  }
}

export function callsFailing(servers: readonly { server: string; since: number }[]): Condition[] {
  return servers.map(({ server, since }) => ({
    rule: 'server_calls_failing',
    subject: server,
    message: describeFailingCalls(server).message,
    since,
  }))
}

export function highLatency(
  node: string,
  calls: ReadonlyMap<string, Cell>,
  rule: AlertRules['high_latency'],
): Condition[] {
  const thresholds = new Map(Object.entries(rule.servers))
  return [...calls].flatMap(([server, cell]): Condition[] => {
    const thresholdMs = thresholds.get(server) ?? rule.thresholdMs
    const latencyMs = Math.round(percentile(cell, 0.95) ?? 0)
    if ((cell['count'] ?? 0) < rule.callsMin || latencyMs <= thresholdMs) return []
    const message = `p95 latency of server ${server} through node ${node} is ${latencyMs} ms (threshold ${thresholdMs} ms)`
    return [{ rule: 'high_latency', subject: server, message }]
  })
}

/**
 * A node whose processes are all in use evicts none, and refuses the next user instead. That is worse, so its message
 * wins.
 */
export function processesEvicted(
  node: string,
  { evictions, refusedAt }: Pick<Pool, 'evictions' | 'refusedAt'>,
  sinceMs: number,
): Condition[] {
  const moreMemory = 'raise node.processMemory or add a node'
  const messages = new Map<string, string>()
  for (const [server, { last, lastAt }] of evictions) {
    const remedy = last === 'isolatedMax' ? 'raise its isolatedMax' : moreMemory
    if (lastAt >= sinceMs)
      messages.set(
        server,
        `node ${node} has ended idle users' processes of server ${server} to free capacity; ${remedy}`,
      )
  }
  for (const [server, at] of refusedAt)
    if (at >= sinceMs)
      messages.set(server, `node ${node} has had no capacity for a user of server ${server}; ${moreMemory}`)
  return [...messages].map(([subject, message]) => ({ rule: 'processes_evicted', subject, message }))
}

/** The processes that were ended to protect the node. The latest of a server comes last, and so gives the message. */
export function processesStopped(node: string, stops: readonly Incident[], sinceMs: number): Condition[] {
  return stops
    .filter(({ at }) => at >= sinceMs)
    .sort((a, b) => a.at - b.at)
    .map((stop) => ({ rule: 'processes_evicted', subject: stop.server, message: describeIncident(node, stop) }))
}

export function serversGrowing(node: string, warnings: readonly Incident[]): Condition[] {
  return warnings.map((warning) => ({
    rule: 'resource_exhaustion',
    subject: `${node}/${warning.resource}/${warning.server}`,
    message: describeIncident(node, warning),
    isUrgent: true,
  }))
}

function describeIncident(node: string, { server, isInstall, text }: Incident): string {
  return `${isInstall ? 'the install' : 'a process'} of server ${server} on node ${node} ${text}`
}

export function nodeOverloaded(
  node: string,
  lastShed: { readonly caller: string; readonly atMs: number } | null,
  sinceMs: number,
): Condition[] {
  if (lastShed === null || lastShed.atMs < sinceMs) return []
  const message = `node ${node} cannot keep up, and has refused requests of ${lastShed.caller}; give its role a rateLimit, or spread the load over more nodes`
  return [{ rule: 'node_overloaded', subject: node, message }]
}

export type ResourceObservation = {
  /** Measured use and its limit, by `cpu`, `memory` and `heap`. */
  readonly measured: Readonly<Record<string, { readonly used: number; readonly limit: number }>>
  readonly capacity: Amounts
  readonly inUse: Amounts
  readonly queued: number
  readonly diskFreeBytes: number | null
  readonly isDiskFull: boolean
}

export function resourcesExhausted(
  node: string,
  seen: ResourceObservation,
  rule: AlertRules['resource_exhaustion'],
): Condition[] {
  const found: Condition[] = []
  const report = (resource: string, text: string): void =>
    void found.push({ rule: 'resource_exhaustion', subject: `${node}/${resource}`, message: `node ${node} ${text}` })
  const isHigh = (used: number, limit: number): boolean => limit > 0 && used * 100 >= limit * rule.thresholdPercent
  for (const [name, { used, limit }] of Object.entries(seen.measured))
    if (isHigh(used, limit)) report(name, `uses ${Math.round((used * 100) / limit)}% of its ${name}`)
  for (const [name, used] of Object.entries(seen.inUse)) {
    const limit = seen.capacity[name] ?? 0
    if (isHigh(used, limit)) report(name, `has ${used} of ${limit} ${name} held by calls; queued calls: ${seen.queued}`)
  }
  if (seen.isDiskFull) report('disk', 'has a full disk and cannot store writes')
  else if (seen.diskFreeBytes !== null && seen.diskFreeBytes < rule.diskFreeBytesMin)
    report('disk', `has ${mebibytes(seen.diskFreeBytes, Math.floor)} of disk space left`)
  return found
}
