/**
 * Which client sessions get their own upstream connection. With `session`, all do. With `asking`, those whose client
 * accepts server-initiated requests do, and the rest share one. The list positions are stored on disk.
 */
export const isolations = ['shared', 'session', 'asking'] as const
export type Isolation = (typeof isolations)[number]

/** Whether a session gets a per-session connection. `asks`: its client accepts server-initiated requests. */
export function isIsolated(isolation: Isolation, session: { readonly asks: boolean } | null): boolean {
  return session !== null && (isolation === 'session' || (isolation === 'asking' && session.asks))
}

/** Whether a client with these capabilities accepts server-initiated requests. */
export function acceptsServerRequests(capabilities: Readonly<Record<string, unknown>>): boolean {
  return ['sampling', 'elicitation', 'roots'].some((name) => capabilities[name] !== undefined)
}
