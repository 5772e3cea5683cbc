/**
 * Wires the warnings about what a change would break, such as a workflow that would lose its server. Their code loads
 * with the first such change, or the first status request that needs it.
 */
import type { Consequences } from '../../features/consequences/consequences.ts'
import { asWarnings, handlePreview, warnOfConsequences } from '../../features/consequences/handlers.ts'
import type { ConsequencePorts } from '../../features/consequences/ports.ts'
import { RegistryChanges } from '../../features/servers/registry/changes.ts'
import { nodeDown } from '../../features/servers/registry/state/replicas.ts'
import { userVolumesState } from '../../features/servers/volumes/per-user/state.ts'
import { workflowState } from '../../features/workflows/state/module.ts'
import { openSecret } from '../../features/workflows/webhooks/secrets.ts'
import type { RequestContext } from '../../model/identity/principal.ts'
import type { Invoke } from '../../operations/registry.ts'
import type { Stage } from '../../std/stage.ts'
import type { Parts } from '../parts.ts'
import { runBoundsOf } from '../security/run-bounds.ts'

export type ConsequenceWarnings = {
  readonly addToChanges: Stage<Invoke>
  readonly ofPresent: (request: RequestContext) => Promise<string[]>
}

type ConsequenceParts = Parts<
  | 'access'
  | 'catalog'
  | 'catchUp'
  | 'cluster'
  | 'consensus'
  | 'fileInventory'
  | 'operations'
  | 'people'
  | 'policies'
  | 'servers'
  | 'storedSettings'
  | 'trust'
>

export function wireConsequences(parts: ConsequenceParts): ConsequenceWarnings {
  const { cluster, catalog, catchUp } = parts
  let loading: Promise<Consequences> | undefined
  const load = (): Promise<Consequences> =>
    (loading ??= import('../../features/consequences/consequences.ts').then(
      (module) => new module.Consequences(portsOf(parts)),
    ))
  const loadCurrent = (timeoutMs: number): Promise<Consequences> => cluster.barrier(timeoutMs).then(load)
  handlePreview(parts.operations, loadCurrent)
  const hasSubjects = (): boolean =>
    [
      cluster.module(workflowState).tables.workflows,
      cluster.module(userVolumesState).tables.volumes,
      catalog.definitions,
    ].some(({ size }) => size > 0)
  return {
    addToChanges: warnOfConsequences(loadCurrent),
    // A node that is catching up may have a workflow, but not its server yet.
    ofPresent: async (request) => {
      if (!catchUp.isDone || !hasSubjects()) return []
      const consequences = await load()
      return asWarnings([...consequences.brokenNow(request), ...consequences.pausedByRestore(request)])
    },
  }
}

function portsOf(parts: ConsequenceParts): ConsequencePorts {
  const { access, catalog, cluster, fileInventory, storedSettings } = parts
  const { registry } = parts.servers
  const secretPorts = { sealer: parts.consensus.sealer, bounds: runBoundsOf(parts) }
  return {
    access,
    catalog,
    fileInventory,
    registry,
    storedSettings,
    changes: new RegistryChanges(registry, () => cluster.state.replicasByServer(), { authority: parts.trust }),
    hostsOf: (server) => {
      const replicas = [...(cluster.state.replicasByServer().get(server)?.values() ?? [])]
      return new Set(replicas.filter(({ reason }) => reason !== nodeDown).map(({ node }) => node))
    },
    facts: () => ({
      authentication: access.isEnabled,
      guards: registry.config.registry,
    }),
    module: (module) => cluster.module(module),
    policies: () => parts.policies.declared.current,
    hasUsableSecret: (workflow, webhook) => openSecret(secretPorts, workflow, webhook) !== null,
    people: () => parts.people.ids(),
  }
}
