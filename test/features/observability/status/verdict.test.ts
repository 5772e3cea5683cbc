import { expect, it } from 'vitest'
import { downSince } from '../../../../src/features/cluster/membership/directory/down-since.ts'
import { diskFinding } from '../../../../src/features/observability/status/core/findings.ts'
import { healthVerdict } from '../../../../src/features/observability/status/core/verdict.ts'
import { durationInWords } from '../../../../src/std/text/duration.ts'

const now = 1_000_000_000
const down = (minutes: number) => ({ contact: 'down', downSince: now - minutes * 60_000 })
const alert = (rule: string, subject: string) => ({ rule, subject, message: `node ${subject} is unwell`, since: 1 })
const link = { from: 'n2', to: 'n3', port: 'raft', relay: 'n1' }
const fullDisk = (node: string) => ({ node, kind: 'disk', severity: 'critical', since: 1, ...diskFinding(node) })
const fullDisks = (...nodes: string[]) => ({ failedChecks: nodes.map(fullDisk) })
const fiveVoters = { voterSets: [['n1', 'n2', 'n3', 'n4', 'n5']] }

/** The verdict of n1. Without changes, it leads three healthy voters. */
function verdictOf(members: object = {}, changes: object = {}) {
  const all = { n1: {}, n2: {}, n3: {}, ...members }
  return healthVerdict({
    self: 'n1',
    now,
    leader: 'n1',
    waitingFor: null,
    isCaughtUp: true,
    failedChecks: [],
    members: Object.entries(all).map(([id, facts]) => ({
      id,
      contact: 'up',
      downSince: null,
      isDrained: false,
      fileKeys: [],
      closedPorts: [],
      ...facts,
    })),
    voterSets: [['n1', 'n2', 'n3']],
    leaderTolerance: null,
    fetchingVoters: [],
    divergedNonMembers: [],
    links: [],
    usesRelays: () => true,
    closed: null,
    servers: [],
    startingServers: [],
    interruptedInstalls: [],
    failingVolumes: [],
    oldApiFailures: [],
    failingServers: [],
    alerts: [],
    featureLevel: { current: 10, supported: 10 },
    ...changes,
  })
}

it.each<[string, object, object]>([
  ['Healthy: all 3 nodes are up. The cluster survives 1 failure.', {}, {}],
  ['Healthy: all 3 nodes are up. One failure can stop writes.', {}, { leaderTolerance: 0 }],
  ['Healthy: all 3 nodes are up. n2 is stopping. One failure can stop writes.', { n2: { isStopping: true } }, {}],
  [
    'Healthy: all 3 nodes are up. n2 and n3 do not vote yet. One failure can stop writes.',
    { n2: { mayVote: true }, n3: { mayVote: true } },
    { voterSets: [['n1']] },
  ],
  [
    'Healthy: all 3 nodes are up. One failure can stop writes.',
    { n2: { mayVote: true }, n3: { mayVote: false } },
    { voterSets: [['n1']] },
  ],
  ['Healthy: all 3 nodes are up. The cluster survives 1 failure.', { n2: { isDrained: true } }, { leaderTolerance: 0 }],
  [
    'Healthy: all 3 nodes are up. The cluster survives 1 failure.',
    {},
    { alerts: ['approval_pending', 'run_failed', 'node_overloaded', 'node_down'].map((rule) => alert(rule, 'n2')) },
  ],
  [
    'Healthy: all 3 nodes are up. The cluster survives 1 failure. 1 warning needs attention.',
    {},
    { alerts: [alert('disk_slow', 'n2')] },
  ],
  ['Degraded: n3 has been down for 4 minutes. One more failure stops writes.', { n3: down(4) }, {}],
  ['Degraded: n4 has been down for 3 days. The cluster survives 1 more failure.', { n4: down(4400) }, {}],
  ['Degraded: n4 and n5 are down. One more failure stops writes.', { n4: down(1), n5: down(2) }, fiveVoters],
  [
    'Degraded: n4 has been down for 2 minutes. One more failure stops writes.',
    { n4: down(2), n5: {} },
    {
      voterSets: [
        ['n1', 'n2', 'n3'],
        ['n1', 'n2', 'n4'],
      ],
    },
  ],
  ['Degraded: n3 is not responding to n1. One more failure stops writes.', { n3: { contact: 'silent' } }, {}],
  ['Degraded: n1 has no contact with n3. One more failure stops writes.', { n3: { contact: 'down' } }, {}],
  ['Degraded: n1 has just started, and cannot tell yet whether n3 is up.', { n3: { contact: 'connecting' } }, {}],
  [
    'Degraded: n2 and n3 are down. n1 reaches no majority of the voters, so writes may fail.',
    { n2: down(1), n3: down(1) },
    {},
  ],
  ['Degraded: n2 cannot reach n3 on its Raft port; n1 relays. One more failure stops writes.', {}, { links: [link] }],
  ['Unavailable: The disk of n1 is full, so it cannot store writes.', {}, { leader: 'n2', ...fullDisks('n1') }],
  ['Unavailable: The disk of n2 is full, so it cannot store writes.', {}, { leader: 'n2', ...fullDisks('n2') }],
  ['Degraded: The disk of n2 is full, so it cannot store writes. One more failure stops writes.', {}, fullDisks('n2')],
  [
    'Unavailable: The disks of n2 and n3 are full, so 1 of 3 voters can store writes, which need 2.',
    {},
    fullDisks('n2', 'n3'),
  ],
  [
    'Unavailable: The disk of n2 is full, so 1 of 3 voters can store writes, which need 2.',
    { n3: down(1) },
    fullDisks('n2'),
  ],
  ['Unavailable: The disk of n1 is full, so writes fail.', {}, { voterSets: [['n1']], ...fullDisks('n1') }],
  ['Unavailable: n1 is stopping, so it refuses calls and writes.', {}, { closed: 'stopping' }],
  [
    'Healthy: all 3 nodes are up. The cluster survives 1 failure. 1 warning needs attention.',
    {},
    { alerts: [alert('volume_failing', 'of-users')] },
  ],
  ['Degraded: Node n2 is unwell.', {}, { alerts: [alert('data_at_risk', 'n2')] }],
  [
    'Degraded: n1 is still catching up with the cluster, and cannot tell the state of its servers yet.',
    {},
    { isCaughtUp: false, servers: [{ name: 'old', isDown: true, reason: 'it failed', lostNodes: [] }] },
  ],
  ['Unavailable: n1 knows no leader, although it reaches a majority of the voters.', {}, { leader: null }],
  ['Unavailable: n1 is not a member of a cluster.', {}, { leader: null, voterSets: [] }],
])('%s', (summary, members, changes) => {
  const verdict = verdictOf(members, changes)
  expect([verdict.summary, verdict.state]).toEqual([summary, summary.split(':')[0].toLowerCase()])
  for (const { advice } of verdict.problems) expect(advice).toMatch(/^[A-Z].*\.$/)
})

