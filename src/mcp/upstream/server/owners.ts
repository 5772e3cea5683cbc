/**
 * Decides which connection to a server a call uses: the main one, which clients share, or one that belongs to an owner,
 * such as a session or a caller. The choice depends only on the server and the client, so all calls of a client reach
 * the same connection. The table has a column for each value of the server's `isolation`.
 *
 * | Client            | `principal`  | `session`    | `auto`                                            | `shared` |
 * | ----------------- | ------------ | ------------ | ------------------------------------------------- | -------- |
 * | A session         | its caller's | its own      | its own if `isIsolated`, or else its credential's | main     |
 * | A stateless one   | its caller's | its own      | the same                                          | main     |
 * | API and workflows | its caller's | its caller's | its credential's                                  | main     |
 *
 * A credential's connection stands in for the main one, and behaves like it: it is told that nobody can answer, and its
 * loss is not reported. Callers without a credential use the main one, and so do those of a URL without sessions.
 *
 * Without authentication, `session` leaves the API and workflows on the main connection, since they are all one caller.
 * A run with `ownSession` has a connection of its own under `session`, with or without authentication.
 */
import { anonymousKey, callerKeys } from '../../../model/identity/caller.ts'
import { isolatedProcesses, spreadsUsers, type ConfiguredServer } from '../../../model/server/configured-server.ts'
import { isPersonal } from '../../../model/server/credential-references.ts'
import type { SessionId } from '../../../model/ids.ts'
import { isIsolated, type Isolation } from '../../../model/server/isolation.ts'
import type { Principal, RequestContext } from '../../../model/identity/principal.ts'
import { asksOnOneConnection } from '../../../model/server/questions.ts'
import type { FixedDefinition } from '../../../model/server/server-keys.ts'
import { hasUserVolumes } from '../../../model/server/volume.ts'
import type { CapacityClaim, Quota } from '../../../process/pool.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { toJsonText } from '../../../std/json/json-text.ts'
import type { Call } from '../../calls/call.ts'
import { appsClientCapabilities } from '../../protocol/apps.ts'
import { emptyObject, patched, type ClientEnvelope } from '../../protocol/modern.ts'
import type { AnswerAbilities } from '../connection/answer-abilities.ts'
import type { PooledClient } from '../connection/clients.ts'
import { nodeIdentity, type Identity } from '../connection/handshake.ts'
import type { ActiveUser } from './connections.ts'
import type { ServerOptions } from './server-upstreams.ts'
import type { ClientSession } from './upstream.ts'

export type Owner = {
  /** For a caller or a stateless client, it begins with the key of the caller's credential. */
  readonly key: string
  readonly kind: 'session' | 'caller' | 'credential' | 'spare' | 'listing'
  /** Sent in `initialize`. */
  readonly identity: Identity
  /** How long the connection stays without a call. */
  readonly idleMs: number
  /** Set if the process gets a sandbox home of its own. */
  readonly home?: string | undefined
}

type Facts = Pick<ServerOptions, 'server' | 'version' | 'clients'>

/** Null for the main connection. `isolation` is what the handshake has shown. */
export function ownerOf(facts: Facts, isolation: Isolation, call: Call, client: ClientSession | null): Owner | null {
  const { server, version, clients } = facts
  const { origin, context } = call
  if (server.isolation === 'principal') return callerOwner(server, callerKeyOf(context), version)
  if (origin !== null) {
    if (client === null || !isIsolated(isolation, { asks: clients.asks(client) })) return null
    const pooled = clients.pooled.get(origin.session)
    return pooled === undefined ? sessionOwner(origin.session, client) : statelessOwner(server, pooled)
  }
  if (server.isolation !== 'session' || !(call.client ?? context?.principal ?? context?.workflow?.hasOwnSession))
    return null
  // An HTTP server of the modern era keeps nothing for a connection.
  const { kind } = server.link
  const isOwn = kind === 'stdio' || (kind === 'http' && call.modernHeaders === undefined)
  return isOwn ? callerOwner(server, sessionlessKeyOf(server, context), version) : null
}

/** The key that the owner of a call has, if it has one, before the call has passed the era bridge. */
export function ownerKeyOf(server: FixedDefinition, { origin, context, client }: Call, isModern: boolean): string {
  if (server.isolation === 'principal') return callerKeyOf(context)
  return (
    origin?.session ??
    (client && !isModern ? statelessKeyOf(server, context, client) : sessionlessKeyOf(server, context))
  )
}

function sessionlessKeyOf({ isolation }: FixedDefinition, context: RequestContext | undefined): string {
  const workflow = isolation === 'session' ? context?.workflow : undefined
  return workflow?.hasOwnSession ? runOwnerKey(context, workflow.run) : callerKeyOf(context)
}

/** The owner of the processes of a run with `ownSession`. */
export function runOwnerKey(context: RequestContext | undefined, run: string): string {
  return `${callerKeyOf(context)}+run-${run}`
}

export function sessionOwner(session: SessionId, client: ClientSession): Owner {
  return { key: session, kind: 'session', identity: client, idleMs: client.idleMs }
}

