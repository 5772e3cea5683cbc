/** The `cluster.yaml` of a node from `quorate create` or `quorate join`. It has no secret, and cannot form a cluster. */
import path from 'node:path'
import { Document, isMap, isSeq, parseDocument } from 'yaml'
import { clusterCertificateFile } from '../../../config/cluster-certificate.ts'
import { backupSection, backupsFolder } from '../../../config/sections/backup.ts'
import { valueAt } from '../../../config/values.ts'
import { isLoopbackHost } from '../../../model/addresses.ts'
import { isMachineKey } from '../../../model/identity/machine-key.ts'
import { nodeAddresses } from '../../security/tls/node-addresses.ts'

export type NodeFile = {
  readonly clusterName: string
  readonly id: string
  readonly host: string
  /** Others reach the host over IPv6 only. Needed for a name, which does not show that. */
  readonly isIpv6?: boolean
  readonly port: number
  readonly dataDir: string
  /** The peer addresses of other members. Two may have the same, such as a wiped machine under its old and its new id. */
  readonly peers: readonly string[]
  readonly labels: Readonly<Record<string, string>>
  readonly mayVote: boolean
  readonly privatePaths: readonly string[]
  /** The earlier text names a certificate of the admin's choice, which stays. */
  readonly hasOwnCertificate?: boolean
  /** The entry of this machine's own admin key. It takes the place of any in the earlier text. */
  readonly machineKey?: { readonly name: string; readonly sha256: string; readonly roles: readonly string[] }
  /** The sections that are the same on every node. */
  readonly settings: Readonly<Record<string, unknown>>
}

/** A machine that joins its cluster again keeps what its admin has written in the `earlier` text. */
export function nodeFileText(file: NodeFile, earlier: string | null = null): string {
  const { host, dataDir, labels, privatePaths } = file
  const { listen, advertise } = nodeAddresses(host, file.port, file.isIpv6)
  const certificate = clusterCertificateFile(dataDir)
  const backup = backupSection.parse({ dir: path.join(dataDir, backupsFolder) })
  const document: Document =
    earlier === null
      ? new Document({ cluster: {}, node: {}, listen, advertise, tls: {}, backup, ...file.settings })
      : parseDocument(earlier)
  if (earlier === null) document.commentBefore = ' docs/reference/configuration.md describes every key.'
  const set = (key: readonly string[], value: unknown): void => document.setIn(key, document.createNode(value))
  set(['cluster', 'name'], file.clusterName)
  // A list with only the node's own address would be invalid.
  const peers = [...new Set(file.peers)].filter((peer) => peer !== (advertise.peer ?? listen.peer))
  if (peers.length > 0) set(['cluster', 'join'], peers)
  else document.deleteIn(['cluster', 'join'])
  set(['node', 'id'], file.id)
  set(['node', 'dataDir'], dataDir)
  if (!file.mayVote) set(['node', 'voter'], false)
  if (privatePaths.length > 0) set(['node', 'privatePaths'], privatePaths)
  for (const [name, value] of Object.entries(labels)) set(['node', 'labels', name], value)
  set(['listen'], listen)
  if (isLoopbackHost(host)) document.delete('advertise')
  else set(['advertise'], advertise)
  if (file.hasOwnCertificate !== true) set(['tls'], { certFile: certificate, keyFile: certificate })
  replaceMachineKey(document, file.machineKey)
  return document.toString({ lineWidth: 0 })
}

/** A member of an older release passes on its own machine's key, which is dropped here too. */
function replaceMachineKey(document: Document, machineKey: NodeFile['machineKey']): void {
  const keys = document.getIn(['auth', 'apiKeys'])
  if (!isSeq(keys)) return
  keys.items = keys.items.filter((key) => !isMap(key) || !isMachineKey(key.get('name')))
  // A first key would turn authentication on for good.
  if (machineKey !== undefined && keys.items.length > 0) keys.add(document.createNode(machineKey))
}

/** A file of another cluster must not be kept, because its keys would become valid in this one. */
export function isOfSameCluster(written: unknown, settings: NodeFile['settings']): boolean {
  const hashesIn = (sections: unknown): unknown[] => {
    const keys = valueAt(sections, ['auth', 'apiKeys'])
    return Array.isArray(keys) ? keys.flatMap((key) => valueAt(key, ['sha256']) ?? []) : []
  }
  return hashesIn(written).some((hash) => hashesIn(settings).includes(hash))
}
