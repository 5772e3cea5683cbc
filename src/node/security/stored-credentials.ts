/**
 * Wires the credentials that the cluster stores for its servers. A named credential is shared: a server's definition
 * refers to it by name. A personal credential belongs to one user, and a server that needs one is a personal server.
 *
 * A personal server may offer each user other tools, so the node fetches and keeps a listing of them for each user.
 *
 * The parts are made at different stages of a node's start, so each has its own function.
 */
import type { LoginStatus } from '../../features/security/credentials/handlers.ts'
import { handleNamedCredentials } from '../../features/security/credentials/named/handlers.ts'
import { NamedCredentials } from '../../features/security/credentials/named/named-credentials.ts'
import { credentialList, credentialSet } from '../../features/security/credentials/named/operations.ts'
import { namedCredentialsState } from '../../features/security/credentials/named/state.ts'
import { removePersonalLeftovers } from '../../features/security/credentials/personal/cleanup.ts'
import type { ConnectLinkPorts } from '../../features/security/credentials/personal/connect-links.ts'
import { handlePersonalCredentials, personalViews } from '../../features/security/credentials/personal/handlers.ts'
import type { PersonalHandlerPorts } from '../../features/security/credentials/personal/handlers.ts'
import { ListingLoader } from '../../features/security/credentials/personal/listing-loader.ts'
import {
  connectionList,
  personalCredentialDelete,
  personalCredentialSet,
} from '../../features/security/credentials/personal/operations.ts'
import { Owners } from '../../features/security/credentials/personal/owners.ts'
import { PersonalCredentials } from '../../features/security/credentials/personal/personal-credentials.ts'
import { PersonalListings } from '../../features/security/credentials/personal/personal-listings.ts'
import { personalCredentialsState } from '../../features/security/credentials/personal/state.ts'
import { credentialsState } from '../../features/security/credentials/state.ts'
import type { ReplicaIndex } from '../../model/server/replica-table.ts'
import { instanceOf } from '../../mcp/routing/personal-servers.ts'
import type { Invocation, Invoke } from '../../operations/registry.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import type { Stage } from '../../std/stage.ts'
import type { NodeBase, Parts } from '../parts.ts'
import { publicUrlOf } from '../public-url.ts'

export type StoredCredentials = {
  readonly named: NamedCredentials
  readonly personal: PersonalCredentials
  readonly listings: PersonalListings
}

/** Comes before the servers, whose definitions refer to credentials. */
export function makeStoredCredentials(
  parts: Pick<NodeBase, 'consensus' | 'cluster' | 'catalog' | 'access' | 'log'>,
): StoredCredentials {
  const { cluster, catalog, access, log } = parts
  const { sealer } = parts.consensus
  const named = new NamedCredentials({
    state: cluster.module(namedCredentialsState),
    sealer,
    isAdmin: (request) => access.allows(request, 'admin'),
  })
  const owners = new Owners(() => access.policies.current)
  const personal = new PersonalCredentials({ state: cluster.module(personalCredentialsState), owners, named, sealer })
  const runningInstances = instancesIn(() => cluster.state.replicasByServer())
  const listings = new PersonalListings({ personal, catalog, runningInstances, sealer, log })
  access.useCatalogs((context) => listings.catalogOf(context))
  return { named, personal, listings }
}

/** Fetches a user's listing from a personal server. That is a call, so this comes after routing. */
export function makeListingLoader(
  parts: Parts<'storedCredentials' | 'access' | 'servers' | 'calls' | 'nextCallId' | 'ownListings'>,
): ListingLoader {
  const { storedCredentials, access, servers, calls, nextCallId, clock } = parts
  return new ListingLoader({
    own: parts.ownListings,
    personal: storedCredentials.personal,
    catalogOf: (context) => storedCredentials.listings.catalogOf(context),
    registry: servers.registry,
    runningInstances: instancesIn(servers.replicas),
    mayUse: (context, server) => access.catalog(context).servers.has(server),
    calls,
    nextCallId,
    clock,
  })
}

export type StoredCredentialParts = Parts<
  'storedCredentials' | 'listingLoader' | 'access' | 'catchUp' | 'dataOwners' | 'cluster' | 'operations' | 'servers'
>

