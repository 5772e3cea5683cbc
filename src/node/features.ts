import { wireInbox } from './inbox.ts'
import { wireOperations } from './operations.ts'
import type { NodeParts } from './parts.ts'
import { startReload } from './reload.ts'
import { wireRevocations } from './revocations.ts'
import { startServers } from './servers.ts'
import { startUpgrades } from './upgrades.ts'
import { wireWorkflows } from './workflows.ts'
import { startSecretRotation } from './secret-rotation.ts'
import { wireQueries } from './queries.ts'
import { wireGroups } from './groups.ts'

/** Starts the features in order, before the node serves HTTP. Each registers its own stop with `parts.stops`. */
export async function startFeatures(parts: NodeParts): Promise<void> {
  for (const start of features) await start(parts)
}

const features: readonly ((parts: NodeParts) => unknown)[] = [
  startServers,
  wireRevocations,
  startReload,
  startUpgrades,
  startSecretRotation,
  (parts) => wireOperations(parts, wireGroups(parts)),
  (parts) => wireInbox(parts, wireWorkflows(parts)),
  wireQueries,
]
