/**
 * Records that a node is from `quorate create` or `quorate join`. Such a node never forms a cluster, and gets new data
 * only with a link. The record lies beside the node's file, because it must outlast the data directory, and because
 * earlier releases refuse an unknown key in that file.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { clusterCertificateFile, hasClusterCertificate } from './cluster-certificate.ts'
import type { Config } from './schema.ts'
import { valueAt } from './values.ts'

export function originFile(configFile: string): string {
  return path.join(path.dirname(configFile), 'origin.json')
}

export function originText(node: string): string {
  return `${JSON.stringify({ node, formsCluster: false })}\n`
}

/** Adds the record to a node of release 0.10.0, while its data directory still shows where it is from. */
export function addOriginRecord({ node }: Pick<Config, 'node'>, configFile: string): void {
  if (node.id === null || !existsSync(clusterCertificateFile(node.dataDir))) return
  try {
    writeFileSync(originFile(configFile), originText(node.id), { flag: 'wx', flush: true })
  } catch {
    // It exists already, or the folder is read-only, as it is for a service.
  }
}

function hasOriginRecord(configFile: string, node: string | null): boolean {
  try {
    return valueAt(JSON.parse(readFileSync(originFile(configFile), 'utf8')), ['node']) === node
  } catch {
    return false
  }
}

/** Release 0.10.0 wrote no record, so its nodes are known by where their certificate is. */
export function joinsByLink(config: Pick<Config, 'node' | 'tls'>, configFile: string | null): boolean {
  return hasClusterCertificate(config) || (configFile !== null && hasOriginRecord(configFile, config.node.id))
}
