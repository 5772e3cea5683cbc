import { lowestFeatureLevel } from '../../src/model/cluster/feature-level.ts'
import { ClusterSecret } from '../../src/net/identity/secret.ts'
import { featureLevelState } from '../../src/state/machine/feature-level.ts'
import { keyringState } from '../../src/state/machine/keyring.ts'
import type { CommandName, InputOf, ModuleChange, ResultOf, StateModule } from '../../src/state/machine/module.ts'
import { moduleHandle } from '../../src/state/module-handle.ts'
import type { ModuleHost } from '../../src/state/module-handle.ts'
import { Sealer } from '../../src/state/sealer.ts'
import { decodeSnapshot, encodeSnapshot } from '../../src/features/cluster-state/snapshot.ts'
import { ClusterState } from '../../src/features/cluster-state/state.ts'

/** The real state machine without Raft, for tests and simulations. Errors thrown by a command reach the test. */
export function memoryState<Module extends StateModule>(module: Module, { now = (): number => 0 } = {}) {
  const state = new ClusterState([module], (error) => {
    throw error
  })
  const listeners = new Set<(module: string, change: ModuleChange) => void>()
  const notify = () => {
    for (const change of state.modules.takeChanges()) for (const listener of listeners) listener(...change)
  }
  const commit = (command: Parameters<ModuleHost['propose']>[0] | null, time = now()) => {
    const result = state.apply({ index: state.appliedIndex + 1, time: Math.floor(time), command })
    notify()
    return result
  }
  const envelope = (owner: StateModule, name: string, input: unknown) => ({
    command: { kind: 'module', module: owner.name, name, input: JSON.stringify(input ?? null) } as const,
    idempotencyKey: null,
  })
  const host: ModuleHost = {
    state,
    store: state.modules,
    requireLevel: () => Promise.resolve(),
    async propose(proposal) {
      await Promise.resolve()
      // As the level gate of a node does.
      if (state.featureLevel < lowestFeatureLevel) commit(envelope(featureLevelState, 'raise', lowestFeatureLevel))
      return commit(proposal)
    },
    patienceMs: (leastMs) => leastMs,
    barrier: () => Promise.resolve(),
    watch(listener) {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
  }
  commit(envelope(featureLevelState, 'raise', module.level))
  const keyring = moduleHandle(keyringState, host)
  return {
    handle: moduleHandle(module, host),
    tables: state.modules.tables(module),
    keyring,
    sealer: new Sealer(keyring, () => [ClusterSecret.from('s'.repeat(32))]),
    /** Applies a command synchronously. */
    apply<Name extends CommandName<Module>>(name: Name, input: InputOf<Module['commands'][Name]>, time = now()) {
      const result = commit(envelope(module, name, input), time)
      return (result.kind === 'done' ? result.value : undefined) as ResultOf<Module['commands'][Name]>
    },
    raiseLevel: (level: number) => void commit(envelope(featureLevelState, 'raise', level)),
    /** Moves log time forward with an empty entry. */
    advanceTo: (time: number) => void commit(null, time),
    capture: () => state.capture(),
    digest: () => state.digest(),
    /** Writes a snapshot and loads it, as a restart does. */
    reload() {
      const image = decodeSnapshot(Buffer.concat([...encodeSnapshot(state.capture())]))
      if ('malformed' in image) throw new Error(image.malformed)
      state.restore(image)
      notify()
    },
    /** Runs the module's `onRestore`, as restoring a backup does. */
    restoreBackup() {
      state.modules.applyRestorePolicies({ index: state.appliedIndex, time: state.logTime }, state.featureLevel)
      this.reload()
    },
  }
}
