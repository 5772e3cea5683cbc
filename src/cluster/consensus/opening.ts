import type { StoredNode } from '../storage/log-store.ts'
import type { SnapshotStore } from '../storage/snapshot-store.ts'
import type { ConsensusEvents } from './consensus.ts'
import type { ConsensusPorts } from './ports.ts'
import { decideRecovery } from './recovery.ts'
import type { Recovered, Recovery } from './recovery.ts'

/**
 * Reconciles the log store with the snapshot store at startup. Corrupt data is logged, set aside and replaced by what
 * is verified, before anything can depend on it. After a crash midway, the next start reaches the same decision.
 */
export async function recoverStores(
  stored: StoredNode,
  { store, snapshots }: Pick<ConsensusPorts, 'store' | 'snapshots'>,
  log: ConsensusEvents['log'],
): Promise<{ stored: StoredNode; recovered: Recovered }> {
  const { recovery, damaged } = await inspectStores(stored, snapshots)
  for (const why of damaged) log('error', 'snapshot-set-aside', { why })
  if (recovery.kind === 'start') {
    const { recovered, lost } = recovery
    if (lost !== null) log('error', 'snapshot-lost', { why: lost, startsFrom: 'the log, which goes back to entry 1' })
    return { stored, recovered }
  }
  // Snapshots are trusted by file name, so one that is marked for deletion must be moved out of the way.
  if (stored.damage?.isMarkedForDeletion === true) await snapshots.setAside()
  const { snapshot, entries, hardState } = recovery.begin
  return { stored: await store.quarantine(recovery.begin), recovered: { snapshot, entries, hardState } }
}

/** Opens the snapshot store, and decides how to recover the opened log. */
export async function inspectStores(
  stored: StoredNode,
  snapshots: SnapshotStore,
): Promise<{
  readonly recovery: Recovery
  /** A sentence for each snapshot that was set aside. */
  readonly damaged: readonly string[]
}> {
  const { newest, damaged } = await snapshots.open()
  const { snapshot: named } = stored
  const isNewest = named !== null && newest?.index === named.index && newest.term === named.term
  const hasNamed = isNewest || (named !== null && (await snapshots.verify(named)) === null)
  return { recovery: decideRecovery(stored, { newest, damaged, hasNamed }), damaged }
}
