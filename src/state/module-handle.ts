import { sha256Hex } from '../std/hash.ts'
import { lowestFeatureLevel } from '../model/cluster/feature-level.ts'
import { OperatingError } from '../model/operating-error.ts'
import type { CommandResult } from './machine/result.ts'
import { inputDepthMax, isDeeperThan } from './machine/frozen-json.ts'
import type { ModuleCommand, ModuleStore } from './machine/module-store.ts'
import { commandLevel } from './machine/module.ts'
import type { CommandName, InputOf, ModuleChange, ReadonlyTables, ResultOf, StateModule } from './machine/module.ts'
import { keyReusedReason } from './machine/idempotency-cache.ts'

/** A driver's typed access to one state module. */
export type ModuleHandle<Module extends StateModule> = {
  /** This node's live copy. Await `barrier` first for a linearizable read. */
  readonly tables: ReadonlyTables<Module['tables']>
  /** Whether the cluster has reached the module's feature level. Watchers are called when it does. */
  readonly isEnabled: boolean
  /** Whether the cluster has reached the command's feature level. */
  supports(name: CommandName<Module>): boolean
  readonly featureLevel: number
  /** Rejects with `upgrade-required` unless the cluster is at the level or can be raised to it now. */
  requireLevel(level: number, action: string, timeoutMs?: number): Promise<void>
  readonly appliedIndex: number
  /** Log time of the last applied entry. It stands still while the cluster is idle. */
  readonly logTime: number
  /**
   * Resolves to the command's result once this node has applied it. After `outcome-unknown` it may still be applied;
   * after any other error (`upgrade-required`, `no-leader`, `overloaded`, `too-large`, ...) it had no effect.
   */
  propose<Name extends CommandName<Module>>(
    name: Name,
    input: InputOf<Module['commands'][Name]>,
    options?: ProposeOptions,
  ): Promise<ResultOf<Module['commands'][Name]>>
  barrier(timeoutMs?: number): Promise<void>
  /** Calls the listener after each batch of entries that changed the module. Returns a function that unsubscribes. */
  watch(listener: (change: ModuleChange<Module['tables']>) => void): () => void
}

export type ProposeOptions = {
  /** An exact limit, such as a user's. */
  readonly timeoutMs?: number | undefined
  /** Without `timeoutMs`: the limit on a quick cluster, which grows on a slow one. Default: 5 s. */
  readonly leastTimeoutMs?: number
  /** A repeat with the same key and input gets the first result. The same key with other input is a `bad-request`. */
  readonly idempotencyKey?: string | null | undefined
}

/** For a command that is repeated until its result is known, so that a lost one is soon sent again. */
export const repeatedSoon: ProposeOptions = { leastTimeoutMs: 2000 }

/** What a handle needs from the replicated state. */
export type ModuleHost = {
  readonly state: { readonly appliedIndex: number; readonly logTime: number; readonly featureLevel: number }
  readonly store: Pick<ModuleStore, 'tables'>
  requireLevel(level: number, action: string, timeoutMs: number): Promise<void>
  propose(
    envelope: { command: ModuleCommand; idempotencyKey: string | null },
    timeoutMs: number,
  ): Promise<CommandResult>
  patienceMs(leastMs: number): number
  barrier(timeoutMs: number): Promise<void>
  watch(listener: (module: string, change: ModuleChange) => void): () => void
}

const defaultTimeoutMs = 5000

export function moduleHandle<Module extends StateModule>(module: Module, host: ModuleHost): ModuleHandle<Module> {
  const { state } = host
  return {
    tables: host.store.tables(module),
    get isEnabled() {
      return state.featureLevel >= module.level
    },
    supports: (name) => state.featureLevel >= commandLevel(module, name),
    get featureLevel() {
      return state.featureLevel
    },
    requireLevel: (level, action, timeoutMs = host.patienceMs(defaultTimeoutMs)) =>
      host.requireLevel(level, action, timeoutMs),
    get appliedIndex() {
      return state.appliedIndex
    },
    get logTime() {
      return state.logTime
    },
    async propose(name, input, options = {}) {
      const { leastTimeoutMs = defaultTimeoutMs, idempotencyKey: key = null } = options
      const timeoutMs = options.timeoutMs ?? host.patienceMs(leastTimeoutMs)
      const action = `${module.name} ${name}`
      if (isDeeperThan(input, inputDepthMax)) {
        throw new OperatingError('too-large', `${action}: JSON is nested more than ${inputDepthMax} levels deep`)
      }
      const command = { kind: 'module', module: module.name, name, input: JSON.stringify(input ?? null) } as const
      const level = commandLevel(module, name)
      if (level > lowestFeatureLevel && state.featureLevel < level) await host.requireLevel(level, action, timeoutMs)
      const idempotencyKey = key === null ? null : `${module.name}:${sha256Hex(key)}`
      const result = await host.propose({ command, idempotencyKey }, timeoutMs)
      if (result.kind === 'done') return result.value as never
      if (result.kind === 'refused' && result.reason === keyReusedReason) {
        throw new OperatingError(
          'bad-request',
          `${action}: the idempotency key was already used for a different request`,
        )
      }
      throw new OperatingError(
        'internal',
        `${action}: the command failed and changed nothing; see "command-failed" in the log`,
      )
    },
    barrier: (timeoutMs = host.patienceMs(defaultTimeoutMs)) => host.barrier(timeoutMs),
    watch: (listener) =>
      host.watch((name, change) => {
        if (name === module.name) listener(change as ModuleChange<Module['tables']>)
      }),
  }
}
