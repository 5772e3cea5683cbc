/** Faults that concern the whole cluster. Those of one machine are its methods. */
import { makeConfiguration } from '../../../src/cluster/raft/configuration.ts'
import { encodeSnapshot } from '../../../src/features/cluster-state/snapshot.ts'
import { revisionGap } from '../../../src/features/cluster/backup/bootstrap-files.ts'
import { restoredImage } from '../../../src/features/cluster/backup/core/restored-image.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { newDiskFileName } from '../../../src/model/cluster/settings.ts'
import { MemoryDisk, MemoryLogStore } from '../../doubles/memory-log-store.ts'
import { MemorySnapshots, MemorySnapshotStore } from '../../doubles/memory-snapshot-store.ts'
import type { Cluster } from './cluster.ts'
import { invoke, leaderOf, newestParts, onEveryRun, runningMachines } from './inside.ts'

/**
 * Makes proposals and requests between nodes unreliable, as breaking connections do, but far more often. Set `percent`
 * of the result. A proposal is lost, or committed after its proposer has given up. A request arrives late, or its
 * answer is lost.
 */
export function injectLosses(cluster: Cluster) {
  const { time } = cluster
  const random = cluster.random.fork()
  const losses = { percent: 0 }
  const isLost = () => losses.percent > 0 && random.below(100) < losses.percent
  const unknown = () => Promise.reject(new OperatingError('outcome-unknown', 'the link closed'))
  onEveryRun(cluster, ({ consensus: { started }, peers: { rpc } }, { id, process }) => {
    const { propose } = started.consensus
    started.consensus.propose = (...proposal) => {
      if (isLost()) return
      if (isLost()) process.later(random.below(8000), () => propose(...proposal))
      else propose(...proposal)
    }
    const request = rpc.request.bind(rpc)
    rpc.request = (to, ...rest) => {
      if (to === id || !isLost()) return request(to, ...rest)
      if (random.below(2) === 0) return request(to, ...rest).then(unknown)
      time.after(random.below(3000), () => process.deliver(() => request(to, ...rest).catch(() => undefined)))
      return unknown()
    }
  })
  return losses
}

/** Asks the leader to hand over, and does not wait for that. */
export function changeLeader(cluster: Cluster): void {
  const leader = leaderOf(cluster)
  const to = leader?.parts.consensus.status().raft.configuration.voters.filter((id) => id !== leader.id)
  if (to?.length > 0) invoke(leader, 'raft.transfer', { to: cluster.random.pick(to) }).catch(() => undefined)
}

/** Cuts a machine off from all others. Returns the function that repairs that. */
export function isolate(cluster: Cluster, id: string): () => void {
  const others = cluster.machines.flatMap((machine) => (machine.id === id ? [] : [machine.id]))
  return cluster.network.cut([id], others)
}

/** Suspends all machines, which lets a long time pass at no cost. */
export async function suspend(cluster: Cluster, ms: number): Promise<void> {
  const thaws = runningMachines(cluster).map((machine) => machine.freeze())
  await cluster.time.sleep(ms)
  for (const thaw of thaws) thaw()
}

/** Kills all nodes and starts a new cluster from a backup of this moment. The machines keep their blobs. */
export async function restoreBackup(cluster: Cluster): Promise<void> {
  const { cluster: state, consensus } = newestParts(cluster)()
  const image = state.capture()
  const [index, { term }] = [image.appliedIndex + revisionGap, consensus.status().raft]
  const voters = cluster.machines.map(({ id }) => id)
  const configuration = makeConfiguration(cluster.random.uuid(), voters)
  const snapshot = { index, term, time: image.time, configuration }
  const bytes = Buffer.concat([...encodeSnapshot(restoredImage(image, index))])
  for (const machine of cluster.machines) machine.kill()
  for (const machine of cluster.machines) {
    machine.log = Object.assign(new MemoryDisk(), { generation: machine.log.generation })
    machine.snapshots = new MemorySnapshots()
    machine.disk.system.put(`${machine.dataDir}/${newDiskFileName}`, 'restored')
    machine.disk.system.syncAll()
    await new MemorySnapshotStore(machine.snapshots).write(snapshot, bytes)
    const store = new MemoryLogStore(machine.log)
    await store.open({ nodeId: machine.id })
    await store.writePromise({ clusterId: configuration.clusterId, voters })
    const hardState = { term, vote: null, commit: index, isRecovering: false }
    await store.write({ hardState, install: snapshot, compact: null, truncateFrom: null, entries: [], sync: true })
    await store.close()
  }
  await cluster.start()
}
