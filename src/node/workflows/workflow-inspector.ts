import { credentialsState } from '../../features/security/credentials/state.ts'
import { makeInspector, type Inspector } from '../../features/workflows/service/inspector.ts'
import { isWorkflowServer } from '../../model/server/builtin-server.ts'
import { sharingOf } from '../../model/server/sharing.ts'
import { toJsonText } from '../../std/json/json-text.ts'
import type { Parts } from '../parts.ts'

/** Lets the checks of a workflow see the catalog, the servers and the caller's rights. */
export function wireInspector(
  parts: Parts<'access' | 'calls' | 'catalog' | 'cluster' | 'listingLoader' | 'servers' | 'model' | 'settings'>,
): Inspector {
  const { access, calls, catalog, cluster, servers } = parts
  const { grants } = cluster.module(credentialsState).tables
  return makeInspector({
    catalog: () => catalog.current(),
    visibleCatalog: (caller) => access.inventory(caller),
    mayCall: (context, server, name) =>
      access.mayCall({ server, method: 'tools/call', params: toJsonText({ name }), context }),
    mayInvoke: (caller, operation) => access.mayInvoke(caller, operation),
    roles: () => (access.isEnabled ? new Set(access.policies.current.roles.keys()) : null),
    mayRead: (caller) => access.allows(caller, 'read'),
    servers: () => servers.registry.entries,
    replicasOf: (server) => [...(servers.replicas().get(server)?.values() ?? [])],
    isUnlisted: (server, caller) => parts.listingLoader.isUnlisted(server, caller),
    hasSessions(server) {
      const policy = servers.policyOf(server)
      return policy !== undefined && sharingOf(policy).keepsSessionState
    },
    isWorkflowServer: (server) => isWorkflowServer(server, servers.policyOf(server)),
    hasModel: () => parts.model !== undefined || parts.settings.local.get('llm').value.baseUrl !== null,
    needsLogin(server) {
      const logins = grants.values({ prefix: `${server}/` })
      return logins.length > 0 && logins.every(({ isRevoked }) => isRevoked)
    },
    resourcesOf: (server, tool) => calls.router.of(server).policy.tools.get(tool)?.resources ?? {},
  })
}
