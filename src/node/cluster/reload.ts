/** Wires reloads of the configuration file. */
import { watchFailedServers } from '../../features/cluster/reload/failed-servers.ts'
import { configReload } from '../../features/cluster/reload/operations.ts'
import { reloadProblemKey, reloadProblems, type ReloadProblem } from '../../features/cluster/reload/problems.ts'
import { watchFile } from '../../features/cluster/reload/watch-file.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { RpcMethod } from '../../net/peers/rpc.ts'
import type { View } from '../../operations/operation.ts'
import { memberIds } from '../observability/history.ts'
import type { Parts } from '../parts.ts'

const reloadNode: RpcMethod<null, View<typeof configReload.output>> = { name: 'config.reload' }

/** Serves `config reload` and, with `node.watchConfig`, reloads when the file changes. */
export function startReload({
  node,
  reloader,
  servers,
  cluster,
  consensus,
  peers,
  operations,
  config,
  disk,
  stops,
  clock,
  log,
}: Parts<'reloader' | 'operations' | 'servers' | 'cluster' | 'consensus' | 'peers'>): void {
  const replacing = (): string[] =>
    servers.upstreams.all().flatMap(({ name, state }) => (state.trial?.spec.source === 'file' ? [name] : []))
  const reload = (): View<typeof configReload.output> => ({ node, ...reloader.reload(), replacing: replacing() })
  peers.rpc.handle(reloadNode, reload)
  operations.register(configReload, ({ node: target = node }, { signal, timeoutMs }) => {
    if (target === node) return reload()
    if (!cluster.state.members().some((member) => member.node === target))
      throw new OperatingError('not-found', `node "${target}" is not a member of the cluster`)
    return peers.rpc.request(target, reloadNode, null, { signal, timeoutMs })
  })
  reloader.handle(['log.level'], (next) => () => log.setLevel?.(next.log.level))
  reloader.handle(['cluster.join'], (next) => () => peers.setJoin(next.cluster.join))
  // These only say how a node finds its first cluster.
  reloader.handle(
    ['cluster.bootstrapExpect', 'cluster.tokenFile'],
    () => () => undefined,
    () => consensus.status().clusterId !== null || config.cluster.statefulSet !== null,
  )
  let published = ''
  const publishProblem = (): void => {
    const problem = reloader.problem ?? ''
    if (problem !== published) peers.gossip.setState(reloadProblemKey, (published = problem))
  }
  reloader.onProblemChanged(publishProblem)
  stops.add(
    'failed-servers',
    watchFailedServers(servers.upstreams, clock, (names) => reloader.setFailedServers(names)),
  )
  if (!config.node.watchConfig || reloader.file === undefined) return
  const controller = new AbortController()
  stops.add('config-watch', () => controller.abort())
  void watchFile(reloader.file, () => reloader.reloadUnattended(), {
    files: disk.files,
    clock,
    signal: controller.signal,
  })
}

/** The members whose file is not in force. */
export function unappliedFiles(parts: Parts<'consensus' | 'reloader' | 'peers'>): ReloadProblem[] {
  return reloadProblems(memberIds(parts), (member) =>
    member === parts.node ? parts.reloader.problem : parts.peers.gossip.published(member).state.get(reloadProblemKey),
  )
}
