/**
 * Wires the settings that are stored in the cluster: their readers on this node, and their operations. It also keeps
 * the settings of lost files, such as the earlier configuration file of a replaced node (see
 * model/cluster/settings.ts).
 */
import { groupsState } from '../../features/clients/groups/state.ts'
import { confirmOnAllNodes } from '../../features/security/access/handlers.ts'
import { authFiles, policyFiles } from '../../features/settings/declared-files.ts'
import { handleSettings } from '../../features/settings/handlers.ts'
import { LocalSections, localSectionNames, localUseKey } from '../../features/settings/local-sections.ts'
import { LostFiles } from '../../features/settings/lost-files.ts'
import { NodeFiles } from '../../features/settings/node-files.ts'
import type { SettingsPorts } from '../../features/settings/ports.ts'
import { settingWarnings } from '../../features/settings/warnings.ts'
import type { NodeId } from '../../model/ids.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import { configuredMembers } from './file-sections.ts'
import type { Parts } from '../parts.ts'

export type Settings = {
  readonly local: LocalSections
  /** Call it with a current state, before this node's file is replicated. */
  keepLostFiles(): Promise<void>
  /** Call it before a member is replaced. */
  keepFileOf(node: NodeId): Promise<void>
  warnings(): string[]
}

type SettingsParts = Parts<
  | 'access'
  | 'catalog'
  | 'catchUp'
  | 'cluster'
  | 'consensus'
  | 'events'
  | 'fetchJson'
  | 'isLeader'
  | 'newDisk'
  | 'operations'
  | 'peers'
  | 'policies'
  | 'reloader'
  | 'servers'
  | 'storedSettings'
>

export function wireSettings(parts: SettingsParts, hasModelFunction: boolean): Settings {
  const { node, config, consensus, peers, reloader, events, storedSettings: stored } = parts
  const access = parts.access.policies
  const policies = parts.policies.declared
  const { sealer } = consensus
  const members = (): NodeId[] => configuredMembers(parts)
  const local = new LocalSections(config, stored, hasModelFunction)
  reloader.handle(localSectionNames, (reloaded) => () => local.reload(reloaded))
  reloader.onReloaded(({ registry }) => stored.setAllowHosts(registry.allowHosts))
  const gossip = (): void => peers.gossip.setState(localUseKey, JSON.stringify(local.uses))
  for (const section of localSectionNames) local.onChanged(section, gossip)
  gossip()
  stored.state.watch(({ keys }) => keys.sections.size > 0 && events.publish('settings-changed', {}))

  const ports: SettingsPorts = {
    node,
    stored,
    access,
    members,
    declared: [authFiles(access, sealer), policyFiles(policies, members)],
    nodeFiles: new NodeFiles({
      node,
      local,
      has: () => (['auth', 'policies'] as const).filter((name) => ({ auth: access, policies })[name].own !== null),
      members,
      isReachable: (other) => peers.reachable(other),
      gossiped: (other) => peers.gossip.published(other).state,
      rpc: peers.rpc,
      sealer,
    }),
    fetchJson: parts.fetchJson,
    catalog: () => parts.catalog.current(),
    definedOnlyBy: (member) => definedOnlyBy(parts, member),
    confirmEverywhere: () => confirmOnAllNodes(peers.rpc, members()),
  }
  handleSettings(parts.operations, ports)
  const isCurrent = (member: string): boolean => peers.gossip.published(member as NodeId).state.has(currentKey)
  const lostFiles = new LostFiles({ ...parts, ...ports, held: [access, policies], isCurrent })
  const loop: ReconcileLoop = new ReconcileLoop(async () => {
    if (!parts.catchUp.isDone) return loop.trigger(settleMs)
    await lostFiles.keep()
    if (access.isPublished && policies.isPublished && !isCurrent(node)) peers.gossip.setState(currentKey, 'true')
    if (parts.isLeader()) await lostFiles.prune()
  }, parts)
  parts.stops.add('lost-files', () => loop.stop())
  for (const { state } of [access, policies, stored]) state.watch(() => loop.trigger(settleMs))
  consensus.onNews(() => loop.trigger(settleMs))
  peers.gossip.onChange(({ key }) => key === currentKey && loop.trigger(settleMs))
  loop.trigger(settleMs)
  return {
    local,
    keepLostFiles: () => lostFiles.keep(),
    keepFileOf: (member) => lostFiles.keepFileOf(member),
    warnings: () => settingWarnings(ports),
  }
}

const settleMs = 500
/** Gossiped once a node has replicated its present file. */
const currentKey = 'settings.current'

function definedOnlyBy({ cluster, servers }: SettingsParts, node: NodeId): string[] {
  const registry = servers.registry.state.tables
  const ownServers = registry.declared
    .entries()
    .filter(
      ([name, variants]) =>
        !registry.registered.has(name) &&
        variants.every(
          ({ declaration, nodes }) => declaration.source === 'file' && nodes.every((each) => each === node),
        ),
    )
  const groups = cluster.module(groupsState).tables
  const declared = groups.declared.values()
  const elsewhere = new Set([
    ...groups.registered.keys(),
    ...declared.filter((each) => each.node !== node).map(({ name }) => name),
  ])
  return [
    ...ownServers.map(([name]) => `mcpServers.${name}`),
    ...declared.filter(({ name }) => !elsewhere.has(name)).map(({ name }) => `groups.${name}`),
  ]
}
