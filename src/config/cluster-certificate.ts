/** Where a node from `quorate create` or `quorate join` keeps the certificate that the cluster gives it. */
import path from 'node:path'
import type { Config } from './schema.ts'

export const certificatesFolder = 'tls'

/** One file holds the key and the chain, so that a renewal replaces both at once. */
export function clusterCertificateFile(dataDir: string): string {
  return path.resolve(dataDir, certificatesFolder, 'node.pem')
}

/** False once an admin has given the node another certificate. */
export function hasClusterCertificate({ node, tls }: Pick<Config, 'node' | 'tls'>): boolean {
  return tls.certFile !== null && path.resolve(tls.certFile) === clusterCertificateFile(node.dataDir)
}

export function lostDataAdvice({ node }: Pick<Config, 'node'>): string {
  return `${node.dataDir} does not hold the data of this node; if its disk is not mounted, mount it; if the data is lost, run "quorate token create --replace ${node.id ?? 'ID'}" on a member, and the "quorate join" command that it prints on this machine`
}
