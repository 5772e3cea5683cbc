/**
 * The fingerprints of the cluster's earlier secrets. A former member may still have one, so a rotation must not return to
 * it. A node's own file names only the secrets that this node has held.
 */
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { defineModule, table } from '../../../state/machine/module.ts'

export const usedSecretsState = defineModule({
  name: 'used-secrets',
  level: levelOf.usedSecrets,
  /** The value is the log time of the first rotation away from that secret, or later. */
  tables: { ids: table<number>() },
  commands: {
    add({ tables, time }, ids: readonly string[]): null {
      for (const id of ids) if (!tables.ids.has(id)) tables.ids.set(id, time)
      return null
    },
  },
})
