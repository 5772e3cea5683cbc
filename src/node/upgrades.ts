import { registerUpgradeOperations } from '../features/cluster/upgrades/handlers.ts'
import type { NodeParts, Parts } from './parts.ts'

/** Wires the feature level: the leader's reconciliation, operations, the event and the metric. */
export function startUpgrades({
  consensus,
  cluster,
  isLeader,
  operations,
  events,
  metrics,
  log,
}: Parts<'consensus' | 'cluster' | 'isLeader' | 'events' | 'metrics' | 'operations'>): void {
  const { levels } = consensus
  consensus.onStatus(() => {
    if (isLeader()) void levels.reconcile(raiseTimeoutMs)
  })
  void consensus.regained.then(
    () => consensus.sealer.isLocked && log.error('secrets-locked', { error: consensus.sealer.lockedError() }),
  )
  registerUpgradeOperations(operations, levels, () => cluster.state.members())
  metrics.gauge('quorate_feature_level', 'Feature level of the cluster.', () => levels.current)
  levels.onRaised((level) => events.publish('feature-level', { level }))
}

/** Shown by `quorate status`. */
export function stateWarnings({ levels, sealer }: NodeParts['consensus']): string[] {
  return [...levels.warnings(), ...(sealer.isLocked ? [sealer.lockedError().message] : [])]
}

const raiseTimeoutMs = 5000
