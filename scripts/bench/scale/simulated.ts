/**
 * Runs the placement planner on one simulated node's gossip view. Raft is not simulated, so gossip also supplies the
 * liveness that a real leader takes from Raft.
 */
import assert from 'node:assert/strict'
import type { Gossip } from '../../../src/cluster/gossip/gossip.ts'
import type { Placement, PlanNode, PlanServer } from '../../../src/features/servers/placement/core/model.ts'
import { plan } from '../../../src/features/servers/placement/core/planner.ts'
import type { NodeId } from '../../../src/model/ids.ts'
import { GossipNetwork } from './gossip-network.ts'

const zones = 3
const idOf = (at: number): NodeId => `n${String(at).padStart(4, '0')}` as NodeId

export function measureSimulated(size: number): Record<string, number> {
  const ids = Array.from({ length: size }, (_, at) => idOf(at))
  const network = new GossipNetwork(ids)
  const leader = network.nodes.get(idOf(0))
  assert(leader !== undefined, 'the cluster is empty')
  const planner = new Planner(ids, leader)
  network.runUntil({ idleMs: () => network.nowMs >= 1000 })
  const idleBytes = network.bytesSent / size

  const first = planner.pass()
  const unchanged = planner.pass()
  assert.equal(unchanged.changes, 0, 'the first plan is not stable')

  const victim = idOf(size - 1)
  const lost = planner.replicasOn(victim)
  network.nodes.delete(victim)
  const survivors = [...network.nodes.keys()]
  for (const [at, id] of survivors.entries())
    network.step(id, { kind: 'set-gauges', gauges: new Map([['cpu', (at % 10) / 10]]) })
  const { loadsMs, deadMs } = network.runUntil({
    loadsMs: () => survivors.every((id) => leader.gauges(id).has('cpu')),
    deadMs: () => network.everywhere((node) => node.member(victim)?.status === 'dead'),
  })
  const repair = planner.pass()
  assert.equal(repair.changes, lost, 'the repair changed unaffected servers')

  network.step(idOf(1), { kind: 'set-state', key: 'label.pool', value: 'gpu' })
  const { labelMs } = network.runUntil({ labelMs: () => network.everywhere((node) => node.state(idOf(1)).size > 0) })
  return {
    'gossip sent per node, nothing changes (bytes/s)': idleBytes,
    'one gauge of every node reaches the leader (virtual ms)': loadsMs,
    'a label reaches all (virtual ms)': labelMs,
    'a silent node is dead on all (virtual ms)': deadMs,
    'false suspicions': network.falseSuspicions,
    'replicas placed': size * zones,
    'first plan (CPU ms)': first.cpuMs,
    'plan without changes (CPU ms)': unchanged.cpuMs,
    'plan after the failure (CPU ms)': repair.cpuMs,
    'replicas moved': lost,
    'most replicas on one node': Math.max(...ids.map((id) => planner.replicasOn(id))),
  }
}

/** Places as many servers as there are nodes, each with one replica per zone. */
class Planner {
  readonly #ids: readonly NodeId[]
  readonly #view: Gossip
  readonly #placements = new Map<string, Placement>()

  constructor(ids: readonly NodeId[], view: Gossip) {
    this.#ids = ids
    this.#view = view
  }

  replicasOn(id: NodeId): number {
    return [...this.#placements.values()].filter(({ assignments }) => assignments.some(({ node }) => node === id))
      .length
  }

  pass(): { changes: number; cpuMs: number } {
    const nodes = this.#ids.map((id, at): PlanNode => ({
      id,
      status: this.#view.member(id)?.status === 'dead' ? 'down' : 'up',
      labels: { node: id, zone: `z${at % zones}` },
      capacity: { slots: 8 },
      load: this.#view.gauges(id).get('cpu') ?? 0,
      isStable: true,
    }))
    const servers = this.#ids.map((_, at): PlanServer => ({
      name: `server${at}`,
      replicas: zones,
      spread: 'zone',
      leaseMs: 0,
      resources: { slots: 1 },
      toolResources: [],
      exclusion: () => null,
    }))
    const placements = this.#placements
    const before = process.cpuUsage()
    const changes = plan({ nodes, servers, placements, now: 0, isReady: () => true, hasLeaseEnded: () => true })
    const { user, system } = process.cpuUsage(before)
    for (const [name, next] of changes)
      placements.set(name, { ...next, assignments: next.assignments.map((each) => ({ ...each, epoch: 1 })) })
    const zoneOf = new Map(nodes.filter(({ status }) => status === 'up').map(({ id, labels }) => [id, labels['zone']]))
    for (const { name } of servers) {
      const covered = new Set(placements.get(name)?.assignments.flatMap(({ node }) => zoneOf.get(node) ?? []))
      assert.equal(covered.size, zones, `${name} lacks a live replica in some zone`)
    }
    return { changes: changes.size, cpuMs: (user + system) / 1000 }
  }
}
