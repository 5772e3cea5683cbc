/** Tells whoever changes a managed object by hand that `apply` will undo the change. */
import {
  editWarning,
  managedKey,
  objectOfSetting,
  type ManagedKind,
  type ManagedObject,
} from '../../model/cluster/managed.ts'
import type { Invoke } from '../../operations/registry.ts'
import type { ModuleHandle } from '../../state/module-handle.ts'
import type { Stage } from '../../std/stage.ts'
import type { managedState } from './state.ts'

const editingOperations: ReadonlyMap<string, ManagedKind | 'settings'> = new Map([
  ['server.update', 'server'],
  ['server.allow', 'server'],
  ['server.rollback', 'server'],
  ['server.apply', 'server'],
  ['server.remove', 'server'],
  ['group.apply', 'group'],
  ['group.delete', 'group'],
  ['workflow.apply', 'workflow'],
  ['workflow.delete', 'workflow'],
  ['settings.set', 'settings'],
  ['settings.update', 'settings'],
  ['settings.delete', 'settings'],
])

type Output = {
  readonly warnings?: readonly string[]
  readonly changes?: readonly Parameters<typeof objectOfSetting>[0][]
}

/** A request of `apply` names its `owner`, and gets no warning. */
export function warnOfEdits({ tables: { claims } }: ModuleHandle<typeof managedState>): Stage<Invoke> {
  const withWarnings = (output: Output, objects: readonly ManagedObject[]): Output => {
    const found = objects.flatMap((object) => claims.get(managedKey(object)) ?? [])
    if (found.length === 0) return output
    return {
      ...output,
      warnings: [...(output.warnings ?? []), ...found.map((claim) => editWarning(claim, claim.owner))],
    }
  }
  return (next) => (invocation) => {
    const { operation, input } = invocation
    const kind = editingOperations.get(operation.name)
    if (kind === undefined || claims.size === 0 || input === null || input['owner'] !== undefined)
      return next(invocation)
    return (next(invocation) as Promise<Output>).then((output) =>
      withWarnings(
        output,
        kind === 'settings' ? (output.changes ?? []).map(objectOfSetting) : [{ kind, name: String(input['name']) }],
      ),
    )
  }
}
