/**
 * Warns when a server is added under the name of a removed one. Someone who has pruned a server by mistake will add it
 * again. That looks like a repair, but the new server gets only the volumes of the old one, and not the files that were
 * saved elsewhere.
 */
import { sharingOf } from '../../model/server/sharing.ts'
import { removalsOf } from '../servers/registry/state/removed.ts'
import type { Consequence } from './operations.ts'
import type { ConsequencePorts } from './ports.ts'

/** One consequence for each new server whose last predecessor has kept files. Volumes pass on by name. */
export async function filesOfPredecessors(
  { registry, fileInventory }: ConsequencePorts,
  added: readonly string[],
): Promise<Consequence[]> {
  const predecessors = added
    .flatMap((name) => removalsOf(registry.state.tables, name).slice(0, 1))
    .filter(({ registered }) => !registered.policy.volume)
  if (predecessors.length === 0) return []
  const { found } = await fileInventory.find({ servers: predecessors.map(({ name }) => name) })
  return predecessors
    .filter(({ id, registered: { policy } }) =>
      // Where each user has a process, the shared one only supplies listings.
      found.some(({ removal, owner }) => removal === id && sharingOf(policy).hasFilesPerUser === (owner !== null)),
    )
    .map(({ name }) => ({
      kind: 'files',
      name,
      text: `server ${name} starts without the files that the removed server of that name has saved; an admin can bring them back with "quorate server restore ${name}", best before anyone saves new ones`,
    }))
}
