/**
 * A folder of the host is another folder on each machine. So a server that may write to one is kept on one node, unless
 * its entry says where it runs, as it would for a network disk.
 */
import { isObject } from '../../std/is-object.ts'

type Entry = Readonly<Record<string, unknown>>

export function writesToHost({ sandbox }: Entry): boolean {
  return isObject(sandbox) && [sandbox['write'] ?? []].flat().length > 0
}

/** Whether a `placement` names its nodes, or asks for several. */
export function choosesNodes(placement: unknown): boolean {
  if (!isObject(placement)) return false
  const { where, users, replicas = 1 } = placement
  return Object.keys(where ?? {}).length > 0 || users === 'spread' || replicas !== 1
}

export function hostFolderNote(node: string): string {
  return `stays on ${node}, because the folder that it may write to is that machine's; if the nodes share the folder, set placement.where or placement.users`
}

/** The node to which an entry with a host folder is bound, if any. */
export function nodeOfHostFolder(entry: Entry): string | undefined {
  const { where } = isObject(entry['placement']) ? entry['placement'] : {}
  return writesToHost(entry) && isObject(where) && typeof where['node'] === 'string' ? where['node'] : undefined
}

/**
 * The `patched` entry on one node, if the `patch` gives the `stored` one its first host folder. Null otherwise. The
 * stored `users: spread` was a default, or at least was not chosen with that folder in mind.
 */
export function boundToNode(stored: Entry, patch: Entry, patched: Entry, node: string): Entry | null {
  const { users: _users, ...placement } = isObject(patched['placement']) ? patched['placement'] : {}
  if (writesToHost(stored) || !writesToHost(patched) || choosesNodes(patch['placement']) || choosesNodes(placement))
    return null
  return { ...patched, placement: { ...placement, where: { node } } }
}
