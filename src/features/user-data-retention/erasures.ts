/**
 * When a volume is deleted, this deletes other copies of its files: the sandbox homes and package layers from which it
 * was first filled, which a rollback would serve again, and those of removed servers of that name. (A layer holds what
 * a server has saved beside its package's code.) The request is replicated, so a node that is away does it later.
 */
import type { NodeId } from '../../model/ids.ts'
import { hasSharedVolume, hasUserVolumes } from '../../model/server/volume.ts'
import type { ModuleHandle } from '../../state/module-handle.ts'
import type { Registry } from '../servers/registry/registry.ts'
import { catchUpMs, catchUpOnFiles } from '../servers/user-file-inventory/file-mover.ts'
import type { Inventory } from '../servers/user-file-inventory/inventory.ts'
import type { LocalFiles } from '../servers/user-file-inventory/local-files.ts'
import type { OtherCopies } from '../servers/volumes/handlers.ts'
import { everyUser } from '../servers/volumes/per-user/operations.ts'
import type { DataOwners } from './data-owners.ts'
import type { Erasure, userDataState } from './state.ts'

type Ports = {
  readonly node: NodeId
  readonly state: ModuleHandle<typeof userDataState>
  readonly registry: Registry
  readonly inventory: Inventory
  readonly local: LocalFiles
  readonly owners: DataOwners
  readonly members: () => readonly string[]
}

export class Erasures implements OtherCopies {
  readonly #ports: Ports
  #last: Promise<unknown> = Promise.resolve()

  constructor(ports: Ports) {
    this.#ports = ports
  }

  async keptFor(server: string): ReturnType<OtherCopies['keptFor']> {
    const { inventory, owners } = this.#ports
    const { found } = await inventory.find({ servers: [server] })
    const kept = new Set(found.flatMap(({ owner, isOfRemoved }) => (isOfRemoved ? [owner] : [])))
    const ids = owners.all()
    return Array.from(kept, (owner) => ({ owner, principal: ids.get(owner ?? '') ?? '' }))
  }

  async erase(server: string, owner: string | null): Promise<void> {
    const { state, registry, inventory, members } = this.#ports
    const policy = registry.entries.get(server)?.policy
    const hasVolume = owner === null ? hasSharedVolume(policy) : hasUserVolumes(policy)
    const spared: Erasure['spared'][number][] = []
    if (policy !== undefined && !hasVolume) spared.push('layer')
    if (policy !== undefined && !(hasVolume && policy.volume?.home)) spared.push('home')
    await state.propose('erase', { server, owner, spared, nodes: members() })
    await inventory.askAllNodes(catchUpOnFiles, null, catchUpMs)
  }

  /** Resolves once this node has done all that was ordered before. Passes run in turn, so none repeats a deletion. */
  catchUp(): Promise<void> {
    const pass = this.#last.then(() => this.#pass())
    this.#last = pass.catch(() => undefined)
    return pass
  }

  async #pass(): Promise<void> {
    const { node: self, state, members } = this.#ports
    // Catch up first: a node that replays its log sees erasures that it has done long ago.
    await state.barrier()
    for (const [key, erasure] of state.tables.erasures.entries()) {
      const nodes = erasure.nodes.filter((node) => node === self || !members().includes(node))
      if (nodes.includes(self)) await this.#eraseHere(erasure)
      if (nodes.length > 0) await state.propose('erased', { key, revision: erasure.revision, nodes })
    }
  }

  async #eraseHere({ server, owner, spared }: Erasure): Promise<void> {
    const { local } = this.#ports
    for (const saved of await local.all()) {
      const { account = null } = saved
      const isOwners = owner === everyUser ? account !== null : account === owner
      if (saved.server !== server || !isOwners) continue
      if (!spared.includes(saved.place) || local.isOfRemoved(saved)) await local.remove(saved)
    }
  }
}
