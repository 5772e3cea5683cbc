/** A server's package: its code, installed or uploaded once, and kept with its version. */
export type PackageSettings = {
  /** Hosts that a sandboxed install may reach, and the server may not. */
  readonly installHosts: readonly string[]
  /** The deadline of one install. */
  readonly timeoutMs: number
  /** The digest of an uploaded archive. The command runs in a copy of it, and nothing is installed. */
  readonly upload?: string
  /** A digest of what the launcher is asked to install, and from where. Absent for an upload. */
  readonly recipe?: string
}

export const installTimeoutMsDefault = 900_000

/** A SHA-256 hash in lowercase hex. */
export const isPackageDigest = (text: string): boolean => /^[0-9a-f]{64}$/.test(text)
