import type { NodeId } from '../model/ids.ts'

/**
 * A section of the configuration file that binds the whole cluster, such as `auth`. Each node replicates its own file's
 * section, and merges those of all nodes into what is in force. Its own section applies on it at once, also without a
 * quorum.
 *
 * What the cluster stores through the API lies under all files. See `features/settings/`.
 *
 * A subclass has the rules of its merge and its commands, which are released formats. `node/cluster/file-sections.ts` decides
 * when to replicate.
 */
export abstract class FileSection<InForce> {
  readonly #listeners = new Set<() => void>()
  /** Null after a change, until `current` is read. */
  protected merged: InForce | null = null

  /**
   * On a new disk, what this node declared before may be all that is left of its lost file. It stays, and is not
   * replaced.
   */
  protected isHeld = false

  /** The same object until something changes. */
  get current(): InForce {
    return (this.merged ??= this.merge())
  }

  /** Returns a function that unsubscribes. */
  onChanged(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /** Called once the settings of a lost file are safe. */
  release(): void {
    this.isHeld = false
    this.changed()
  }

  /** Proposes what the replicated state lacks of this node's section, and settles what former members have left. */
  abstract replicate(members: readonly NodeId[]): Promise<void>

  protected abstract merge(): InForce

  protected changed(): void {
    this.merged = null
    for (const listener of this.#listeners) listener()
  }
}
