import { ClientRequests } from '../../features/clients/sessions/client-requests.ts'
import { SessionSettings } from '../../features/clients/sessions/session-settings.ts'
import { sessionSettingsState } from '../../features/clients/sessions/state/settings.ts'
import { makeServerRequestIds } from '../../mcp/calls/server-request-ids.ts'
import type { ServerName, SessionId } from '../../model/ids.ts'
import type { RpcMethod } from '../../net/peers/rpc.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import type { Parts } from '../parts.ts'
import { handleSessionMounts } from '../../features/clients/sessions/handlers.ts'
import { SessionShares } from '../../features/clients/sessions/session-shares.ts'

/** Wires per-session mounts and client roots. Every node enforces them, whether or not a program embeds it. */
export function wireSessionSettings(
  parts: Parts<'catalog' | 'cluster' | 'isLeader' | 'sessions' | 'operations' | 'servers' | 'peers' | 'gateway'>,
  shares: SessionShares,
): SessionSettings {
  const { node, generation, gateway, cluster, sessions, servers, peers, isLeader, stops, clock, log } = parts
  const state = cluster.module(sessionSettingsState)
  const clients = new ClientRequests({
    nextId: makeServerRequestIds(node, generation),
    exists: (session) => sessions.find(session) !== undefined,
    send: (session, message) => servers.notificationQueues.put(session, { server: sender, message }),
    clock,
  })
  stops.add('client-requests', () => clients.stop())

  peers.rpc.handle(catchUp, () => state.barrier(syncMs).then(() => null))
  const syncNodes = (): Promise<unknown> =>
    Promise.allSettled(peers.linked().map((peer) => peers.rpc.request(peer.node, catchUp, null, { timeoutMs: syncMs })))
  const exists = (server: string): boolean =>
    servers.registry.entries.has(server) || parts.catalog.current().servers.has(server as ServerName)
  const settings = new SessionSettings({ state, sessions, clients, shares, exists, isLeader, syncNodes, log })

  servers.upstreams.onClientMessage((session, message) => {
    if (message.kind !== 'notification') clients.receive(session, message)
    else if (message.method === 'notifications/roots/list_changed') void settings.clientChangedRoots(session)
  })
  handleSessionMounts(parts.operations, settings)
  state.watch(({ keys }) => keys.unmounted.forEach((id) => gateway.mountsChanged(id as SessionId)))

  const collector = new ReconcileLoop(() => settings.collectGarbage(), parts)
  stops.add('session-settings', () => collector.stop())
  state.watch(() => collector.trigger(collectAfterMs))
  sessions.onEnded(() => {
    clients.sessionsEnded()
    collector.trigger(collectAfterMs)
  })
  return settings
}

export function wireSessionShares(
  parts: Parts<'cluster' | 'sessions' | 'peers' | 'gateway' | 'servers' | 'storedLimits'>,
): SessionShares {
  const { cluster, peers, gateway, servers, stops } = parts
  const recorder = new ReconcileLoop(() => shares.recordHolders(), parts)
  stops.add('session-shares', () => recorder.stop())
  const shares: SessionShares = new SessionShares({
    ...parts,
    state: cluster.module(sessionSettingsState),
    useOf: (id) => (servers.resumableCalls.hasUnattended(id) ? 'calling' : gateway.useOf(id)),
    rpc: peers.rpc,
    peers: () => peers.linked().map(({ node }) => node),
    holdersChanged: () => recorder.trigger(recordAfterMs),
  })
  return shares
}

const catchUp: RpcMethod<null, null> = { name: 'sessions.catch-up' }
/** Peers accept a queued message only under a valid server name, and `quorate` is reserved. */
const sender = 'quorate-node' as ServerName
const syncMs = 2000
const collectAfterMs = 1000
const recordAfterMs = 200
