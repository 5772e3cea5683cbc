import type { ApiSettings } from './http-api.ts'
import type { Affinity, BalancingStrategy, ConfiguredServer, ToolPolicy } from './configured-server.ts'
import type { ServerName } from '../ids.ts'
import type { PolicyLookup, ServerPolicy } from './server-policy.ts'
import { reportsLostSessions, sharingOf, spreadsUsers, type Sharing } from './sharing.ts'

/** The part of a server's policy that every call consults. */
export type RoutingPolicy = Pick<
  ConfiguredServer,
  'timeoutMs' | 'loadBalancing' | 'circuitBreaker' | 'retry' | 'concurrencyMax' | 'queueMax' | 'isolation'
> & {
  /** As far as the entry alone tells. */
  readonly sharing: Sharing
  /** Keyed by the server's own tool names. */
  readonly tools: ReadonlyMap<string, ToolPolicy>
  /** The executing node balances over `endpoints`, each of which has its own breaker. */
  readonly hasEndpoints: boolean
  readonly api?: ApiSettings | null | undefined
  /** The server names a strategy, or the cluster's is not the default. */
  readonly hasChosenBalancing: boolean
  /** The server has `placement.replicas`, so a lost replica is replaced on another node. */
  readonly isRescheduled: boolean
  /** The lease that must end before a lost replica is replaced; 0 unless the server is exclusive. */
  readonly leaseMs: number
  /** `auto` remains only where it can apply: on a stdio server without its own `loadBalancing`. */
  readonly affinity: Affinity
  /** A user's calls without a session stay on one replica, if their credential has a connection with state there. */
  readonly mayFollowCredential: boolean
  /** A run's steps stay on one replica, if the server has sessions. */
  readonly mayFollowRun: boolean
  /** A new user's process starts on a node that has capacity for it. */
  readonly spreadsUsers: boolean
  /** One stdio process may take the calls of several principals. */
  readonly sharesProcess: boolean
  readonly isStdio: boolean
  readonly fallback: readonly ServerName[]
}

/** Amounts by resource name. `memory` is in bytes. */
export type Amounts = Readonly<Record<string, number>>

/** Applies to a server whose definition this node does not know. */
export const defaultRoutingPolicy: RoutingPolicy = {
  timeoutMs: 60_000,
  loadBalancing: { strategy: 'round_robin' },
  circuitBreaker: {
    enabled: true,
    failureThreshold: 5,
    recoveryTimeoutMs: 30_000,
    halfOpenMaxCalls: 3,
    successThreshold: 2,
  },
  retry: { maxAttempts: 3, initialDelayMs: 100, maxDelayMs: 2000, budgetPercent: 20 },
  concurrencyMax: 1024,
  queueMax: 256,
  tools: new Map(),
  hasEndpoints: false,
  hasChosenBalancing: false,
  isRescheduled: false,
  leaseMs: 0,
  affinity: 'none',
  mayFollowCredential: false,
  mayFollowRun: false,
  spreadsUsers: false,
  sharesProcess: false,
  isStdio: false,
  fallback: [],
  isolation: 'auto',
  sharing: sharingOf({ isolation: 'auto', transport: 'http' }),
}

export function routingPolicyOf(server: ServerPolicy | ConfiguredServer): RoutingPolicy {
  const { timeoutMs, loadBalancing, circuitBreaker, retry, concurrencyMax, queueMax } = server
  const sharing = sharingOf(server)
  const isStdio = sharing.transport === 'stdio'
  return {
    timeoutMs,
    loadBalancing,
    circuitBreaker,
    retry,
    concurrencyMax,
    queueMax,
    tools: new Map(Object.entries(server.tools)),
    hasEndpoints: server.endpoints.length > 1,
    api: server.api,
    hasChosenBalancing:
      server.hasOwnBalancing === true || loadBalancing.strategy !== defaultRoutingPolicy.loadBalancing.strategy,
    isRescheduled: server.placement.replicas !== null,
    leaseMs: server.placement.exclusive ? server.placement.leaseMs : 0,
    affinity: effectiveAffinity(server),
    mayFollowCredential: sharingOf(server, 'sessions').separatesCredentials && leavesRoutingOpen(server),
    mayFollowRun: mayFollowRun(server),
    spreadsUsers: spreadsUsers(server),
    isStdio,
    sharesProcess: isStdio && (sharing.isInferred || sharing.hasOneConnection) && !sharing.isPersonal,
    fallback: (server.fallback ?? []) as readonly ServerName[],
    isolation: server.isolation,
    sharing,
  }
}

/**
 * Each replica and each endpoint of a URL has sessions of its own, so a run whose steps are balanced would lose its
 * session at once. Only `affinity: none` says that no call depends on an earlier one.
 */
export function mayFollowRun(server: ServerPolicy | ConfiguredServer): boolean {
  return reportsLostSessions(server) && server.affinity !== 'none'
}

function leavesRoutingOpen({ affinity, hasOwnBalancing }: ServerPolicy | ConfiguredServer): boolean {
  return (affinity ?? 'auto') === 'auto' && hasOwnBalancing !== true
}

/** A principal that has a process of its own stays with it. */
export function effectiveAffinity(server: ServerPolicy | ConfiguredServer): Affinity {
  const { keepsUserState, transport, isPersonal } = sharingOf(server)
  if (keepsUserState) return 'principal'
  const affinity = server.affinity ?? 'auto'
  if (affinity !== 'auto') return affinity
  if (transport !== 'stdio' || server.hasOwnBalancing === true) return 'none'
  return isPersonal ? 'principal' : 'auto'
}

/** The balancing of a server, given its own setting and that of `orchestration`. */
export function balancingOf(
  defaults: DefaultBalancing,
  own: Partial<RoutingPolicy['loadBalancing']> = {},
): RoutingPolicy['loadBalancing'] {
  return { strategy: own.strategy ?? defaults.strategy ?? defaultRoutingPolicy.loadBalancing.strategy }
}

type DefaultBalancing = { readonly strategy: BalancingStrategy | null }

/** Converts each definition once. */
export function routingPolicies(
  lookup: (server: ServerName) => ReturnType<PolicyLookup> | ConfiguredServer,
  defaults: Pick<RoutingPolicy, 'circuitBreaker' | 'retry'> & { readonly loadBalancing: DefaultBalancing },
): (server: ServerName) => RoutingPolicy {
  const { loadBalancing, circuitBreaker, retry } = defaults
  const fallback = { ...defaultRoutingPolicy, loadBalancing: balancingOf(loadBalancing), circuitBreaker, retry }
  const converted = new WeakMap<object, RoutingPolicy>()
  return (name) => {
    const server = lookup(name)
    if (server === undefined) return fallback
    let policy = converted.get(server)
    if (policy === undefined) converted.set(server, (policy = routingPolicyOf(server)))
    return policy
  }
}
