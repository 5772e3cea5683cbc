import type { ConfiguredServer } from './configured-server.ts'
import { sharingOf, type Entry } from './sharing.ts'

/**
 * The directory that holds one subdirectory for each workflow step of a server. A sandbox lets the server write to it.
 * A principal's own process gets a separate directory beside it, so that no other process of the server sees its files.
 */
export function stepsDirectory(dataDir: string, server: string, account?: string | null): string {
  return `${dataDir}/steps/${server}${account ? `@${account}` : ''}`
}

/**
 * Whether each principal's process has its own home and step files. A process without a sandbox sees all files anyway.
 */
export function hasSandboxPerPrincipal(server: Entry & Pick<ConfiguredServer, 'sandbox'>): boolean {
  return Boolean(server.sandbox) && sharingOf(server).hasFilesPerUser
}
