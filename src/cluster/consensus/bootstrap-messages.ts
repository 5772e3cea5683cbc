import type { ClusterId, NodeId } from '../../model/ids.ts'

/**
 * The bootstrap protocol (see bootstrap.ts). The lowest id proposes, and each voter responds once its promise is
 * durable. `formed` announces that all have promised, so entry 1 may be written.
 */
export type BootstrapMessage =
  | { readonly kind: 'form-propose'; readonly clusterId: ClusterId; readonly voters: readonly NodeId[] }
  | { readonly kind: 'form-promised'; readonly clusterId: ClusterId }
  /** `why` is a sentence for the operator. */
  | { readonly kind: 'form-refused'; readonly why: string }
  | { readonly kind: 'formed'; readonly clusterId: ClusterId }
