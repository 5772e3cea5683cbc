import { RunBounds } from '../../features/security/access/run-bounds.ts'
import { authorizationState } from '../../features/security/authorization-server/state.ts'
import { workflowState } from '../../features/workflows/state/module.ts'
import { stemsFromOneOff } from '../../features/workflows/state/run-owner.ts'
import { credentialKey } from '../../model/identity/caller.ts'
import { readUserVolumeKey, userVolumesState } from '../../features/servers/volumes/per-user/state.ts'
import type { Parts } from '../parts.ts'

/** It keeps no state, so each part of the node makes its own. */
export function runBoundsOf({ access, cluster, clock }: Parts<'access' | 'cluster'>): RunBounds {
  const { specs } = cluster.module(workflowState).tables
  const { volumes } = cluster.module(userVolumesState).tables
  return new RunBounds({
    policies: access.policies,
    authorization: cluster.module(authorizationState),
    stemsFromOneOff: (run) => stemsFromOneOff(specs, run),
    hasFiles: (principal) =>
      volumes
        .entries()
        .some(([key, { entries }]) => entries > 0 && readUserVolumeKey(key).owner === credentialKey(principal)),
    clock,
  })
}
