/**
 * A server may keep state between calls, so related calls must reach the same replica. This file works out which
 * session, user or run a call belongs with: its affinity. After the first result, it records the chosen node as a pin,
 * which later calls follow.
 */
import { callerKeys } from '../../model/identity/caller.ts'
import type { Affinity } from '../routing/choose.ts'
import type { ServerRoute } from '../routing/router.ts'
import type { View } from '../routing/view.ts'
import { jsonMember, mayContain } from '../../std/json/json-text.ts'
import type { NodeId, ServerName, SessionId } from '../../model/ids.ts'
import { isListingPing, type Call, type Outcome } from './call.ts'
import { isLeaseMethod } from '../protocol/events.ts'
import { isIsolated, isolatesAnySession, isolatesEverySession, type Isolation } from '../../model/server/sharing.ts'

/** Why a call belongs on a particular replica. */
export type CallAffinity = Affinity & {
  /** The replica may hold state that the others lack, so the pin outranks health checks, breakers and queues. */
  readonly keepsState: boolean
  /** The state belongs to the session's connection, so even a repeatable call cannot be repeated. */
  readonly isOnConnection: boolean
  /** The pins that the call maintains, as they were when it was routed. */
  readonly session: Pinned<SessionId> | null
  readonly principal: Pinned<string> | null
}

type Pinned<Id> = { readonly id: Id; readonly pin: NodeId | undefined }

/** Records which node serves an owner's calls to a server. */
export type Pins<Owner> = {
  pinOf(owner: Owner, server: ServerName): NodeId | undefined
  /** Takes effect on this node at once, and is replicated in the background. */
  pin(owner: Owner, server: ServerName, node: NodeId): void
}

export type CallSessions = Pins<SessionId> & {
  /** Whether the session's client accepts server-initiated requests. */
  asks(session: SessionId): boolean
  /** The distances that choose the session's replica of this server. Undefined if all replicas count as near. */
  distancesOf(session: SessionId, server: ServerName): Affinity['distances']
}

export type AffinityPorts = {
  readonly view: Pick<View, 'replicasOf' | 'conditionOf' | 'awayOf'>
  readonly sessions: CallSessions
  readonly principals: Pins<string>
}

/** How a server's calls are kept together: the affinity in force, and who shares a process. */
export type Stickiness = Pick<ServerRoute, 'affinity' | 'sharing' | 'followsCredential'>

/** Returns null if any replica will do. */
export function affinityOf(call: Call, route: Stickiness, ports: AffinityPorts): CallAffinity | null {
  const { server, origin } = call
  const followsPrincipal = route.affinity === 'principal' || (origin === null && hasOwnConnection(call, route, ports))
  const principal = followsPrincipal ? principalAffinity(call, ports) : null
  if (origin === null) return principal
  const isolation = isolationFor(server, () => ports.sessions.asks(origin.session), ports)
  const isOnConnection = isolatesEverySession(isolation) || isBound(call)
  const keepsState = isOnConnection || route.affinity !== 'none'
  if (!keepsState && isolation === null) return null
  const session = { id: origin.session, pin: ports.sessions.pinOf(origin.session, server) }
  // A session follows its user's pin, unless moving there would lose the state of the session's own connection.
  const staysApart = isOnConnection && !route.sharing.hasOneProcessPerUser && session.pin !== principal?.pin
  if (principal === null || (staysApart && isServing(server, session.pin, ports))) {
    const apartFrom = isServing(server, principal?.pin, ports) ? principal?.pin : undefined
    return {
      key: session.id,
      scope: 'session',
      pin: session.pin,
      keepsState,
      isOnConnection,
      session,
      principal: null,
      apartFrom,
      distances: ports.sessions.distancesOf(session.id, server),
    }
  }
  const pin = principal.pin ?? (route.sharing.keepsUserState ? undefined : session.pin)
  return { ...principal, pin, isOnConnection, session }
}

/**
 * A cursor may be valid only in the process that issued it, so every node sends a server's event subscriptions to the
 * same replica, unless the caller belongs on another. All replicas of an HTTP server reach the same subscriptions, so
 * there one node sees every poll, and keeps callers apart even before the cluster records their claims.
 */
export function subscriptionAffinity(
  call: Call,
  route: Stickiness & Pick<ServerRoute, 'policy'>,
  ports: AffinityPorts,
): CallAffinity {
  const own = affinityOf(call, route, ports)
  if (own !== null && (own.isOnConnection || route.policy.isStdio || !isLeaseMethod(call.method))) return own
  return { key: call.server, pin: undefined, keepsState: false, isOnConnection: false, session: null, principal: null }
}

