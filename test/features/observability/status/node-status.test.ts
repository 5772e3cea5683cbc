import { describe, expect, it } from 'vitest'
import type { ConsensusStatus } from '../../../../src/cluster/consensus/consensus.ts'
import { ClusterState } from '../../../../src/features/cluster-state/state.ts'
import type { NodeId } from '../../../../src/model/ids.ts'
import { NodeStatus } from '../../../../src/features/observability/status/node-status.ts'
import type { StatusParts } from '../../../../src/features/observability/status/node-status.ts'

type Raft = NonNullable<ConsensusStatus['raft']>

/** Node n1's status. Parts that a test omits must not be used. */
function makeViews(parts: Partial<StatusParts>): NodeStatus {
  const given: Partial<StatusParts> = {
    node: 'n1' as NodeId,
    consensus: consensusWith({ raft: raftOf('n2', 'n1') }),
    caughtUp: () => true,
    awaitedLinks: () => [],
    sandboxProblem: () => null,
    isStopping: () => false,
    missingCopies: { byNode: () => [] },
    draining: { phase: 'serving', accepts: 'everything', reason: null },
    ...parts,
  }
  return new NodeStatus(given as StatusParts)
}

const isN3 = (node: NodeId): boolean => node === 'n3'

function raftOf(leader: string | null, ...voters: readonly string[]): Raft {
  const configuration = { voters, votersOutgoing: [], learners: [] }
  return { leader, configuration } as unknown as Raft
}

const consensusWith = (status: Partial<ConsensusStatus>) => (): ConsensusStatus =>
  ({ waitingFor: null, ...status }) as ConsensusStatus

/** The parts that the status uses besides consensus. */
const statusParts: Partial<StatusParts> = {
  cluster: { state: new ClusterState() },
  checks: { outcome: { index: 0, agreed: 0, diverged: [] } } as unknown as StatusParts['checks'],
  autopilot: { verdict: null } as StatusParts['autopilot'],
  linkFaults: () => [],
  gossip: { published: () => ({ state: new Map() }) } as unknown as StatusParts['gossip'],
  warnings: () => ['named otherwise'],
}

const comeBack = 'start it with an empty node.dataDir and a join token ("quorate token create" on a member)'

it('the status says what a node waits for before bootstrap', () => {
  const waitingFor = '2 of 3 nodes are there'
  const consensus = consensusWith({ raft: null, waitingFor, quarantine: null })
  expect(makeViews({ ...statusParts, consensus }).status()).toMatchObject({ leader: null, waitingFor })
})

it.each<[string, Raft]>([
  [
    `node n1 is not in the cluster's configuration: it is not added yet, or was removed: then ${comeBack}`,
    raftOf(null, 'n2'),
  ],
  [
    `no other voter that this node knows can be reached (n2, n4): start them, check the network, and see in the log of this node whether they refuse it; if the cluster goes on without them, this node was taken out: ${comeBack}`,
    raftOf(null, 'n1', 'n2', 'n4'),
  ],
])('the status agrees with readiness: %s', (waitingFor, raft) => {
  const views = makeViews({
    ...statusParts,
    reachable: isN3,
    consensus: consensusWith({ raft, quarantine: null }),
  })
  expect(views.status()).toMatchObject({ leader: null, waitingFor })
  expect(views.readiness()).toEqual({ ready: false, reasons: [waitingFor] })
})

describe('a node is ready', () => {
  it('once its cluster has formed, a leader is known and it has caught up', () => {
    expect(makeViews({}).readiness()).toEqual({ ready: true, reasons: [] })
  })

  it.each<[string, Partial<StatusParts>]>([
    ['2 of 3 nodes are there', { consensus: consensusWith({ raft: null, waitingFor: '2 of 3 nodes are there' }) }],
    ['no leader is known', { consensus: consensusWith({ raft: raftOf(null, 'n1') }) }],
    [
      `node n1 is not in the cluster's configuration: it is not added yet, or was removed: then ${comeBack}`,
      {
        consensus: consensusWith({ raft: raftOf('n2', 'n2') }),
        draining: { phase: 'drained', accepts: 'nothing', reason: 'it was to leave, by its own disk' },
      },
    ],
    ["the log is not applied up to the leader's commit yet", { caughtUp: () => false }],
    ['this node is still connecting to n2, n3', { awaitedLinks: () => ['n2', 'n3'] }],
    [
      "the log is not applied up to the leader's commit yet; the disk of this node is full (consensus.reserveBytes): free some space there",
      { caughtUp: () => false, consensus: consensusWith({ raft: raftOf('n2', 'n1'), isDiskFull: true }) },
    ],
    [
      'this node is still connecting to n2',
      { consensus: consensusWith({ raft: raftOf(null, 'n1', 'n2') }), reachable: isN3, awaitedLinks: () => ['n2'] },
    ],
    ['this node is stopping', { isStopping: () => true }],
    ['it drains', { draining: { phase: 'draining', accepts: 'known-sessions', reason: 'it drains' } }],
    ['no leader is known', { consensus: consensusWith({ raft: raftOf(null, 'n1', 'n2', 'n3') }), reachable: isN3 }],
  ])('and not while: %s', (reason, parts) => {
    expect(makeViews(parts).readiness()).toEqual({ ready: false, reasons: [reason] })
  })
})

describe('the status of a damaged node', () => {
  const quarantine = { why: 'entry 7 is damaged', lostUpTo: 9, verified: null, isOver: false }
  const counters = { oldestWriteMs: 3, diskFreeBytes: null }
  const progress = [{ node: 'n2', match: 0, state: 'probe', isActive: true, isRecovering: true, isDiskFull: true }]
  const raft = { ...raftOf('n2', 'n1'), isRecovering: true, progress } as unknown as Raft
  const status = { raft, quarantine, isDiskFull: true, counters, connected: [] } as unknown as ConsensusStatus
  const views = makeViews({ ...statusParts, consensus: consensusWith(status) })

  it('says that it does not count toward the quorum, and why', () => {
    const told = { why: 'entry 7 is damaged', lostUpTo: 9, verified: null, over: false }
    expect(views.status()).toMatchObject({ quarantine: told, diskFull: true, warnings: ['named otherwise'] })
    expect(views.raft()).toMatchObject({
      quarantine: told,
      recovering: true,
      progress: [{ id: 'n2', recovering: true, diskFull: true }],
    })
  })

  it('is still ready, because it serves calls', () => {
    expect(views.readiness().ready).toBe(true)
  })
})
