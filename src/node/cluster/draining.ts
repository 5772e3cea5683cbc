import type { HttpListener } from '../../api/http/http-listener.ts'
import { CopiesMissing } from '../../blobs/copies.ts'
import { stateValueBytesMax } from '../../cluster/gossip/limits.ts'
import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { Draining } from '../../features/cluster/drain/draining.ts'
import { closingKey, drainedAtKey, keepsUsersKey, stoppingKey } from '../../features/cluster/drain/draining-members.ts'
import { DrainRequests } from '../../features/cluster/drain/requests.ts'
import { forcedDrainsState } from '../../features/cluster/drain/state.ts'
import { leaveBlockerKey } from '../../features/cluster/node-reports/missing-copies.ts'
import { ServerDrains } from '../../features/servers/management/drains.ts'
import { askForData } from '../../features/servers/management/data-warnings.ts'
import type { Parts } from '../parts.ts'
import { dataWarningParts, observedNodes } from '../servers/servers.ts'

/** Connects the drain lifecycle to the parts that it stops. `parts` is called only after the node has started. */
export function wireDraining(
  base: Parts<'consensus' | 'cluster' | 'traffic' | 'drainingMembers' | 'catchUp' | 'events'>,
  parts: () => Parts<'gateway' | 'servers' | 'selfReport' | 'toolCalls' | 'peers' | 'nodeCommands' | 'drains'>,
  { left, http }: { readonly left: () => void; readonly http: Pick<HttpListener, 'mcpConnections'> },
): Draining {
  const { node, config, traffic, cluster, catchUp, drainingMembers, events, clock, log } = base
  const { leadership } = base.consensus
  // Without a leader nobody starts a replacement, but an election or this node's own leadership transfer is worth
  // waiting for.
  const electionWaitMs = 3 * config.consensus.electionTimeoutMs
  let leaderlessSince = -Infinity
  const trackLeader = (): void => {
    leaderlessSince = base.consensus.status().raft?.leader ? Infinity : Math.min(leaderlessSince, clock.monotonic())
  }
  base.consensus.onStatus(trackLeader)
  trackLeader()
  // A draining node checks this after every call, and the check visits all servers, so its result is cached.
  let known = { index: -1, untilMs: 0, isHeld: false }
  const isHeld = (): boolean => {
    const index = cluster.state.appliedIndex
    const nowMs = clock.monotonic()
    if (index !== known.index || nowMs >= known.untilMs)
      known = {
        index,
        untilMs: nowMs + holdCacheMs,
        isHeld: parts().servers.upstreams.handOverAll() || parts().drains.holds(node).length > 0,
      }
    return known.isHeld
  }
  let leaveBlocker = ''
  const publishLeaveBlocker = (text: string): void => {
    if (text === leaveBlocker) return
    leaveBlocker = text
    parts().peers.gossip.setState(leaveBlockerKey, text.slice(0, stateValueBytesMax))
  }
  const publishDrainedAt = (): void => parts().peers.gossip.setState(drainedAtKey, String(cluster.state.appliedIndex))
  // A drain that is cancelled and repeated within one batch of entries leaves the phase as it is.
  cluster.watch(({ members }) => {
    if (!members || draining.acceptsCalls) return
    draining.reconcile()
    if (draining.accepts === 'nothing') publishDrainedAt()
  })
  const draining = new Draining({
    node,
    limitMs: config.node.drainTimeoutMs,
    traffic,
    sessions: () => parts().gateway.counters().streams,
    connections: () => http.mcpConnections.size,
    hasReplicasToMove: () =>
      clock.monotonic() < leaderlessSince + electionWaitMs && parts().servers.runner.hasReplicasToMove,
    isHeld,
    handOverUsers: () =>
      clock.monotonic() < leaderlessSince + electionWaitMs && parts().servers.upstreams.handOverAll(),
    publishHandOver: (isHandingOver) => parts().peers.gossip.setState(keepsUsersKey, String(isHandingOver)),
    wanted() {
      const drain = cluster.state.drains().get(node) ?? null
      // Leaving is irreversible, and the request may have been cancelled or completed while this node was stopped.
      return drain === 'leave' && !catchUp.isDone ? 'drain' : drain
    },
    successors: () => leadership.successors((other) => drainingMembers.has(other)),
    transferLeadership: (to) => leadership.transfer(to, changeMs),
    publish(how) {
      publishLeaveBlocker('')
      parts().selfReport.draining(how)
      if (how === 'drained') publishDrainedAt()
      events.drainingChanged(node, how)
    },
    publishStop: () => parts().peers.gossip.setState(stoppingKey, 'true'),
    publishClosing: (isClosing) => parts().peers.gossip.setState(closingKey, String(isClosing)),
    keepAlive: (isOn) => http.mcpConnections.keepAlive(isOn),
    abandon() {
      parts().gateway.abandonSessions()
      parts().toolCalls.abandon()
      parts().peers.abandonServed(abandoned(node))
      parts().servers.resumableCalls.abandon()
      parts().servers.suspended.stop()
    },
    async leave() {
      const isForced = cluster.module(forcedDrainsState).tables.nodes.has(node)
      try {
        await parts().nodeCommands.leaveConfiguration(changeMs, isForced)
      } catch (error) {
        publishLeaveBlocker(error instanceof CopiesMissing ? error.message : '')
        throw error
      }
    },
    left,
    clock,
    log,
  })
  return draining
}

/** Connects the requests of operators to what the servers need of a drain. */
export function wireDrainRequests(
  parts: Parts<'cluster' | 'drainingMembers' | 'draining' | 'servers' | 'peers' | 'selfChecks' | 'nodeCommands'>,
): DrainRequests {
  const { cluster, nodeCommands } = parts
  const { registry, replicas, placement, bindings } = parts.servers
  return new DrainRequests({
    nodeCommands,
    requested: () => cluster.state.drains(),
    forced: cluster.module(forcedDrainsState),
    servers: new ServerDrains({
      registry,
      replicas,
      placement,
      clock: parts.clock,
      nodes: () => observedNodes(parts),
      usersWithState: (server, node) => bindings.processes.countOn(server, node),
      askForData: (server, node) => askForData(dataWarningParts(parts), server, node),
    }),
  })
}

const holdCacheMs = 100

/** Timeout of one leadership transfer or configuration change. A drain retries both. */
const changeMs = 5000

function abandoned(node: NodeId): OperatingError {
  return new OperatingError('outcome-unknown', `node ${node} was drained and ended the call; it may have been done`)
}