/** The affinity of a call whose node is chosen in advance. `run` names the workflow run that it belongs to. */
export function plannedAffinity(
  call: Pick<Call, 'server' | 'context'>,
  route: Stickiness & Pick<ServerRoute, 'followsRun'>,
  ports: Pick<AffinityPorts, 'principals' | 'view'> & { readonly run: Affinity | undefined },
): CallAffinity | null {
  if (route.affinity === 'principal' || hasOwnConnection(call, route, ports)) return principalAffinity(call, ports)
  const { run } = ports
  if ((route.affinity === 'none' && !route.followsRun) || run === undefined) return null
  return { key: run.key, pin: run.pin, keepsState: true, isOnConnection: false, session: null, principal: null }
}

/**
 * The first result pins a session or principal to its node. A first call that fails or only loads listings leaves no
 * state behind, and pins nothing.
 */
export function updatePins(
  { sessions, principals }: AffinityPorts,
  call: Call,
  { session, principal, pin }: CallAffinity,
  { outcome: { kind }, node }: { readonly outcome: Outcome; readonly node: NodeId },
): void {
  if (kind === 'not-sent' || kind === 'rejected') return
  if (pin === undefined && ((kind !== 'result' && kind !== 'left') || isListingPing(call))) return
  const { server } = call
  // A later call may have moved a pin meanwhile.
  if (session !== null && sessions.pinOf(session.id, server) === session.pin) sessions.pin(session.id, server, node)
  if (principal !== null && principals.pinOf(principal.id, server) === principal.pin)
    principals.pin(principal.id, server, node)
}

/** Marks a call that may rely on earlier state, so that the executing node can report if that state is lost. */
export function withAffinity(call: Call, affinity: CallAffinity | null): Call {
  if (affinity === null) return call
  const isContinued = call.origin !== null && affinity.session?.pin !== undefined
  return { ...call, origin: isContinued ? { ...call.origin, isContinued } : call.origin, awaitsReceipt: true }
}

/** Whether a call without a session gets a connection of its own, which may hold its state. */
function hasOwnConnection(
  { server, client, context }: Pick<Call, 'server' | 'client' | 'context'>,
  route: Stickiness,
  ports: Pick<AffinityPorts, 'view'>,
): boolean {
  const { affinity, sharing } = route
  if (sharing.keepsSessionState)
    return client !== undefined || !!context?.principal || context?.workflow?.hasOwnSession === true
  // A stateless client of a URL may be served without a session.
  if (context?.principal && (client === undefined || affinity === 'auto') && route.followsCredential) return true
  if (affinity !== 'auto' || client === undefined) return false
  return isolationFor(server, () => /"(?:sampling|elicitation|roots)"/.test(client.capabilities), ports) !== null
}

function isServing(server: ServerName, node: NodeId | undefined, { view }: AffinityPorts): boolean {
  if (node === undefined) return false
  const isReady = view.replicasOf(server).some((replica) => replica.node === node && replica.status === 'ready')
  const condition = view.conditionOf(node)
  return isReady && condition !== 'closed' && (condition !== 'unreachable' || view.awayOf(server, node) !== null)
}

/** Without authentication, all callers are one principal. */
function principalAffinity(
  { server, context }: Pick<Call, 'server' | 'context'>,
  { principals }: Pick<AffinityPorts, 'principals'>,
): CallAffinity {
  const id = callerKeys.affinity(context) ?? ''
  const pin = principals.pinOf(id, server)
  return {
    key: id,
    scope: 'principal',
    pin,
    keepsState: true,
    isOnConnection: false,
    session: null,
    principal: { id, pin },
  }
}

/** The isolation of a server that gives the client its own connection, or null. */
function isolationFor(
  server: ServerName,
  isAsking: () => boolean,
  { view }: Pick<AffinityPorts, 'view'>,
): Isolation | null {
  let asks: boolean | null = null
  for (const { isolation } of view.replicasOf(server)) {
    if (!isolatesAnySession(isolation)) continue
    asks ??= isAsking()
    if (isIsolated(isolation, { asks })) return isolation
  }
  return null
}

/** Whether the call creates or uses a subscription or task, which lives on one connection. */
export function isBound({ method, params }: Call): boolean {
  if (method === 'resources/subscribe' || method === 'resources/unsubscribe' || method.startsWith('tasks/')) return true
  // A call that creates a task, which later requests refer to.
  return mayContain(params, '"task"') && jsonMember(params, 'task') !== undefined
}

/** Whether the request refers to one specific task of a server. */
export function isOfTask({ method }: Pick<Call, 'method'>): boolean {
  return method === 'tasks/get' || method === 'tasks/result' || method === 'tasks/cancel'
}
