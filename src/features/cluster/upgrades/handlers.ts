import { supportedFeatureLevel } from '../../../model/cluster/feature-level.ts'
import type { Member } from '../../../model/cluster/member.ts'
import type { View } from '../../../operations/operation.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { nextSteps, upgradeStateOf } from './core/readiness.ts'
import type { FeatureLevels } from './feature-levels.ts'
import { upgradeFinalize, upgradeStatus } from './operations.ts'
import type { upgradeView } from './operations.ts'

/** Serves the upgrade operations. */
export function registerUpgradeOperations(
  operations: OperationRegistry,
  levels: FeatureLevels,
  members: () => readonly Member[],
): void {
  const status = (): View<typeof upgradeView> => {
    const isPending = levels.current < supportedFeatureLevel
    const nodes = levels.nodes()
    return {
      featureLevel: levels.current,
      supportedLevel: supportedFeatureLevel,
      nodes: nodes.map(({ id, supports, heldAt }) => ({
        id,
        version: members().find(({ node }) => node === id)?.version ?? null,
        supports,
        heldAt,
        state: upgradeStateOf({ id, supports, heldAt: isPending ? heldAt : null }, supportedFeatureLevel),
      })),
      nextSteps: isPending ? nextSteps(nodes, supportedFeatureLevel) : [],
    }
  }
  operations.register(upgradeStatus, status)
  operations.register(upgradeFinalize, async (_input, { timeoutMs }) => {
    await levels.finalize(timeoutMs)
    return status()
  })
}
