import { randomBytes } from 'node:crypto'
import type { DirectoryId, NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'

/** A node's id is permanent: the first start sets it, and later ones must match. `where` names the store. */
export function settleNodeId(options: { given: NodeId | null; stored: NodeId | null; where: string }): NodeId {
  const { given, stored, where } = options
  if (stored === null) return given ?? (`node-${randomBytes(4).toString('hex')}` as NodeId)
  if (given === null || given === stored) return stored
  throw new OperatingError(
    'bad-config',
    `cannot open ${where}: it belongs to node ${stored}, but the configuration says ${given}: set node.id to ${stored}, or give ${given} its own node.dataDir`,
  )
}

export function randomDirectoryId(): DirectoryId {
  return randomBytes(8).toString('hex') as DirectoryId
}
