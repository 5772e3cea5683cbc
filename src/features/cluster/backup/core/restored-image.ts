import type { StateModule } from '../../../../state/machine/module.ts'
import { runSteps } from '../../../../state/machine/steps.ts'
import type { StateImage } from '../../../cluster-state/snapshot.ts'
import { ClusterState } from '../../../cluster-state/state.ts'

/**
 * The state with which a restored or recovered cluster starts, at `index`. Members, replicas, drains and join tokens
 * belong to the old cluster and are dropped. Each state module applies its own policy. Encoding the result recomputes
 * its sum.
 */
export function restoredImage(image: StateImage, index: number, modules?: readonly StateModule[]): StateImage {
  const store = new ClusterState(modules).modules
  runSteps(store.restoring(image.rows)).commit()
  store.applyRestorePolicies({ index, time: image.time }, image.featureLevel)
  return {
    ...image,
    appliedIndex: index,
    rows: store.all(),
    members: [],
    replicas: [],
    drains: [],
    tokens: [],
    checks: [],
  }
}
