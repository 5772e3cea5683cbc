import { RunBounds } from '../../features/security/access/run-bounds.ts'
import { authorizationState } from '../../features/security/authorization-server/state.ts'
import type { Parts } from '../parts.ts'

/** It keeps no state, so each part of the node makes its own. */
export function runBoundsOf({ access, cluster, clock }: Parts<'access' | 'cluster'>): RunBounds {
  return new RunBounds({ policies: access.policies, authorization: cluster.module(authorizationState), clock })
}
