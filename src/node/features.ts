import { wireInbox } from './security/inbox.ts'
import { wireOperations } from './operations.ts'
import type { NodeParts } from './parts.ts'
import { startAuthority } from './cluster/enrolment.ts'
import { startReload } from './cluster/reload.ts'
import { wireRevocations } from './security/revocations.ts'
import { startServers } from './servers/servers.ts'
import { startUpgrades } from './cluster/upgrades.ts'
import { wireWorkflows } from './workflows/workflows.ts'
import { startSecretRotation } from './cluster/secret-rotation.ts'
import { wireQueries } from './clients/queries.ts'
import { wireGroups } from './clients/groups.ts'

/** Starts the features in order, before the node serves HTTP. Each registers its own stop with `parts.stops`. */
export async function startFeatures(parts: NodeParts): Promise<void> {
  for (const start of features) await start(parts)
}

const features: readonly ((parts: NodeParts) => unknown)[] = [
  ({ backups }) => backups.start(),
  startServers,
  wireRevocations,
  startReload,
  startUpgrades,
  startSecretRotation,
  startAuthority,
  wireGroups,
  wireOperations,
  (parts) => wireInbox(parts, wireWorkflows(parts)),
  wireQueries,
]
