/** Wires server packages. Their code is loaded when the first one appears. */
import path from 'node:path'
import type { PackageAgent } from '../../features/servers/packages/agent.ts'
import type { LocalMachine } from '../../features/servers/packages/machine.ts'
import { isOfOpenInstall, ownsBlobGroup, packagesState } from '../../features/servers/registry/state/packages.ts'
import { handleUploads } from '../../features/servers/packages/upload/handlers.ts'
import {
  readFilesBesideCode,
  readFilesLostBy,
  readUnstoredCode,
  readProgress,
  readPythons,
  readUnseenFiles,
} from '../../features/servers/packages/views.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import type { ServerFeatures } from '../../features/servers/local-servers.ts'
import type { Parts } from '../parts.ts'
import type { UserPackages } from './user-volumes.ts'
import type { LocalFilePorts } from '../../features/servers/user-file-inventory/local-files.ts'
import { packagesOfRemoved, type PackageUse } from '../../features/servers/packages/wants.ts'
import { keptFilePackages } from '../../features/user-data-retention/retention.ts'
import { userDataState } from '../../features/user-data-retention/state.ts'

type PackageParts = Parts<
  'blobs' | 'cluster' | 'consensus' | 'dataOwners' | 'isLeader' | 'operations' | 'peers' | 'revocations' | 'servers'
>
type Loaded = { readonly machine: LocalMachine; readonly agent: PackageAgent }

const pythonsTimeoutMs = 10_000

export function wirePackages(
  parts: PackageParts,
): ServerFeatures['packages'] & UserPackages & Pick<LocalFilePorts, 'layers'> {
  const { config, blobs, cluster, consensus, peers, revocations, operations, stops, clock, log } = parts
  const { registry } = parts.servers
  const state = cluster.module(packagesState)
  const changed = blobs.register({
    referenced: state.tables.blobs,
    ownsGroup: (group) => ownsBlobGroup(state.tables, group),
    mayBeCommitted: (key) => isOfOpenInstall(state.tables, key),
    graceMs: 5000,
  })
  let loading: Promise<Loaded> | undefined
  const load = (): Promise<Loaded> => (loading ??= consensus.regained.then(() => start(parts)))
  const loadIf = (isNeeded: boolean): void => {
    if (isNeeded && !stops.isRunning) load().catch((error: unknown) => log.error('packages-not-started', { error }))
  }
  const hasRecords = (): boolean => state.tables.blobs.size + state.tables.jobs.size > 0
  state.watch(({ keys }) => {
    changed(keys.blobs)
    loadIf(loading === undefined && hasRecords())
  })
  registry.onChange((changes) => loadIf(loading === undefined && changes.some(({ after }) => after?.package)))
  const hasCopies = parts.disk.files.existsSync(path.join(config.node.dataDir, 'packages'))
  loadIf(hasCopies || hasRecords() || [...registry.entries.values()].some((entry) => entry.package))

  peers.rpc.handle(readProgress, async ({ job }) => (await load()).agent.progressOf(job))
  peers.rpc.handle(readPythons, async () => (await parts.disk.packages()).pythonVersions())
  peers.rpc.handle(readFilesBesideCode, async ({ server }) => (await load()).machine.filesBesideCode(server))
  peers.rpc.handle(readUnseenFiles, async ({ server }) => (await load()).machine.unseenFiles(server))
  peers.rpc.handle(readFilesLostBy, async (query) => (await load()).machine.filesLostBy(query))
  peers.rpc.handle(readUnstoredCode, async ({ server }) => (await load()).machine.unstoredCode(server))
  revocations.onRevoked(async (hasEnded) =>
    (await loading)?.machine.removeCopiesOf((key) => hasEnded(key) && !parts.dataOwners.isKept(key)),
  )
  const { dataDir } = config.node
  handleUploads(operations, {
    state,
    blobs,
    registry,
    disk: parts.disk,
    dataDir,
    reserveBytes: config.consensus.reserveBytes,
    clock,
  })
  return {
    layers: async () => (await loading)?.machine.layers,
    prepare: async (server, stopped) => (await load()).machine.prepare(server, stopped),
    writersOf: async (server) => (await load()).machine.writersOf(server),
    writtenCopies: async (server) => (await load()).machine.writtenCopies(server),
    bringFiles: async (owner, directory) => (await load()).machine.bringFiles(owner, directory),
  }
}

async function start(parts: PackageParts): Promise<Loaded> {
  const [{ LocalMachine }, { PackageAgent }, { RegistryChanges }, { volumeDirectory }, disk] = await Promise.all([
    import('../../features/servers/packages/machine.ts'),
    import('../../features/servers/packages/agent.ts'),
    import('../../features/servers/registry/changes.ts'),
    import('../../features/servers/volumes/local-volumes.ts'),
    parts.disk.packages(),
  ])
  const { node, generation, config, blobs, cluster, consensus, peers, isLeader, stops, clock, random, log } = parts
  const { registry, upstreams, replicas, sandboxHost, connections } = parts.servers
  const { dataDir } = config.node
  const userData = cluster.module(userDataState)
  const keptPackages = (): PackageUse[] => [
    ...registry.state.tables.removed.values().flatMap(packagesOfRemoved),
    ...keptFilePackages(userData),
  ]
  const common = { state: cluster.module(packagesState), registry, keptPackages, clock, log }
  const machine = new LocalMachine({
    ...common,
    records: connections.programs.records,
    resources: connections.programs.resources,
    limits: connections.limits,
    reserveBytes: config.consensus.reserveBytes,
    disk,
    dataDir,
    blobs,
    sandboxHost,
    replicas: upstreams,
    pool: connections.pool,
    volumeOf: ({ name }, owner) => volumeDirectory(dataDir, name, owner),
    onCopied: () => agent.recheck(),
    async pythonsOfNodes() {
      const answers = cluster.state.members().map(({ node: id }) =>
        peers.rpc.request(id, readPythons, null, { timeoutMs: pythonsTimeoutMs }).then(
          (versions) => [{ node: id, versions }],
          () => [],
        ),
      )
      return (await Promise.all(answers)).flat()
    },
  })
  const generationOf = (id: string): number | undefined =>
    cluster.state.members().find((member) => member.node === id)?.generation
  function reachesLeader(): boolean {
    const leader = consensus.status().raft?.leader ?? null
    return leader !== null && (leader === node || peers.reachable(leader))
  }
  const agent = new PackageAgent({
    ...common,
    node,
    generation,
    labels: { ...config.node.labels, node },
    changes: new RegistryChanges(registry, replicas),
    machine,
    isLeader,
    isMember: (id) => generationOf(id) !== undefined,
    // To a node that is cut off, all others seem gone.
    isAlive: (claim) =>
      !reachesLeader() ||
      (peers.reachable(claim.node as NodeId) && (generationOf(claim.node) ?? Infinity) <= claim.generation),
    isHost: (server) => upstreams.status(server as ServerName) !== undefined,
    random,
  })
  let wasLeader = isLeader()
  consensus.onStatus(() => wasLeader !== (wasLeader = isLeader()) && agent.trigger())
  cluster.watch(({ members }) => members && agent.trigger())
  // A new server's replica may be placed just after the server appears, and its node must not wait like the others.
  upstreams.onChange(() => agent.isWaiting && agent.trigger())
  userData.watch(() => agent.trigger())
  const stop = (): Promise<void> => {
    machine.stop()
    return agent.stop()
  }
  if (stops.isRunning) await stop()
  else stops.add('packages', stop)
  return { machine, agent }
}
