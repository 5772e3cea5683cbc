/**
 * Says which process of a server a caller gets. A call has one _owner_, and on each node an owner has one process, or
 * one connection if the server is a URL.
 *
 * `sharingOf` works out how a server is shared, and `ownerOf` gives the owner of one call:
 *
 * | `isolation`                      | A client with a session           | HTTP API and workflows        |
 * | -------------------------------- | --------------------------------- | ----------------------------- |
 * | `shared`                         | server                            | server                        |
 * | `principal`                      | user                              | user                          |
 * | `session`                        | session                           | user; run with `ownSession`   |
 * | `auto`: an exclusive command     | server                            | server                        |
 * | `auto`: a personal command       | user                              | user                          |
 * | `auto`: it has sessions or tasks | session                           | credential                    |
 * | `auto`: a modern command         | credential                        | credential                    |
 * | `auto`: any other command        | session if the client can answer  | credential                    |
 * |                                  | questions, and else credential    |                               |
 * | `auto`: any other URL            | server                            | server                        |
 *
 * The first row that fits applies. A server is _modern_ if it speaks only the stateless era of MCP, and else _legacy_.
 * Four things change what the table says:
 *
 * - A stateless client is in the last column if the server is modern. A legacy server can ask it a question only in a
 *   session, so there the node gives it one (`eras/pooled-calls.ts`), and the middle column applies.
 * - Without authentication, all callers are one user, who has no credential. So `credential` becomes `server`. Under
 *   `session`, so does `user` for the HTTP API and workflows.
 * - A modern URL keeps nothing for a connection. So under `session`, its whole last column becomes `server`.
 * - A personal server has no main process. Each user's own process takes the place of `server` and of `credential`.
 *
 * `test/cluster-simulation/servers/owners.txt` shows the result for every combination.
 *
 * No other file compares `isolation`, except those that write or validate the key.
 */
import type { ConfiguredServer } from './configured-server.ts'
import { isPersonal } from './credential-references.ts'
import type { ServerPolicy } from './server-policy.ts'
import { hasSharedVolume } from './volume.ts'

/**
 * - `server`: the main process, which all callers share.
 * - `user`: the user's own process. The cluster records where it runs, and reports its loss.
 * - `credential`: it stands in for the main process, so that two users do not share memory. It is told that nobody can
 *   answer, and its loss is not reported.
 * - `session`: the process of one client session.
 * - `run`: the process of one workflow run with `ownSession`.
 */
export type OwnerKind = 'server' | 'user' | 'credential' | 'session' | 'run'

export type Sharing = {
  /** The smallest group of callers that always has a process of its own. */
  readonly by: 'server' | 'user' | 'session'
  /** Which sessions do not use the main process. Replicas publish this. */
  readonly isolation: Isolation
  readonly transport: ServerPolicy['transport']
  /** Every process runs with one user's own credentials. */
  readonly isPersonal: boolean
  /** The entry says how the server is shared. It does not under `auto`. */
  readonly isDeclared: boolean
  /** The node decides from the handshake. It does under `auto`, except for an exclusive command. */
  readonly isInferred: boolean
  /** The entry asks for one process for all callers. A personal server then has one for each user. */
  readonly hasOneConnection: boolean
  /** The entry says that the server keeps state for each user. That user's process gets a home, and follows them. */
  readonly keepsUserState: boolean
  /** The entry says that the server keeps state for each session. */
  readonly keepsSessionState: boolean
  /** All calls of a user reach one process, so that its sessions cannot stay behind its other clients. */
  readonly hasOneProcessPerUser: boolean
  /** Each user's processes have their own sandbox home and their own copy of the server's package. */
  readonly hasFilesPerUser: boolean
  /** A caller who needs no process of its own gets that of its credential, and not the main one. */
  readonly separatesCredentials: boolean
}

/**
 * What a server's handshake has shown. `sessions`: it issues sessions or supports tasks, and so keeps state for each
 * session. `modern`: it speaks only the stateless era. `plain`: neither, or there has been no handshake yet.
 */
export type Handshake = 'sessions' | 'modern' | 'plain'

export type Caller = {
  /** Null without a session. `asks`: its client accepts server-initiated requests. */
  readonly session: { readonly asks: boolean } | null
  /** False without authentication. */
  readonly hasCredential: boolean
  readonly isStatelessClient: boolean
  readonly isRunWithOwnSession: boolean
  /** The call is sent in the modern era, in which a URL keeps nothing for a connection. */
  readonly isModern: boolean
}

export function ownerOf(sharing: Sharing, caller: Caller): OwnerKind {
  if (sharing.hasOneProcessPerUser) return 'user'
  if (isIsolated(sharing.isolation, caller.session)) return 'session'

  const { transport } = sharing
  const mayLeaveState = transport === 'stdio' || (transport === 'http' && !caller.isModern)
  if (mayLeaveState && sharing.keepsSessionState) {
    if (caller.isRunWithOwnSession) return 'run'
    if (caller.hasCredential || caller.isStatelessClient) return 'user'
  }
  if (sharing.isPersonal) return sharing.isInferred ? 'credential' : 'user'
  const isSeparated = sharing.separatesCredentials && caller.hasCredential
  return mayLeaveState && isSeparated ? 'credential' : 'server'
}