function statelessOwner(server: FixedDefinition, client: PooledClient): Owner {
  const idleMs = client.isSpare || (server.link.kind !== 'stdio' && server.isolation === 'auto') ? briefMs : dayMs
  return { key: client.owner, kind: client.isSpare ? 'spare' : 'caller', identity: client, idleMs }
}

/** A principal's connection stands in for the server itself, so it does not idle out. */
export function callerOwner(server: FixedDefinition, key: string, version: string): Owner {
  const node = nodeIdentity(version)
  if (server.isolation !== 'principal') return { key, kind: 'caller', identity: node, idleMs: dayMs }
  const home = key === anonymousKey && !hasUserVolumes(server) ? undefined : key
  return { key, kind: 'caller', identity: { ...node, capabilities: everyCapability }, idleMs: Infinity, home }
}

export function credentialOwner(key: string, version: string): Owner {
  return { key, kind: 'credential', identity: nodeIdentity(version), idleMs: dayMs }
}

/** Its process only lists the tools that the server offers to clients with these abilities. */
export function listingOwner({ name, capabilities }: AnswerAbilities, version: string): Owner {
  const node = nodeIdentity(version)
  const identity = { ...node, capabilities: patched(node.capabilities, capabilities) }
  return { key: `listing+${name}`, kind: 'listing', identity, idleMs: briefMs }
}

/**
 * A connection that users share is told of elicitation, but not of sampling, which most clients lack. With `questions`,
 * the process that lists a server's tools is told the same as the users' processes that run them.
 */
export function mainIdentity(server: ConfiguredServer, version: string): Identity {
  const node = nodeIdentity(version)
  if (asksOnOneConnection(server)) return { ...node, capabilities: patched(node.capabilities, { elicitation }) }
  return server.isolation === 'principal' && server.questions === true
    ? { ...node, capabilities: everyCapability }
    : node
}

/**
 * Whether the node starts a process ahead of time for the next new user (spare.ts). That is not possible with a
 * sandbox, a package or a volume, which bind a user's home or files to a process when it is spawned.
 */
export function keepsSpare(server: ConfiguredServer): boolean {
  const bindsFiles = server.sandbox ?? server.package ?? server.volume
  return spreadsUsers(server) && server.link.kind === 'stdio' && !bindsFiles && !isPersonal(server)
}

export function quotaOf(latest: () => ConfiguredServer): Quota {
  const { name, link } = latest()
  return {
    server: name,
    isProgram: link.kind === 'stdio',
    isExclusive: hasUserVolumes(latest()),
    get max() {
      return latest().isolatedMax
    },
    get mayGrow() {
      return link.kind === 'stdio' && !latest().hasOwnIsolatedMax && latest().isolatedMax === isolatedProcesses
    },
    get isSpread() {
      return spreadsUsers(latest())
    },
  }
}

export function claimOf({ skipsEviction }: Call): CapacityClaim {
  return skipsEviction ? 'free' : 'any'
}

/** `idleMs` is null for a user with a call in flight. */
export function activeAmong(users: readonly KnownUser[]): ActiveUser[] {
  return users
    .filter(({ idleMs }) => (idleMs ?? 0) < activeMs)
    .sort((a, b) => (a.idleMs ?? -1) - (b.idleMs ?? -1))
    .map(({ principal, idleMs, ...user }) => ({
      ...user,
      context: principal ? { principal } : undefined,
      isBusy: idleMs === null,
      isAtWork: (idleMs ?? 0) < atWorkMs,
    }))
}

export type KnownUser = Pick<ActiveUser, 'key' | 'owner' | 'isBesideShared'> & {
  readonly principal: Principal | null | undefined
  readonly idleMs: number | null
}

/** Whether all calls of a user reach one process, so that its sessions cannot stay behind its other clients. */
export function hasOneProcessPerUser(server: FixedDefinition): boolean {
  return server.isolation === 'principal' || (server.isolation === 'shared' && isPersonal(server))
}

/**
 * A user counts as active for this long after a call. A process that was started in advance waits as long for its
 * first.
 */
export const activeMs = 600_000

export function callerKeyOf(context: RequestContext | undefined): string {
  return callerKeys.process(context) ?? anonymousKey
}

/** Under `auto`, calls lease their connection within one log level, so that level is part of the key. */
export function statelessKeyOf(
  { isolation }: FixedDefinition,
  context: RequestContext | undefined,
  { capabilities, clientInfo, logLevel }: ClientEnvelope,
): string {
  const client = `${capabilities}${clientInfo}${isolation === 'auto' ? logLevel : ''}`
  return `${callerKeyOf(context)}+${sha256Hex(client).slice(0, 16)}`
}

const elicitation = toJsonText({ form: {}, url: {} })

/**
 * A principal's process declares every capability, because its later clients are not known when it starts. A request
 * that none of them accepts is refused.
 */
const everyCapability = patched(appsClientCapabilities, {
  sampling: emptyObject,
  elicitation,
  roots: toJsonText({ listChanged: true }),
})

const atWorkMs = 10_000
const briefMs = 600_000
const dayMs = 86_400_000
