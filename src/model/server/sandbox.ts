/** The sandbox of a stdio server: its settings, and the rules that both the registry and the launcher apply. */

export type SandboxSettings = {
  readonly read: readonly string[]
  readonly write: readonly string[]
  readonly denyRead: readonly string[]
  readonly denyWrite: readonly string[]
  readonly network: 'proxy' | 'host'
  readonly allowHosts: readonly string[]
  readonly denyHosts: readonly string[]
  /** In bytes. Null means no limit. */
  readonly memory: number | null
}

/** The node's `registry` settings, which bound the sandbox of a registered entry. */
export type SandboxBounds = {
  readonly allowPaths: readonly string[]
  readonly allowHosts: readonly string[]
  /** With `allowCommands: true`, the command and its script need not be under `allowPaths`. */
  readonly allowsAnyProgram: boolean
}

/**
 * Lists the links that the node has made in a sandbox's home, so that those of an earlier definition can be removed.
 */
export const homeLinksRecord = '.quorate-links'

/** Each sandbox has its own, in memory. */
export const temporaryFolders = ['/tmp', '/dev/shm']

/** A writable file is a mount point, which cannot be replaced, in a directory where nothing can be created. */
export function singleFileWarning(file: string): string {
  return `sandbox.write names the single file ${file}, which the server can change only in place; if it saves by renaming or keeps a journal, name the file's directory instead`
}

/** The way to a service on the node for a registered server, which may never use the node's loopback. */
export function loopbackAdvice(host: string): string {
  return `a sandbox has a localhost of its own; for a service on the node, give the server a name or address of that machine on which the service listens, or define the server in a configuration file with ${host} in sandbox.allowHosts`
}

/** Whether `path` is `directory` or lies below it. Both must be normalized. */
export function isWithin(path: string, directory: string): boolean {
  return path === directory || path.startsWith(directory.endsWith('/') ? directory : `${directory}/`)
}
