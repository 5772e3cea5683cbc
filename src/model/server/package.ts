/** A server's package: its code, installed or uploaded once, and kept with its version. */
export type PackageSettings = {
  /** Hosts that a sandboxed install may reach, and the server may not. */
  readonly installHosts: readonly string[]
  /** The deadline of one install. */
  readonly timeoutMs: number
  /** The digest of an uploaded archive. The command runs in a copy of it. */
  readonly upload?: string
  /** Paths that an upload would leave out, and that the CLI sends with each upload of this server. */
  readonly include?: readonly string[]
  /** The cluster installs the upload's dependencies once, and stores them. */
  readonly install?: true
  /** A digest of what the entry asks to install, and from where. Absent if nothing is installed. */
  readonly recipe?: string
}

export const installTimeoutMsDefault = 900_000

/** How a warning of files that an update has set aside or hidden begins. The CLI prints it at the end of a rollout. */
export const unseenFilesPrefix = 'its volume has files that it no longer sees'
export const keptFilesPrefix = 'files that it has written stay in place of those that this version ships'

/** How the warnings about the installed dependencies of an upload begin. The CLI prints them at the end of a rollout. */
export const dependenciesPrefix = 'its dependencies are not those of its lock file'
export const noFailoverPrefix = 'it cannot fail over'

/** A SHA-256 hash in lowercase hex. */
export const isPackageDigest = (text: string): boolean => /^[0-9a-f]{64}$/.test(text)

/** Stands for the directory of an upload's copy in `args` and `env`, until a process starts. */
export const packageVariable = 'QUORATE_PACKAGE'
export const packageReference = `\${${packageVariable}}`

export const refersToPackage = (value: unknown): boolean => JSON.stringify(value ?? null).includes(packageReference)

/** In a URL, the directory is escaped. */
export function withPackageDirectory(text: string, directory: string): string {
  return text.replaceAll(/(file:\/\/\/?)?\$\{QUORATE_PACKAGE\}/g, (_, scheme?: string) =>
    scheme === undefined ? directory : `file://${directory.split('/').map(encodeURIComponent).join('/')}`,
  )
}

/** How the warning begins that a volume cannot hold the directory of a server's code. */
export const ownDirectoryPrefix = "its package's own directory"
