import type { SandboxSupport } from './support.ts'

/** What a sandbox needs to know about its node. */
export type SandboxHost = {
  readonly dataDir: string
  /** Whether `node.capacity` has GPUs. */
  readonly offersGpus?: boolean
  support(): SandboxSupport
  /** The node's configuration, keys and other files or directories that no sandbox may see, besides `dataDir`. */
  privatePaths(): readonly string[]
  /** `HOST:PORT` of the listeners of this node and of the other members. */
  listeners(): readonly string[]
  /**
   * Learns which paths of `denyRead` and `denyWrite` do not exist as a sandbox is built. Nothing can be mounted over
   * those.
   */
  reportMissing?(server: string, paths: readonly string[]): void
}

/** A reason why a server cannot start in its sandbox. The message names the way out and holds no secret. */
export class SandboxRefusal extends Error {}