/** It is computed once for each entry, so a call may ask for it. */
export function sharingOf(entry: Entry, handshake: Handshake = 'plain'): Sharing {
  let known = computed.get(entry)
  if (known === undefined) computed.set(entry, (known = {}))
  return (known[handshake] ??= computeSharing(entry, handshake))
}

const computed = new WeakMap<Entry, Partial<Record<Handshake, Sharing>>>()

function computeSharing(entry: Entry, handshake: Handshake): Sharing {
  const transport = transportOf(entry)
  const isCommand = transport === 'stdio'
  const personal = isPersonal(entry)
  const mode = isCommand && entry.placement?.exclusive ? whenExclusive(entry.isolation) : entry.isolation
  const isInferred = mode === 'auto'
  const isPersonalCommand = personal && isCommand && isInferred
  const hasOneProcessPerUser = mode === 'principal' || isPersonalCommand || (personal && mode === 'shared')
  // A personal command is shared alike whatever its handshake shows, because every account has another.
  const inferred = inferredIsolation(isPersonalCommand ? 'plain' : handshake, isCommand)
  const isolation = isInferred ? inferred : mode === 'shared' ? 'shared' : 'session'
  const isBySession = isolation === 'session' && !hasOneProcessPerUser
  const isByUser = hasOneProcessPerUser || personal || (isInferred && isCommand)
  const by = isBySession ? 'session' : isByUser ? 'user' : 'server'
  return {
    by,
    isolation,
    transport,
    isPersonal: personal,
    isDeclared: entry.isolation !== 'auto',
    isInferred,
    hasOneConnection: mode === 'shared',
    keepsUserState: mode === 'principal',
    keepsSessionState: mode === 'session',
    hasOneProcessPerUser,
    hasFilesPerUser: mode === 'principal' || personal,
    separatesCredentials: isInferred && by !== 'server' && !personal && isExternal(entry),
  }
}

/** On stdio, a legacy server's request does not name its call. So a client that accepts such requests needs a process. */
function inferredIsolation(handshake: Handshake, isCommand: boolean): Isolation {
  if (handshake === 'sessions') return 'session'
  return handshake === 'plain' && isCommand ? 'asking' : 'shared'
}

/** An exclusive command has one process, unless its entry asks for more. */
export function whenExclusive(isolation: Entry['isolation']): Entry['isolation'] {
  return isolation === 'auto' ? 'shared' : isolation
}

/**
 * Which sessions do not use the main process: none, all, or those whose client accepts server-initiated requests. The
 * list positions are stored on disk.
 */
export const isolations = ['shared', 'session', 'asking'] as const
export type Isolation = (typeof isolations)[number]

export function isIsolated(isolation: Isolation, session: Caller['session']): boolean {
  return session !== null && (isolation === 'session' || (isolation === 'asking' && session.asks))
}

export function isolatesEverySession(isolation: Isolation | null): boolean {
  return isolation === 'session'
}

export function isolatesAnySession(isolation: Isolation): boolean {
  return isolation !== 'shared'
}

/** Whether a client with these capabilities accepts server-initiated requests. */
export function acceptsServerRequests(capabilities: Readonly<Record<string, unknown>>): boolean {
  return ['sampling', 'elicitation', 'roots'].some((name) => capabilities[name] !== undefined)
}

/** What a node without a connection can tell of the handshake, from what the server's replicas have published. */
export function handshakeShownBy(published: readonly Isolation[]): Handshake {
  return published.includes('session') ? 'sessions' : 'plain'
}

/** Whether each owner of a process under one entry is an owner under the other too. */
export function hasSameOwners(a: Entry, b: Entry): boolean {
  return a.isolation === b.isolation
}

/**
 * Whether `placement.users: spread` takes effect. It needs a process for each user, and a server that may run more than
 * once.
 */
export function spreadsUsers(server: Pick<ConfiguredServer, 'isolation' | 'placement' | 'volume'>): boolean {
  const { isolation, placement } = server
  return placement.users === 'spread' && isolation === 'principal' && !placement.exclusive && !hasSharedVolume(server)
}

/**
 * Nearly every HTTP server issues sessions, but few keep anything in them. So under `auto`, a URL's lost session is
 * reported only if its entry has `lostState`.
 */
export function reportsLostSessions(server: Entry & Pick<ConfiguredServer, 'lostState'>): boolean {
  const { transport, isInferred } = sharingOf(server)
  return transport === 'http' && isInferred && Boolean(server.lostState)
}

/** An MCP server outside the node. An HTTP API never asks, and a server inside the node knows each call's client. */
export function isExternal(entry: Entry): boolean {
  return transportOf(entry) !== 'in-process' && !entry.api
}

function transportOf(entry: Entry): Sharing['transport'] {
  return 'link' in entry ? entry.link.kind : entry.transport
}

/** A server's definition or its policy. That of a running process needs no `placement`; see `whenExclusive`. */
export type Entry = Pick<ConfiguredServer, 'isolation' | 'credentials' | 'api'> &
  Partial<Pick<ConfiguredServer, 'placement'>> &
  (Pick<ConfiguredServer, 'link'> | Pick<ServerPolicy, 'transport'>)
