/** What the cluster stores for the users of its servers, in the replicated state and on the nodes' disks. */
import type { KeepingLimits } from '../packages/views.ts'

/** The files of one user, or of all users together, for one server. */
export type StoredFiles = {
  readonly server: string
  /** `home`: a sandbox's home. `layer`: what a server has saved beside its package's code. */
  readonly place: 'volume' | 'home' | 'layer'
  /**
   * Null for files that all users share. `key` is the key of the user's processes, and `principal` is null if it is
   * unknown.
   */
  readonly user: { readonly key: string; readonly principal: string | null } | null
  /** Null if it has not been measured. */
  readonly bytes: number | null
  /** Set for a layer in which a server with a volume runs, or ran until it was disabled. */
  readonly limits?: KeepingLimits | undefined
}

export type FileInventory = {
  /** The places with a saved file that a server's present definition uses. Their user's credential may have ended. */
  readonly files: readonly StoredFiles[]
  /** The nodes that did not answer, whose homes and layers are missing from `files`. */
  readonly silentNodes: readonly string[]
}