/** Registers the operations of `quorate credential`, and starts the cleanup. */
export function serveStoredCredentials(parts: StoredCredentialParts, loginStatus: LoginStatus): void {
  const { access, operations } = parts
  const { named, personal } = parts.storedCredentials
  const { registry } = parts.servers
  const maySee: PersonalHandlerPorts['maySee'] = (context, server) => access.maySeeServer(context, server)
  const ports = { named, personal, registry, loader: parts.listingLoader, maySee, loginStatus }
  handlePersonalCredentials(operations, ports)
  handleNamedCredentials(operations, {
    named,
    registry,
    mayRead: (request) => access.allows(request, 'read') || access.mayInvoke(request, credentialSet),
    personalViews: (request) => personalViews(ports, request, access.allows(request, 'admin')),
  })
  // Every user must be able to manage their own credentials, whatever their role.
  for (const operation of [credentialList, connectionList, personalCredentialSet, personalCredentialDelete])
    access.openToEveryRole(operation)
  startCleanup(parts)
}

/** Deletes the credentials and logins whose user or server is gone. */
function startCleanup(parts: StoredCredentialParts): void {
  const { access, catchUp, cluster, stops, clock } = parts
  const { named, personal } = parts.storedCredentials
  const { registry } = parts.servers
  const grants = cluster.module(credentialsState)
  const cleanup = new ReconcileLoop(async () => {
    // A node that is still catching up may not know a new API key, and would delete the credentials of its user.
    if (!catchUp.isDone) return cleanup.trigger(1000)
    await removePersonalLeftovers({
      personal,
      grants,
      isGone: (account) => parts.dataOwners.isGone(account),
      hasServer: (name) => registry.entries.has(name),
    })
    await named.forgetRemoved((name) => registry.state.tables.registered.has(name))
    // Nothing is committed when an API key expires, so a timer must wake the loop then.
    cleanup.trigger(Math.min(Math.max(1000, access.policies.current.validUntil - clock.now()), cleanupEveryMs))
  }, parts)
  access.policies.onChanged(() => cleanup.trigger())
  parts.dataOwners.onReleased(() => cleanup.trigger())
  registry.state.watch(({ keys }) => keys.registered.size > 0 && cleanup.trigger(1000))
  stops.add('credential-cleanup', () => cleanup.stop())
}

const cleanupEveryMs = 3_600_000

/** What is needed to answer a call that lacks a credential with a link at which the user can provide it. */
export function connectLinkPorts(
  parts: Parts<'storedCredentials' | 'servers' | 'sessions' | 'peers'>,
): ConnectLinkPorts {
  const { storedCredentials, servers, sessions } = parts
  return {
    policyOf: servers.policyOf,
    owners: storedCredentials.personal.owners,
    capabilitiesOf: (session) => sessions.find(session)?.capabilities,
    publicUrl: () => publicUrlOf(parts),
  }
}

/**
 * An operation that declares `readsCatalog` must also see the entries that only its caller has: those of personal
 * servers, and of processes that run for this caller alone. This stage fetches those listings before the operation
 * runs.
 */
export function loadListingsFirst({
  listingLoader,
  ownListings,
}: Parts<'listingLoader' | 'ownListings'>): Stage<Invoke> {
  const load = async (invocation: Invocation, next: Invoke): Promise<unknown> => {
    const { request } = invocation.context
    const { readsCatalog } = invocation.operation
    const { namedIn, lists = ['tools'] as const } = typeof readsCatalog === 'object' ? readsCatalog : {}
    // With `namedIn`, only the servers whose tools that input field names are needed.
    let text: string | undefined
    const isNamed = (server: string): boolean =>
      namedIn === undefined || (text ??= JSON.stringify(invocation.input?.[namedIn] ?? '')).includes(`${server}__`)
    const [refusal] = await Promise.all([
      listingLoader.load(request, isNamed),
      ...lists.map((list) => ownListings.load(request, { list })),
    ])
    // Without the listing, the operation would wrongly report a tool that its input names as unknown.
    if (refusal !== null && namedIn !== undefined) throw refusal
    return next(invocation)
  }
  return (next) => (invocation) => (invocation.operation.readsCatalog ? load(invocation, next) : next(invocation))
}

/** Identifies the starts of a personal server's ready replicas. A listing from an earlier start may be out of date. */
function instancesIn(replicas: ReplicaIndex): (server: string) => string[] {
  return (server) =>
    [...(replicas().get(server)?.values() ?? [])].flatMap(({ status, offer }) =>
      status === 'ready' ? (instanceOf(offer?.initialize) ?? []) : [],
    )
}
