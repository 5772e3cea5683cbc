import type { SandboxSupport } from './support.ts'

/** What a sandbox needs to know about its node. */
export type SandboxHost = {
  readonly dataDir: string
  support(): SandboxSupport
  /** The node's configuration, keys and other files or directories that no sandbox may see, besides `dataDir`. */
  privatePaths(): readonly string[]
  /** `HOST:PORT` of the listeners of this node and of the other members. */
  listeners(): readonly string[]
}

/** A reason why a server cannot start in its sandbox. The message names the way out and holds no secret. */
export class SandboxRefusal extends Error {}
