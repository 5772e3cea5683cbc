/**
 * Wires the blob store, and makes its copies part of membership. Features register what they refer to before its first
 * sweep.
 */
import { BlobCopies } from '../../blobs/copies.ts'
import { BlobFiles } from '../../blobs/files.ts'
import type { Members } from '../../blobs/quorums.ts'
import { BlobStore } from '../../blobs/store.ts'
import { noConfiguration } from '../../cluster/raft/configuration.ts'
import { MemberChanges, type ChangeMembers } from '../../features/cluster/membership/changes/member-changes.ts'
import { outagesState } from '../../features/cluster/membership/state/outages.ts'
import {
  caughtUpKey,
  encodeMissing,
  missingBlobsKey,
  MissingCopies,
} from '../../features/cluster/node-reports/missing-copies.ts'
import { lostDataFinding } from '../../features/observability/status/core/findings.ts'
import type { SelfChecks } from '../../features/observability/status/self-checks.ts'
import { revokeMachineKey } from '../../features/security/access/machine-keys.ts'
import { accessState } from '../../features/security/access/state.ts'
import type { NodeBase } from '../parts.ts'
import type { PeerNetwork } from './peer-network.ts'

export type BlobParts = {
  readonly blobs: BlobStore
  readonly missingCopies: MissingCopies
  /** The only way to promote, demote or remove a member. */
  readonly changeMembers: ChangeMembers
  /** Call once every feature has registered its blobs. Changes wait for that. */
  readonly blobsRegistered: () => void
}

export function startBlobs(base: NodeBase, peers: PeerNetwork, selfChecks: SelfChecks): BlobParts {
  const { node, config, cluster, consensus, metrics, stops, clock, random, log } = base
  const { rpc, gossip } = peers
  const { boot } = consensus.started
  const members = (): Members => consensus.status().raft?.configuration ?? noConfiguration
  const isReachable = peers.reachable.bind(peers)
  let published = encodeMissing({ count: 0, fetching: 0 })
  const blobs = new BlobStore({
    node,
    files: new BlobFiles(base.disk.files, config.node.dataDir),
    rpc,
    members,
    nodes: () => cluster.state.members().map((member) => member.node),
    barrier: () => cluster.barrier(5000),
    patienceMs: (leastMs) => cluster.patienceMs(leastMs),
    onMissing(missing) {
      selfChecks.run('stored-data')
      const text = encodeMissing(missing)
      if (text !== published) gossip.setState(missingBlobsKey, (published = text))
    },
    onCaughtUp: () => gossip.setState(caughtUpKey, boot),
    clock,
    random,
    log,
  })
  stops.add('blobs', () => blobs.stop())
  selfChecks.add('stored-data', () => lostDataFinding(node, blobs.lost))
  const missingCopies = new MissingCopies({
    node,
    members,
    here: () => blobs.missing,
    referencedCount: () => blobs.referencedCount,
    published: (other) => gossip.published(other).state,
    isReachable,
    processOf: (other) =>
      other === node ? { boot, ...consensus.levels.support } : peers.linked().find((hello) => hello.node === other),
  })
  metrics.gauge(
    'quorate_blob_copies_missing',
    'Copies of stored values that members lack, or that are on unreachable voters.',
    () => missingCopies.total,
  )
  const copies = new BlobCopies({
    node,
    store: blobs,
    rpc,
    newestMembers: (timeoutMs) => cluster.newestConfiguration(timeoutMs),
    isReachable,
    clock,
  })
  const registered = Promise.withResolvers<BlobCopies>()
  const changes = new MemberChanges({
    cluster,
    copies: registered.promise,
    outages: cluster.module(outagesState),
    voting: peers.voting,
    revokeMachineKey: (member, timeoutMs) => revokeMachineKey(cluster.module(accessState), member, timeoutMs),
    isStatefulSet: config.cluster.statefulSet !== null,
    clock,
  })
  const blobsRegistered = (): void => {
    registered.resolve(copies)
    blobs.catchUp()
  }
  return { blobs, missingCopies, changeMembers: changes.change, blobsRegistered }
}
