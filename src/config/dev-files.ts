/** The files that `quorate dev` keeps in its data directory. */
import path from 'node:path'
import type { Config } from './schema.ts'

export const devSecretName = 'dev-secret'
export const devAdminKeyName = 'dev-admin.key'

/** Such a node's configuration is generated on every start, so editing it has no lasting effect. */
export function isDevNode({ cluster }: Pick<Config, 'cluster'>): boolean {
  return path.basename(cluster.secretFile ?? '') === devSecretName
}

/** Whether a variable sets a key that differs between the nodes, which therefore must not inherit it. */
export function isLauncherVariable(name: string): boolean {
  return /^QUORATE_(?:CLUSTER_(?!NAME)|NODE_ID|NODE_DATA_DIR|LISTEN_|ADVERTISE_)/.test(name)
}
