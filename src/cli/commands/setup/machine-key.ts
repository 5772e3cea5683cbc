/** Makes the admin key of a machine with the service: see model/identity/machine-key.ts. */
import { randomBytes } from 'node:crypto'
import path from 'node:path'
import type { NodeFile } from '../../../features/cluster/enrolment/node-file.ts'
import { machineKeyName } from '../../../model/identity/machine-key.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { realFiles, syncFolder } from '../../../std/os/files.ts'
import { machineKeyFile } from '../../machine-login.ts'
import { writePrivateFile, type Place } from './place.ts'

/**
 * Returns the node with the key's hash. Call it as root, before the node's file is written. It replaces the key of an
 * earlier node on this machine.
 */
export async function withMachineKey(place: Place, node: NodeFile): Promise<NodeFile> {
  if (!place.isService) return node
  const key = randomBytes(32).toString('hex')
  writePrivateFile(machineKeyFile, `${key}\n`)
  await syncFolder(realFiles, path.dirname(machineKeyFile))
  return { ...node, machineKey: { name: machineKeyName(node.id), sha256: sha256Hex(key), roles: ['admin'] } }
}
