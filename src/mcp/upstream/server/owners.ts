/**
 * Describes the process of each kind of owner: its key in the table, what it is told about its client, and how long it
 * stays. `model/server/sharing.ts` decides who the owner of a call is.
 */
import { anonymousKey, callerKeys } from '../../../model/identity/caller.ts'
import { isolatedProcesses, type ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { Principal, RequestContext } from '../../../model/identity/principal.ts'
import { asksOnOneConnection } from '../../../model/server/questions.ts'
import type { FixedDefinition } from '../../../model/server/server-keys.ts'
import { hasUserVolumes } from '../../../model/server/volume.ts'
import { ownerOf, sharingOf, spreadsUsers, type OwnerKind, type Sharing } from '../../../model/server/sharing.ts'
import type { CapacityClaim, Quota } from '../../../process/pool.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { assert } from '../../../std/assert.ts'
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
import type { ConnectedAccount } from './connected-account.ts'

export type Owner = {
  /** For a caller or a stateless client, it begins with the key of the caller's credential. */
  readonly key: string
  /**
   * `caller` covers the owners `user` and `run`, and the session that a stateless client is given. A `lease` is a
   * further process for such a client's parallel calls. A `listing` process takes no calls.
   */
  readonly kind: 'session' | 'caller' | 'credential' | 'lease' | 'listing'
  /** Sent in `initialize`. */
  readonly identity: Identity
  /** How long the connection stays without a call. */
  readonly idleMs: number
  /** Set if the process gets a sandbox home of its own. */
  readonly home?: string | undefined
}

export type OwnerFacts = Pick<ServerOptions, 'server' | 'version' | 'clients'> & {
  /** Set for an account, which has no main process. It is the owner of the user's own process. */
  readonly ofAccount: Owner | undefined
}

/** Null for the main connection. `client` is the record of the call's session, if that matters. */
export function ownerOfCall(
  facts: OwnerFacts,
  sharing: Sharing,
  call: Call,
  client: ClientSession | null,
): Owner | null {
  const { server, version, clients } = facts
  const { origin, context } = call
  const kind = ownerKindOf(facts, sharing, call, client)
  if (facts.ofAccount && isOfWholeUser(kind)) return facts.ofAccount
  if (kind === 'server') return null
  if (kind === 'credential') return credentialOwner(callerKeyOf(context), version)
  if (kind !== 'session') return callerOwner(server, sessionlessKeyOf(sharing, context), version)
  assert(origin !== null && client !== null, 'only a call in a session belongs to one')
  const pooled = clients.pooled.get(origin.session)
  return pooled === undefined ? sessionOwner(origin.session, client) : statelessOwner(sharing, pooled)
}

/** The key that the owner of a call has, if it has one, before the call has passed the era bridge. */
export function ownerKeyOf(facts: OwnerFacts, sharing: Sharing, call: Call, isModernServer: boolean): string {
  const { origin, context, client } = call
  const kind = ownerKindOf(facts, sharing, call, client ?? (origin && facts.clients.find(origin.session)) ?? null)
  if (facts.ofAccount && isOfWholeUser(kind)) return facts.ofAccount.key
  if (kind === 'credential' || sharing.keepsUserState) return callerKeyOf(context)
  if (origin !== null) return origin.session
  return client && !isModernServer ? statelessKeyOf(sharing, context, client) : sessionlessKeyOf(sharing, context)
}

const isOfWholeUser = (kind: OwnerKind): boolean => kind !== 'session' && kind !== 'run'

function ownerKindOf(
  { clients }: OwnerFacts,
  sharing: Sharing,
  { context, client, modernHeaders }: Call,
  session: Pick<ClientSession, 'capabilities'> | null,
): OwnerKind {
  const caller = {
    session: session && { asks: clients.asks(session) },
    hasCredential: Boolean(context?.principal),
    isStatelessClient: client !== undefined,
    isRunWithOwnSession: context?.workflow?.hasOwnSession === true,
    isModern: modernHeaders !== undefined,
  }
  return ownerOf(sharing, caller)
}

function sessionlessKeyOf({ keepsSessionState }: Sharing, context: RequestContext | undefined): string {
  const workflow = keepsSessionState ? context?.workflow : undefined
  return workflow?.hasOwnSession ? runOwnerKey(context, workflow.run) : callerKeyOf(context)
}

/** The owner of the processes of a run with `ownSession`. It also names the record of any run's session at a URL. */
export function runOwnerKey(context: RequestContext | undefined, run: string): string {
  return `${callerKeyOf(context)}+${runPrefix}${run}`
}

export function sessionOwner(session: SessionId, client: ClientSession): Owner {
  return { key: session, kind: 'session', identity: client, idleMs: client.idleMs }
}

function statelessOwner({ transport, isInferred }: Sharing, client: PooledClient): Owner {
  const idleMs = client.isExtra || (transport !== 'stdio' && isInferred) ? briefMs : dayMs
  return { key: client.owner, kind: client.isExtra ? 'lease' : 'caller', identity: client, idleMs }
}

/** A principal's connection stands in for the server itself, so it does not idle out. */
export function callerOwner(server: FixedDefinition, key: string, version: string): Owner {
  const node = nodeIdentity(version)
  if (!sharingOf(server).keepsUserState) return { key, kind: 'caller', identity: node, idleMs: dayMs }
  const home = key === anonymousKey && !hasUserVolumes(server) ? undefined : key
  return { key, kind: 'caller', identity: { ...node, capabilities: everyCapability }, idleMs: Infinity, home }
}

/** The user's own process at a personal server. A trial must not take the user's volume, so it gets another key. */
export function accountOwner(
  { server, latest, version }: Pick<ServerOptions, 'server' | 'latest' | 'version'>,
  { account, purpose }: Pick<ConnectedAccount, 'account' | 'purpose'>,
): Owner {
  const { transport, hasOneConnection, hasOneProcessPerUser, isInferred, keepsUserState } = sharingOf(server)
  const isToldEverything = keepsUserState || (hasOneProcessPerUser && !hasOneConnection)
  const identity = isToldEverything
    ? { ...nodeIdentity(version), capabilities: everyCapability }
    : mainIdentity(server, version)
  // A task may still be running until `timeoutMaxMs` after its call.
  const idleMs = Math.max(transport === 'stdio' ? dayMs : accountConnectionMs, latest().timeoutMaxMs)
  if (purpose === 'trial') return { key: `${account.id}+trial`, kind: 'listing', identity, idleMs }
  const kind = isInferred && !hasOneProcessPerUser ? 'credential' : 'caller'
  return { key: account.id, kind, identity, idleMs, home: keepsUserState ? account.id : undefined }
}

function credentialOwner(key: string, version: string): Owner {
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
export function mainIdentity(server: FixedDefinition, version: string): Identity {
  const node = nodeIdentity(version)
  if (asksOnOneConnection(server)) return { ...node, capabilities: patched(node.capabilities, { elicitation }) }
  return sharingOf(server).keepsUserState && server.questions === true
    ? { ...node, capabilities: everyCapability }
    : node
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

export type KnownUser = Pick<ActiveUser, 'key' | 'owner'> & {
  readonly principal: Principal | null | undefined
  readonly idleMs: number | null
}

/**
 * A user counts as active for this long after a call. A process that was started in advance waits as long for its
 * first.
 */
export const activeMs = 600_000

export function callerKeyOf(context: RequestContext | undefined): string {
  return callerKeys.process(context) ?? anonymousKey
}

/**
 * The user whose stateless clients may list this owner's process, as `callerKeyOf` names that user. Null if no such
 * client can.
 */
export function listingUserOf({ kind, key }: Owner): string | null {
  const [user = key, suffix] = key.split('+')
  const isOfRun = suffix?.startsWith(runPrefix) === true
  return (kind === 'caller' || kind === 'credential') && !isOfRun ? user : null
}

/** Under `auto`, calls lease their connection within one log level, so that level is part of the key. */
export function statelessKeyOf(
  { isInferred }: Sharing,
  context: RequestContext | undefined,
  { capabilities, clientInfo, logLevel }: ClientEnvelope,
): string {
  const client = `${capabilities}${clientInfo}${isInferred ? logLevel : ''}`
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

const runPrefix = 'run-'
const atWorkMs = 10_000
const briefMs = 600_000
const accountConnectionMs = 1_800_000
const dayMs = 86_400_000
