import { setMaxListeners } from 'node:events'
import { Challenges } from '../../features/security/credentials/challenges.ts'
import { clientDocument, clientDocumentUrl, oauthClient } from '../../features/security/credentials/client-document.ts'
import { targetOf, type Target } from '../../features/security/credentials/grant.ts'
import { handleCredentials } from '../../features/security/credentials/handlers.ts'
import { settleLogins } from '../../features/security/credentials/kept-logins.ts'
import { Logins } from '../../features/security/credentials/logins.ts'
import { OAuthHttp } from '../../features/security/credentials/oauth-http.ts'
import { ServerAccounts } from '../../features/security/credentials/personal/server-accounts.ts'
import { ServerTokens } from '../../features/security/credentials/server-tokens.ts'
import { credentialsState } from '../../features/security/credentials/state.ts'
import { TokenExchange } from '../../features/security/identity/token-exchange.ts'
import type { ConfiguredServer } from '../../model/server/configured-server.ts'
import type { NodeId } from '../../model/ids.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import { within } from '../../std/within.ts'
import type { ServerFeatures } from '../../features/servers/local-servers.ts'
import type { Parts } from '../parts.ts'
import { serveStoredCredentials, type StoredCredentialParts } from './stored-credentials.ts'

/** Gives servers their OAuth tokens and their users' accounts. */
export function wireCredentials(
  parts: Parts<'consensus' | 'cluster' | 'events' | 'metrics' | 'operations' | 'servers' | 'peers'> &
    StoredCredentialParts,
): Pick<ServerFeatures, 'tokensOf' | 'accounts'> {
  const { node, peers, events, access, clock, log } = parts
  const { personal, listings } = parts.storedCredentials
  const { registry, replicas } = parts.servers
  const state = parts.cluster.module(credentialsState)
  const stop = new AbortController()
  setMaxListeners(0, stop.signal)
  const ports = { state, sealer: parts.consensus.sealer, clock, stopping: stop.signal }
  const { publicUrl } = parts.config.http
  parts.operations.register(oauthClient, () => clientDocument(publicUrl))
  const httpOf = (target: Target): OAuthHttp =>
    new OAuthHttp(target, () => registry.config.registry, stop.signal, clientDocumentUrl(publicUrl))
  const refreshes = parts.metrics.eventCounter(
    'quorate_oauth_refreshes_total',
    "Attempts by this node to renew a server's OAuth token.",
    ['server', 'result'],
  )
  const pending = new Set<Promise<unknown>>()
  const hostsOf = (server: string): NodeId[] => [...(replicas().get(server)?.values() ?? [])].map((each) => each.node)
  const challenges = new Challenges(peers.rpc, (server) => [...new Set(hostsOf(server))].filter((id) => id !== node))

  const targetFor = (server: ConfiguredServer): Target | undefined =>
    targetOf(server, registry.entries.get(server.name)?.source === 'api')
  const tokensOf = (target: Target): ServerTokens => {
    const { name: server, account } = target
    return new ServerTokens(target, {
      ...ports,
      renew: async (previous) =>
        (await import('../../features/security/credentials/issuer.ts')).renew(httpOf(target), previous, clock.now()),
      report(result, error) {
        refreshes.inc({ server, result })
        if (result !== 'refreshed') log.warn('oauth-refresh-failed', { server, error })
        if (result === 'login-required' && account === undefined)
          events.publish('server-login-required', { server, node })
      },
      challenged: (header) => challenges.record(target.key, header),
      track(work) {
        pending.add(work)
        return work.finally(() => pending.delete(work))
      },
    })
  }
  const onAccessChanged = (listener: () => void): (() => void) => access.policies.onChanged(listener)
  const exchange = new TokenExchange({ ...ports, policies: access.policies, log })
  const accounts = new ServerAccounts({
    ...ports,
    personal,
    listings,
    grants: state,
    targetOf: targetFor,
    tokensOf,
    exchange,
    onAccessChanged,
  })

  const logins = new Logins({ ...ports, registry, personal: personal.state, httpOf, challenges })
  const loginStatus = handleCredentials(parts.operations, {
    logins,
    access,
    owners: personal.owners,
    hasPersonalLogin: (server) => registry.entries.get(server)?.policy.credentials?.hasPersonalLogin === true,
    loggedIn: (request) => void parts.listingLoader.load(request),
    rpc: peers.rpc,
    barrier: () => state.barrier(),
    hostOf(server) {
      const hosts = hostsOf(server)
      return hosts.includes(node) ? node : (hosts.find((other) => peers.reachable(other)) ?? node)
    },
  })
  serveStoredCredentials(parts, loginStatus)
  const cleanup = new ReconcileLoop(() => settleLogins({ state, personal: personal.state, registry }), parts)
  registry.state.watch(({ keys }) => keys.registered.size + keys.removed.size > 0 && cleanup.trigger())

  parts.stops.add('credentials', async () => {
    cleanup.stop()
    const settle = async (): Promise<void> => {
      while (pending.size > 0) await Promise.allSettled(pending)
    }
    await within(settle(), { clock, ms: stopGraceMs, cancelled: stop.signal })
    stop.abort()
  })
  return {
    accounts,
    tokensOf(server) {
      const target = targetFor(server)
      return target && tokensOf(target)
    },
  }
}

/** A refresh that is cut off may lose the login. */
const stopGraceMs = 3000
