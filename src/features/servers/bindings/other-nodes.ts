/**
 * When a replica leaves a node, in a drain or a move, replica/mover.ts hands its users over to other nodes. This file
 * implements `OtherNodes`, through which the mover reaches those nodes.
 *
 * A user's calls go to the node that the user's pin names (pins.ts), even if the replica there is leaving. So another
 * node is asked to start the user's process, and the pin moves only when that process is ready. A user whom no node
 * takes stays until the replica ends, and is then routed anew.
 *
 * A replica that tries a new version of a personal server also finds the other nodes' users here.
 */
import pLimit from 'p-limit'
import { preferredNode } from '../../../mcp/routing/choose.ts'
import type { View } from '../../../mcp/routing/view.ts'
import type { ActiveUser } from '../../../mcp/upstream/server/connections.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { effectiveAffinity } from '../../../model/server/routing-policy.ts'
import { hasUserVolumes } from '../../../model/server/volume.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import { notHere } from '../../../replica/calls.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import type { OtherNodes } from '../../../replica/mover.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import { pause } from '../../../std/pause.ts'
import { awaitsTurn } from '../registry/during-update.ts'
import type { Registry } from '../registry/registry.ts'
import type { PinTable } from './pins.ts'
import { startTimeoutsMax } from '../../../process/start-turns.ts'

export type OtherNodesOptions = {
  readonly view: View
  readonly isStopping: () => boolean
  readonly pins: PinTable<string>
  readonly registry: Pick<Registry, 'entries' | 'state'>
  readonly replicas: Pick<LocalReplicas, 'definition' | 'get'>
  readonly rpc: Rpc
  /** The other nodes that are reachable now. */
  readonly peers: () => readonly NodeId[]
  readonly clock: Clock
  readonly log: Log
}

export function reachOtherNodes(options: OtherNodesOptions): OtherNodes {
  const { view, isStopping, pins, registry, replicas, rpc, peers, clock, log } = options
  const limit = pLimit(startsMax)
  rpc.handle(startProcess, async ({ server, user }) => {
    const replica = replicas.get(server)
    const expectsUsers = (): boolean => isLeavingAnotherNode(server)
    const failure = replica === undefined ? notHere(server).error : await replica.startFor(user, expectsUsers)
    if (failure !== null) throw failure
    return null
  })
  rpc.handle(latestUsers, (server) => replicas.get(server)?.latestUsers() ?? [])

  /** Whether a replica on another node is leaving, but still takes the calls of the users who are pinned to it. */
  function isLeavingAnotherNode(server: ServerName): boolean {
    return view
      .replicasOf(server)
      .some((each) => each.node !== view.self && view.accepts(each) && view.avoids(server, each.node, undefined))
  }

  /**
   * Tries up to `pinTriesMax` times to move the pin. A leader that leaves causes an election, which can lose the
   * command. The user's next call would then come to this node, and take the volume back.
   */
  async function movePin(route: string, server: ServerName, node: NodeId): Promise<void> {
    for (let tries = 1; tries <= pinTriesMax; tries += 1) {
      await pins.move(route, server, node)
      if (pins.pinOf(route, server) === node) return
      await pause(pinRetryMs, { clock })
    }
  }

  async function start(node: NodeId, server: ServerName, user: ActiveUser, cancelled: AbortSignal): Promise<boolean> {
    if (cancelled.aborted) return false
    // The other node times the start, which may wait for its turn there. If that node dies, its link closes.
    const timeoutMs =
      Math.min(startWaitMaxMs, startTimeoutsMax * (replicas.definition(server)?.startTimeoutMs ?? 0)) + answerMs
    // The new process takes the volume from the old one, so the calls must come first. The start keeps its slot after
    // the old one has ended.
    const takesVolume = hasUserVolumes(replicas.definition(server))
    if (takesVolume) await movePin(callerKeys.affinity(user.context) ?? '', server, node)
    try {
      await rpc.request(node, startProcess, { server, user }, { timeoutMs, ...(!takesVolume && { signal: cancelled }) })
      return true
    } catch (error) {
      log[error instanceof OperatingError ? 'debug' : 'error']('user-not-taken', { server, node, error })
      return false
    }
  }

  return {
    async latestUsersOf(server) {
      const asked = peers().map((node) =>
        rpc.request(node, latestUsers, server, { timeoutMs: answerMs }).catch(() => []),
      )
      const users = (await Promise.all(asked)).flat()
      return [...new Map(users.map((user) => [callerKeys.account(user.context), user])).values()]
    },
    targetsOf(server) {
      const isLeaving = (node: NodeId): boolean => view.avoids(server, node, undefined)
      if (view.conditionOf(view.self) === 'closed' || !isLeaving(view.self)) return null
      const entry = registry.entries.get(server)
      const ready = view
        .replicasOf(server)
        .flatMap((each) => (view.accepts(each) && !isLeaving(each.node) ? each.node : []))
      // A user who moved to a node that an update has not reached would step back a version, or lose a process twice.
      const isDue = (node: NodeId): boolean => awaitsTurn(entry, node)
      const expectsMore = ((entry?.rollout?.targets ?? []) as NodeId[]).some(
        (node) => isDue(node) && view.conditionOf(node) === 'serving' && node !== view.self,
      )
      return { others: expectsMore ? ready.filter((node) => !isDue(node)) : ready, expectsMore }
    },
    routeOf(server, { key, context, owner, isAtWork }, endsSessions) {
      const definition = replicas.definition(server)
      // A node that stops may be back before an idle user's next call, with that user's files.
      if (isStopping() && !(isAtWork && definition && sharingOf(definition).keepsUserState)) return null
      const followsPrincipal = definition !== undefined && effectiveAffinity(definition) === 'principal'
      // A session keeps its replica for as long as it lasts, but neither a drain nor an update waits for ever.
      const isMovable =
        owner?.kind === 'session'
          ? endsSessions || view.isDraining(view.self)
          : followsPrincipal || owner?.kind === 'caller' || owner?.kind === 'credential'
      if (!isMovable) return null
      if (owner?.kind === 'session' && !followsPrincipal) return key
      const principal = callerKeys.affinity(context) ?? ''
      return owner?.kind === 'session' || (pins.pinOf(principal, server) ?? view.self) === view.self ? principal : null
    },
    prefer(server, key, nodes) {
      const pin = pins.pinOf(key, server) ?? view.self
      // A session may have stayed behind its principal, whose pin must not move for it.
      if (pin !== view.self) return nodes.find((node) => node === pin)
      const candidates = nodes.map((node) => ({ node }))
      return preferredNode(candidates, { key, pin: undefined }, () => 0)?.node
    },
    start: (...request) => limit(() => start(...request)),
    pin: async (node, server, route) => pins.move(route, server, node),
  }
}

/** For all servers of this node together. */
const startsMax = 4
const startWaitMaxMs = 86_400_000
const answerMs = 5000
const pinTriesMax = 5
const pinRetryMs = 100
const startProcess: RpcMethod<{ server: ServerName; user: ActiveUser }, null> = { name: 'servers.start-process' }
const latestUsers: RpcMethod<ServerName, readonly ActiveUser[]> = { name: 'servers.latest-users' }
