/**
 * The authenticated identity behind a request. It is plain JSON and holds no credential, so it can travel with a
 * forwarded call and be stored with a run. Where a `Principal | null` is expected, null means that authentication is
 * off.
 */
export type Principal = {
  /** Stable and unique across identity sources, for example `key:ci`. To key data by caller, see `callerKeys`. */
  readonly id: string
  /** Tells an API key from earlier and later keys of the same name. */
  readonly keyId?: string
  /** How many rotations preceded the secret that the caller has shown. Absent: none. */
  readonly rotations?: number
  /** The realm, which tells a token's subject from an equal one of another issuer or claim. See `realmOf`. */
  readonly issuer?: string
  /** Since feature level 6. How many removals of this id preceded the caller's admission. Absent: none. */
  readonly removals?: number
  readonly roles: readonly string[]
  /** The claim of roles that the issuer has left out of the caller's token, because it has too many values. */
  readonly omittedClaim?: string
  /** The claims of the caller's token that `auth.jwt.claims` lists. */
  readonly claims?: Readonly<Record<string, unknown>>
  /** When the caller's token expires. Subscriptions end then; calls in flight and runs continue. */
  readonly expiresAt?: number
  /** What the library's `authenticate` hook returned. In-process tools see it as session data. */
  readonly data?: Readonly<Record<string, unknown>>
}

/** Who made a request and which trace it belongs to. Work done on behalf of the request passes it on. */
export type RequestContext = {
  readonly principal: Principal | null
  /** A W3C `traceparent` value. */
  readonly traceparent?: string
  /** The W3C `tracestate` header that came with the `traceparent` header. */
  readonly tracestate?: string
  /** The remote address of the client connection. */
  readonly address?: string
  /** The grant of the client's token, if the cluster has issued it. A held call or a run ends with it. */
  readonly grant?: string
  /**
   * The group at whose endpoint the request arrived, if a role of the principal is restricted to it. A run that a tool
   * of the group starts keeps it. A built-in tool does not, because its caller chooses what it calls.
   */
  readonly group?: string
  /**
   * Since feature level 5. A token for this group has called a built-in tool. What that tool calls, or a run that it
   * starts, stays in the group.
   */
  readonly confinedTo?: string
  /** Since feature level 5. Set on a one-off run and on the runs that it starts. They end with the principal's key. */
  readonly isOneOff?: true
  /** Set on the calls of a workflow step. `depth` is the nesting level of its run; absent means 0. */
  readonly workflow?: {
    readonly run: string
    readonly step: string
    readonly depth?: number
    /** Since feature level 7. The run has its own process of each server with `isolation: session`. */
    readonly hasOwnSession?: true
    /** Since feature level 9. The `refusedRounds` of the step's task. */
    readonly refusedRounds?: number
  }
  /** Set on the calls of a run with secret inputs. The node that makes them may not have applied the run yet. */
  readonly hasRunSecrets?: true
}

/** A request without an identity. It has no rights once authentication is on. */
export const anonymousContext: RequestContext = { principal: null }

/** The program that embeds the node. It has every right. No credential maps to this id. */
export const systemContext: RequestContext = { principal: { id: 'system', roles: ['admin'] } }

const guardRole = 'policy-check'

/** Whom the guard of a policy is called as. A workflow that serves as a guard passes it on to its steps. */
export const guardPrincipal: Principal = { id: 'system', roles: [guardRole] }

/** Policies do not apply to such calls, so guards cannot trigger each other. */
export function isGuardCall(context: Pick<RequestContext, 'principal'> | undefined): boolean {
  return context?.principal?.id === guardPrincipal.id && context.principal.roles.includes(guardRole)
}

export const builtinRoleNames: readonly string[] = ['admin', 'operator', 'viewer', 'client']

/** The names of keys and roles. */
export const accessNamePattern = /^[\p{L}\p{N}_][\p{L}\p{M}\p{N} _.@:/-]{0,63}$/u

/**
 * The name of the API key behind a principal's id, which is `key:NAME`, or `key:NAME#TAG` for a fresh key. Null for any
 * other id.
 */
export function keyNameOf(id: string | null | undefined): string | null {
  return /^key:([^#]+)/.exec(id ?? '')?.[1] ?? null
}
