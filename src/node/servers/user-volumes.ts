/** Wires the volumes of users. Their code is loaded when the first server has them. */
import path from 'node:path'
import { serveHandOver } from '../../features/servers/volumes/hand-over.ts'
import { registerVolumeBlobs, userVolumesFolder } from '../../features/servers/volumes/local-volumes.ts'
import type { EarlierFileParts } from '../../features/servers/volumes/per-user/earlier-files.ts'
import type { WrittenCopy } from '../../features/servers/volumes/per-user/left-files.ts'
import { releaseUserVolume, userVolumesState } from '../../features/servers/volumes/per-user/state.ts'
import type { UserVolumes, VolumeServer } from '../../features/servers/volumes/per-user/user-volumes.ts'
import { anonymousKey, credentialKey } from '../../model/identity/caller.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import { hasUserVolumes } from '../../model/server/volume.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import type { Parts } from '../parts.ts'
import { volumeAccessOf } from '../../model/server/volume-access.ts'

export type UserVolumeParts = Parts<
  'access' | 'blobs' | 'cluster' | 'consensus' | 'dataOwners' | 'peers' | 'people' | 'programs' | 'servers'
>

export type UserPackages = EarlierFileParts['packages'] & {
  writtenCopies(server: VolumeServer): Promise<readonly WrittenCopy[]>
}

export function wireUserVolumes(parts: UserVolumeParts, packages: UserPackages): () => Promise<UserVolumes> {
  const { config, blobs, cluster, consensus, peers, disk, stops, clock } = parts
  const { registry, upstreams } = parts.servers
  const state = cluster.module(userVolumesState)
  const changed = registerVolumeBlobs(blobs, state)
  state.watch(({ keys }) => changed(keys.blobs))
  let loading: Promise<UserVolumes> | undefined
  const load = (): Promise<UserVolumes> =>
    (loading ??= Promise.all([consensus.regained, upstreams.reaped]).then(() => start(parts, packages)))
  const reachable = (node: NodeId): boolean => peers.reachable(node)
  serveHandOver({ rpc: peers.rpc, reachable, clock }, releaseUserVolume, async ({ name }) =>
    (await load()).release(name),
  )

  const loadIf = (isNeeded: boolean): void => {
    if (!isNeeded || loading !== undefined || stops.isRunning) return
    load().catch((error: unknown) => parts.log.error('user-volumes-not-started', { error }))
  }
  registry.onChange((changes) => loadIf(changes.some(({ after }) => hasUserVolumes(after?.policy))))
  loadIf([...registry.entries.values()].some(({ policy }) => hasUserVolumes(policy)))
  loadIf(disk.files.existsSync(path.resolve(config.node.dataDir, userVolumesFolder)))
  return load
}

async function start(parts: UserVolumeParts, packages: UserPackages): Promise<UserVolumes> {
  const { UserVolumes } = await import('../../features/servers/volumes/per-user/user-volumes.ts')
  const { findLeftFiles, readLeftFiles } = await import('../../features/servers/volumes/per-user/left-files.ts')
  const { node, config, blobs, cluster, peers, programs, disk, stops, clock, random, log } = parts
  const { registry, upstreams, bindings } = parts.servers
  const definitionOf = (server: ServerName): VolumeServer | undefined => {
    const entry = registry.entries.get(server)
    if (!entry?.policy.volume || !hasUserVolumes(entry.policy)) return undefined
    // Users' earlier files are found by the trust domain, which only the full definition has.
    const resolved = entry.resolve()
    const trustDomain = 'server' in resolved ? resolved.server.trustDomain : undefined
    const access = 'server' in resolved ? volumeAccessOf(resolved.server) : undefined
    return { ...entry.policy, volume: entry.policy.volume, access, ...(trustDomain !== undefined && { trustDomain }) }
  }
  const volumes = new UserVolumes({
    node,
    disk,
    files: disk.files,
    dataDir: config.node.dataDir,
    state: cluster.module(userVolumesState),
    blobs,
    pool: parts.servers.connections.pool,
    rpc: peers.rpc,
    reachable: (other) => peers.reachable(other),
    isAwaited: (other) =>
      !peers.reachable(other) &&
      cluster.state.members().some((member) => member.node === other) &&
      !peers.gossip.members().some((member) => member.node === other),
    definitionOf,
    principals: () => principalsOf(parts),
    isGone: (owner) => parts.dataOwners.isGone(owner),
    isPresent: (owner, id) => parts.dataOwners.isPresent(owner, id),
    nodeOf: (server, owner) => bindings.processes.nodeOf(server, owner),
    homeOf: (owner) => programs.homeOf(owner),
    packages,
    clock,
    random,
    log,
  })

  /** The servers whose users' earlier files on this node, from before they had volumes, have been stored. */
  const settled = new Set<string>()
  const sweep = new ReconcileLoop(async () => {
    for (const { name, rollout } of registry.entries.values()) {
      const server = definitionOf(name)
      if (server === undefined) settled.delete(name)
      if (server === undefined || settled.has(name)) continue
      // Wait for the rollout to end. Until then, a process without a volume may still write, or a rollback may bring
      // one back.
      const instances = [...(upstreams.get(name)?.state.instances ?? [])]
      if (rollout?.status === 'running' || instances.some(({ spec }) => !hasUserVolumes(spec.server))) {
        sweep.trigger(sweepRetryMs)
        continue
      }
      await registry.state.barrier()
      await volumes.storeEarlierFiles(server)
      settled.add(name)
    }
  }, parts)
  peers.rpc.handle(readLeftFiles, async ({ server: name }) => {
    const server = definitionOf(name)
    if (server === undefined || !settled.has(name)) return []
    const copies = server.package ? await packages.writtenCopies(server) : []
    const places = { ...disk, dataDir: config.node.dataDir, homeOf: programs.homeOf.bind(programs), copies }
    return findLeftFiles(places, server, new Set(principalsOf(parts).keys()))
  })
  registry.onChange(() => sweep.trigger())
  sweep.trigger()
  const stop = (): void => {
    sweep.stop()
    volumes.stop()
  }
  if (stops.isRunning) stop()
  else stops.add('user-volumes', stop)
  return volumes
}

/** The id of each active key and of each user of the issuer who has made a request, by the key of their credential. */
export function principalsOf({ access, people }: Parts<'access' | 'people'>): Map<string, string> {
  const policy = access.policies.current
  if (!policy.isEnabled) return new Map([[anonymousKey, anonymousKey]])
  const users = [...people.ids()].flatMap((id) => {
    const issuer = people.find(id)?.issuer
    return id.startsWith('key:') || policy.isBarred(id)
      ? []
      : policy.admit({ id, roles: [], ...(issuer && { issuer }) })
  })
  return new Map([...policy.activeKeys.values(), ...users].map((principal) => [credentialKey(principal), principal.id]))
}

const sweepRetryMs = 1000
