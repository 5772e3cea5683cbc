/** Wires metric history into a node. */
import { memberIdsOf } from '../../cluster/raft/quorum.ts'
import path from 'node:path'
import { handleHistory } from '../../features/observability/history/handlers.ts'
import type { ProcessUsage } from '../../features/observability/history/process-usage.ts'
import { Recorder, type Gauge } from '../../features/observability/history/recorder.ts'
import { HistoryStore } from '../../features/observability/history/store.ts'
import { compareIds, type NodeId } from '../../model/ids.ts'
import type { NodeParts, Parts } from '../parts.ts'

export function startHistory(
  parts: Parts<'consensus' | 'operations' | 'servers' | 'peers'>,
  processes: ProcessUsage,
): NodeParts['history'] {
  const { node, config, consensus, peers, operations, stops, clock, log } = parts
  const store = new HistoryStore(parts.disk, path.join(config.node.dataDir, 'history'), log)
  const recorder = new Recorder({
    store,
    gauges: () => [...processes.sample(), ...nodeGauges(parts)],
    isDiskFull: () => consensus.status().isDiskFull,
    clock,
  })
  stops.add('history', () => recorder.stop().then(() => store.close()))
  handleHistory(operations, {
    store,
    rpc: peers.rpc,
    members: () => memberIds(parts),
    reachable: (other) => other === node || peers.reachable(other),
    clock,
  })
  return { recorder, processes }
}

/** This node and every node in the Raft configuration, sorted. */
export function memberIds({ node, consensus }: Parts<'consensus'>): NodeId[] {
  return [...new Set([node, ...memberIdsOf(consensus.status().raft?.configuration)])].sort(compareIds)
}

function* nodeGauges({ consensus, servers }: Parts<'consensus' | 'servers'>): Generator<Gauge> {
  const { capacity, inUse, active, queued } = servers.admission.usage()
  const { diskFreeBytes } = consensus.status().counters
  yield ['active', '', active]
  yield ['queued', '', queued]
  if (diskFreeBytes !== null) yield ['disk', '', diskFreeBytes]
  for (const [resource, amount] of Object.entries(capacity)) {
    let reserved = 0
    for (const { name, placement } of servers.registry.entries.values())
      if (servers.upstreams.has(name)) reserved += placement.resources[resource] ?? 0
    yield ['capacity', resource, amount]
    yield ['used', resource, inUse[resource] ?? 0]
    yield ['reserved', resource, reserved]
  }
}
