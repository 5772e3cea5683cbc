/** The files that `quorate dev` keeps in its data directory. */
import path from 'node:path'
import type { Config } from './schema.ts'

export const devSecretName = 'dev-secret'
export const devAdminKeyName = 'dev-admin.key'

/** Such a node's configuration is generated on every start, so editing it has no lasting effect. */
export function isDevNode({ cluster }: Pick<Config, 'cluster'>): boolean {
  return path.basename(cluster.secretFile ?? '') === devSecretName
}
