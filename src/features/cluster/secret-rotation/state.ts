/**
 * The fingerprints of the cluster's earlier secrets. A former member may still have one, so a rotation must not return to
 * it. A node's own file names only the secrets that this node has held.
 */
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { defineModule, table } from '../../../state/machine/module.ts'

/** `at` is log time. */
export type RotationStart = { readonly to: string; readonly at: number }

export const usedSecretsState = defineModule({
  name: 'used-secrets',
  level: levelOf.usedSecrets,
  tables: {
    ids: table<true>(),
    /** Under `latest`: when the secret `to` was first given to a node. */
    starts: table<RotationStart>(),
  },
  commands: {
    begin({ tables: { starts }, time }, to: string): null {
      if (starts.get('latest')?.to !== to) starts.set('latest', { to, at: time })
      return null
    },
    add({ tables }, ids: readonly string[]): null {
      for (const id of ids) tables.ids.set(id, true)
      return null
    },
  },
})