it.each<[string, object, object, RegExp]>([
  ['has just gone missing', { contact: 'down' }, {}, /^Check that Quorate runs on n3[^"]*$/],
  [
    'was replaced',
    { ...down(1), isAwaited: true, hasMissedRotation: true },
    { hasJoinLinks: true },
    /^It has not started since.*On a new machine, run the command that "[^"]*" prints\..* To do without it/,
  ],
  ['the log does not name yet', { ...down(1), isAwaited: true }, { isCaughtUp: false }, /^Check that Quorate runs/],
])('gives advice that works for a member that %s', (_, n3, changes, advice) => {
  expect(verdictOf({ n3 }, changes).problems[0].advice).toMatch(advice)
})

it('lists causes before their consequences, and warnings last', () => {
  const servers = [
    { name: 'thin', isDown: false, reason: 'a replica has failed', lostNodes: [] },
    { name: 'notes', isDown: true, reason: 'its node is down', lostNodes: ['n3'] },
  ]
  const { problems } = verdictOf({ n2: down(1), n3: down(9) }, { leader: null, servers, links: [link] })
  expect(problems.map(({ subject }) => subject)).toEqual(['n3', 'n2', 'cluster', 'notes', 'thin'])
  expect(JSON.stringify(problems)).not.toMatch(/has been down|node remove/)
})

it('reports no server on a node that is still reading the log', () => {
  const servers = [{ name: 'old', isDown: true, reason: 'it failed', lostNodes: [] }]
  expect(verdictOf({}, { isCaughtUp: false, servers }).problems.map(({ subject }) => subject)).toEqual(['n1'])
})

it('names what only a member that is down holds up', () => {
  const [shared, own] = ['shared', 'own'].map((name) => ({ name, hash: name }))
  const members = { n1: { fileKeys: [shared] }, n3: { ...down(2), fileKeys: [shared, own] } }
  const { problems } = verdictOf(members, { featureLevel: { current: 9, supported: 10 } })
  expect(problems.slice(1).map(({ message }) => message)).toEqual([
    'The cluster stays at feature level 9 of 10 while n3 is down.',
    "The configuration file of n3 defines API keys that no running node's file has: own.",
  ])
})

it.each([
  ['the record, which is older than what gossip knows', 'dead', 5, false, 5],
  ['the record after gossip has forgotten the node', undefined, 5, false, 5],
  ['the time of gossip without a record', 'left', undefined, false, now - 3000],
  ['no time if nobody knows one', undefined, undefined, false, null],
  ['no outage if gossip has heard of the node again', 'alive', 5, false, null],
  ['no outage if the node has a link again', 'dead', 5, true, null],
])('reports %s', (_, status, recorded, isReachable, expected) => {
  const gossip = { members: () => (status ? [{ node: 'n3', status }] : []), statusAgeMs: () => 3000 }
  expect(downSince('n3', { gossip, reachable: () => isReachable, recorded: () => recorded, now })).toBe(expected)
})

it.each([
  [0, '1 second'],
  [119_000, '119 seconds'],
  [119 * 60_000, '119 minutes'],
  [47 * 3_600_000, '47 hours'],
  [50 * 3_600_000, '2 days'],
])('writes %i ms as %s', (ms, text) => expect(durationInWords(ms)).toBe(text))

it('names the node with the lost writes in the summary, also if another node is down', () => {
  const otherHistory = { firstIndex: 7, lastIndex: 9, hasDiverged: true }
  const { summary } = verdictOf({ n4: down(9), n5: { ...down(2), otherHistory } }, fiveVoters)
  expect(summary).toContain('n4 and n5 are down. n5 has stopped, because it has writes that the other nodes lack')
})
