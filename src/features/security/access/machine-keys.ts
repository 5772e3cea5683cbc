/** Ends the admin key of a machine that an operator removes or replaces: see model/identity/machine-key.ts. */
import { machineKeyName } from '../../../model/identity/machine-key.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { accessState } from './state.ts'

/** Revokes by hash, so that the node's old file cannot bring the key back. */
export async function revokeMachineKey(
  state: ModuleHandle<typeof accessState>,
  node: string,
  timeoutMs: number,
): Promise<boolean> {
  const { declarations, revoked } = state.tables
  const hashes = (declarations.get(node)?.declaration.keys ?? [])
    .filter(({ name, hash }) => name === machineKeyName(node) && !revoked.has(hash))
    .map(({ hash }) => hash)
  if (hashes.length > 0) await state.propose('revokeSecrets', hashes, { timeoutMs })
  return hashes.length > 0
}
