/**
 * When a key leaks or a person is removed, the cluster must find everything that belongs to that principal, such as
 * sessions, runs and volumes. Each feature declares a `HoldingSource` for its own kind: how to list it, and what
 * happens to it in each case. features/security/holdings/ reads all sources.
 */
import type { SessionRecord } from '../model/client-session.ts'
import type { HoldingKind, Origin } from '../model/identity/holding.ts'
import type { SessionId } from '../model/ids.ts'
import type { Principal } from '../model/identity/principal.ts'
import type { StateModule } from './machine/module.ts'
import type { ModuleHandle } from './module-handle.ts'

/** One kind of thing. A source has `list`, `authored` or both, unless it has `text`. */
export type HoldingSource = {
  readonly kind: HoldingKind
  /** Plural with an added `s`. */
  readonly noun: string
  /** The tables that it accounts for, as `MODULE.TABLE`. */
  readonly tables: readonly string[]
  /** After a rotation that ends a leaked secret. A thing that ends needs an `origin`. */
  readonly onLeak: 'ends' | 'stays' | 'unlisted'
  /** After the end of the key. With `passes`, the thing goes to the next key that has the same name. */
  readonly onRevoke: 'ends' | 'passes' | 'stays' | 'unlisted'
  /**
   * After the removal of the person. A thing that `ends` needs an `end`, or a feature that asks whether its credential
   * has ended.
   */
  readonly onRemove: 'ends' | 'pauses' | 'stays' | 'unlisted'
  /** It does not end by itself with its key, as after an expiry. `key revoke` calls `end` if it `ends`. */
  readonly outlivesExpiry?: true
  /** Stands for things that cannot be listed from the replicated state. */
  readonly text?: string
  list?(ports: HoldingPorts, principal: Principal): readonly Held[]
  /** For records that do not name their author. From feature level 6, the cluster notes who invokes the operation. */
  readonly authored?: {
    readonly operation: string
    /** The thing that an output of the operation describes. */
    written(output: never): Versioned
    all(ports: HoldingPorts): readonly Versioned[]
    /** Whether the thing is the principal itself, and so is not listed. */
    isOwn?(id: string, principal: Principal): boolean
  }
  /** It may be called again, on several nodes at once. Absent if the feature ends the thing by itself. */
  end?(ports: HoldingPorts, held: Held): Promise<unknown>
}

/** `name` is for people, and may repeat. Default: the id. */
export type Held = { readonly id: string; readonly name?: string; readonly origin?: Origin }

/** `version` changes with every write of the thing. */
export type Versioned = Pick<Held, 'id' | 'name'> & { readonly version: number | string | null }

export type HoldingPorts = {
  readonly module: <Module extends StateModule>(module: Module) => ModuleHandle<Module>
  /** Sessions and join tokens are not in modules. */
  readonly sessions: { all(): readonly SessionRecord[]; close(id: SessionId): Promise<unknown> }
  readonly joinTokens: {
    all(): readonly { readonly id: string; readonly isUsable: boolean; readonly usedBy: readonly string[] }[]
    revoke(id: string): Promise<unknown>
  }
}

export function tablesOf<Module extends StateModule>(
  module: Module,
  ...names: (keyof Module['tables'] & string)[]
): string[] {
  return names.map((name) => `${module.name}.${name}`)
}
