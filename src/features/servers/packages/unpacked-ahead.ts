/**
 * Each version of an upload runs in new copies, and most of the time to make one goes into unpacking the dependencies,
 * which an edit rarely changes. So while somebody edits a server, its node unpacks them ahead of the next version.
 */
import type { StoredBlob } from '../../../blobs/keys.ts'
import type { PackageTree } from './core/tree.ts'

export type Unpacked = { readonly directory: string; readonly tree: PackageTree }

type Ports = {
  readonly unpack: (blob: StoredBlob) => Promise<Unpacked>
  readonly remove: (directory: string) => Promise<void>
}

/** One for the node's own process, and one under the processes of the users. */
const copiesPerVersion = 2

export class UnpackedAhead {
  readonly #ports: Ports
  /** By the key of the blob. Null if unpacking has failed, which the copy that needs it finds out again and reports. */
  readonly #ready = new Map<string, Promise<Unpacked | null>[]>()

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Unpacks what is missing of these, and deletes all others. */
  keep(blobs: readonly StoredBlob[]): void {
    for (const [key, unused] of this.#ready) {
      if (blobs.some((blob) => blob.key === key)) continue
      this.#ready.delete(key)
      for (const each of unused) void each.then((unpacked) => unpacked && this.#ports.remove(unpacked.directory))
    }
    for (const blob of blobs) {
      const ready = this.#ready.getOrInsert(blob.key, [])
      while (ready.length < copiesPerVersion)
        ready.push(Promise.resolve(ready.at(-1)).then(() => this.#ports.unpack(blob).catch(() => null)))
    }
  }

  /** The caller then owns the directory. */
  async take({ key }: StoredBlob): Promise<Unpacked | null> {
    return (await this.#ready.get(key)?.shift()) ?? null
  }
}
