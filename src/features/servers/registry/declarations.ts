import { firstBatch } from '../../../state/reconcile-loop.ts'
import { sameValue } from '../../../std/same-value.ts'
import { declaredAmounts } from '../../cluster/node-reports/capacity.ts'
import type { Registry } from './registry.ts'
import { declarationOf, type NodeProfile } from './state/registry.ts'
import { guardsOf } from './registration.ts'

/**
 * Tells the cluster which servers this node defines, and which it can run. Each call publishes one batch of changes.
 */
export async function publishDeclarations(
  registry: Registry,
  { node, generation }: { readonly node: string; readonly generation: number },
): Promise<void> {
  const { state, config } = registry
  const { declared, profiles } = state.tables
  const changed = [...new Set([...registry.ownNames, ...declared.keys()])].flatMap((name) => {
    const declaration = registry.own(name)?.declaration
    const own = declaration && registry.awaitedUpgrade(declaration.policy) === null ? declaration : undefined
    return sameValue(own, declarationOf(declared.get(name), node)) ? [] : [[name, own ?? null] as const]
  })
  const profile: NodeProfile = {
    generation,
    guards: guardsOf(config),
    sandboxProblem: registry.sandboxProblem(),
    capacity: declaredAmounts(config.node.capacity),
  }
  const sandboxLimitations = registry.sandboxLimitations()
  if (sandboxLimitations.length > 0) Object.assign(profile, { sandboxLimitations })
  if (changed.length === 0 && sameValue(profile, profiles.get(node))) return
  const servers = firstBatch(changed)
  await state.propose('declare', { node, servers, profile: servers.length === changed.length ? profile : null })
}
