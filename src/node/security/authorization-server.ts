/**
 * Wires the cluster's authorization server. Tokens are checked by every node; the endpoints load with their first
 * request.
 */
import type { AuthenticationOptions } from '../../api/http/authentication.ts'
import type { ServeOAuth } from '../../api/oauth/endpoints.ts'
import { confirmOnAllNodes } from '../../features/security/access/handlers.ts'
import type { AuditRecorder } from '../../features/security/audit/recorder.ts'
import type { AuthorizationServerPorts } from '../../features/security/authorization-server/authorization-server.ts'
import type { DocumentGuard } from '../../features/security/authorization-server/client-documents.ts'
import { GrantHolders } from '../../features/security/authorization-server/grant-holders.ts'
import { GrantLog } from '../../features/security/authorization-server/grant-log.ts'
import { handleGrants, removeEndedGrants } from '../../features/security/authorization-server/handlers.ts'
import { authorizationState } from '../../features/security/authorization-server/state.ts'
import { isLoopbackHost, parseAddress } from '../../model/addresses.ts'
import { hostAndPortOf, namesLoopback } from '../../model/hosts.ts'
import type { NodeId } from '../../model/ids.ts'
import type { Parts } from '../parts.ts'

type ServerParts = Parts<
  'consensus' | 'cluster' | 'events' | 'operations' | 'access' | 'peers' | 'revocations' | 'servers'
>

export function wireAuthorizationServer(
  parts: ServerParts,
  audit: AuditRecorder,
  verifiers: Pick<AuthorizationServerPorts, 'verify' | 'signerPorts' | 'onIgnoredScopes'>,
): { holders: GrantHolders; oauth: AuthenticationOptions['oauth'] } {
  const { access, cluster, operations, events, clock, random } = parts
  const state = cluster.module(authorizationState)
  const base = { state, policies: access.policies, sealer: parts.consensus.sealer, audit, clock, random }
  const members = (): NodeId[] => cluster.state.members().map((member) => member.node)
  const ports = {
    ...base,
    holders: new GrantHolders(base),
    log: new GrantLog(base),
    ...verifiers,
    confirmEverywhere: () => confirmOnAllNodes(parts.peers.rpc, members()),
    documentGuard: () => documentGuard(parts),
  }
  handleGrants(operations, access, ports)
  parts.revocations.onRevoked(() => removeEndedGrants(ports))
  state.watch(({ keys }) => keys.grants.size > 0 && events.publish('grants-changed', {}))
  let loading: Promise<ServeOAuth> | undefined
  const load = async (): Promise<ServeOAuth> =>
    (await import('../../api/oauth/endpoints.ts')).makeOAuthEndpoints(ports, parts.log)
  return { holders: ports.holders, oauth: () => (loading ??= load()) }
}

/** A public URL or a further host name means that a proxy brings in requests from elsewhere. */
function documentGuard({ config: { listen, http }, servers }: ServerParts): DocumentGuard {
  const isUnpublished = http.publicUrl === null || namesLoopback(hostAndPortOf(http.publicUrl).name)
  const isLocal =
    isLoopbackHost(parseAddress(listen.http)?.host ?? '') && isUnpublished && http.allowedHosts.length === 0
  return { allowHosts: servers.registry.config.registry.allowHosts, isLocal }
}
