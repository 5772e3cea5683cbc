/** Wires the scaling of a cluster whose members are the pods of `cluster.statefulSet`. */
import { isLive } from '../../cluster/gossip/member.ts'
import { readScale } from '../../features/cluster/scaling/kubernetes.ts'
import { Scaling } from '../../features/cluster/scaling/scaling.ts'
import { assert } from '../../std/assert.ts'
import type { Parts } from '../parts.ts'

export function startScaling(
  parts: Parts<
    'consensus' | 'cluster' | 'catchUp' | 'peers' | 'changeMembers' | 'nodeCommands' | 'drains' | 'draining'
  >,
  statefulSet: string,
): Scaling {
  const { node, config, consensus, catchUp, peers, nodeCommands, drains, draining, stops } = parts
  const { serviceAccountDir } = config.cluster
  assert(serviceAccountDir !== null, 'a loaded configuration with a StatefulSet has a service account')
  const scaling = new Scaling({
    ...parts,
    statefulSet,
    directory: consensus.started.directory,
    readScale: () => readScale(statefulSet, serviceAccountDir, process.env),
    status: () => consensus.status(),
    setFounders: (founders) => consensus.started.consensus.setFounders(founders),
    isCaughtUp: () => catchUp.isDone,
    peers: () => peers.linked().map((peer) => peer.node),
    isAlive: (other) =>
      other === node ||
      peers.reachable(other) ||
      peers.gossip.members().some((member) => member.node === other && isLive(member)),
    mayVote: (other) => peers.voting.mayVote(other),
    rpc: peers.rpc,
    removeMember: (member, timeoutMs) => nodeCommands.removeMember(member, timeoutMs, false, 'scaled'),
    requestLeave: (timeoutMs) => drains.request('leave', { id: node }, { timeoutMs }),
    cancelDrain: (member, timeoutMs) => drains.cancel(member, { timeoutMs }),
    isRemoving: () => draining.phase === 'leaving',
    ignoreHolds: () => draining.ignoreHolds(),
  })
  stops.add('scaling', () => scaling.stop())
  scaling.start()
  return scaling
}
