/** Wires server volumes. */
import { handleVolumes } from '../features/servers/volumes/handlers.ts'
import { LocalVolumes } from '../features/servers/volumes/local-volumes.ts'
import { storeVolumeChanges } from '../features/servers/volumes/stage.ts'
import { volumesState } from '../features/servers/volumes/state.ts'
import type { Execute } from '../mcp/calls/stages.ts'
import type { Stage } from '../std/stage.ts'
import type { Parts } from './parts.ts'

/** `stage` belongs to the call pipeline. */
export function wireVolumes(
  parts: Parts<'blobs' | 'catalog' | 'cluster' | 'consensus' | 'events' | 'operations' | 'peers' | 'servers'>,
): { readonly volumes: LocalVolumes; readonly stage: Stage<Execute> } {
  const { node, config, blobs, catalog, cluster, consensus, events, operations, peers, stops, clock, random, log } =
    parts
  const { upstreams, registry, placement, policyOf } = parts.servers
  const state = cluster.module(volumesState)
  const volumes = new LocalVolumes({
    node,
    disk: parts.disk,
    dataDir: config.node.dataDir,
    state,
    blobs,
    placement,
    rpc: peers.rpc,
    reachable: (id) => peers.reachable(id),
    restart: (server) => upstreams.get(server)?.command({ kind: 'restart' }),
    clock,
    random,
    log,
  })
  void Promise.all([consensus.regained, upstreams.reaped]).then(() => stops.isRunning || volumes.start())
  handleVolumes(operations, {
    state,
    blobs,
    random,
    registry,
    rpc: peers.rpc,
    publish: (kind, data) => events.publish(kind, data),
  })
  const stage = storeVolumeChanges({
    volumes,
    leases: parts.servers.runner.leases,
    runningOf: (server) => upstreams.definition(server),
    policyOf,
    catalog: () => catalog.current(),
  })
  return { volumes, stage }
}
