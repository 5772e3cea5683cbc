/** Wires named credentials. */
import { handleNamedCredentials } from '../features/security/credentials/named/handlers.ts'
import { NamedCredentials } from '../features/security/credentials/named/named-credentials.ts'
import { namedCredentialsState } from '../features/security/credentials/named/state.ts'
import { ReconcileLoop } from '../state/reconcile-loop.ts'
import type { NodeBase, Parts } from './parts.ts'

export function makeNamedCredentials(parts: Pick<NodeBase, 'consensus' | 'cluster' | 'access'>): NamedCredentials {
  const { consensus, cluster, access } = parts
  return new NamedCredentials({
    state: cluster.module(namedCredentialsState),
    sealer: consensus.sealer,
    isAdmin: (request) => access.allows(request, 'admin'),
  })
}

export function wireStoredCredentials(parts: Parts<'namedCredentials' | 'operations' | 'servers'>): void {
  const { namedCredentials: named, operations, stops } = parts
  const { registry } = parts.servers
  handleNamedCredentials(operations, { named, registry })
  const cleanup = new ReconcileLoop(
    () => named.forgetRemoved((name) => registry.state.tables.registered.has(name)),
    parts,
  )
  registry.state.watch(({ keys }) => keys.registered.size > 0 && cleanup.trigger(1000))
  stops.add('credential-approvals', () => cleanup.stop())
}
