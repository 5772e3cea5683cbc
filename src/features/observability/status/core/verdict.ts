/**
 * The health of the cluster, as one node sees it. `quorate status`, the dashboard and the built-in tool only display
 * this verdict, so they cannot disagree.
 *
 * - Unavailable: writes through this node fail, whatever the cause.
 * - Degraded: something that the cluster can see is down, or makes correct requests fail now. Such a problem is critical.
 * - Healthy: neither. A problem is only a warning if its evidence is old, if the caller may be at fault, or if it only
 *   may go wrong later.
 */
import { counted, plural } from '../../../../std/text/plural.ts'
import { namesInWords } from '../../../../std/text/short-list.ts'
import type { Problem, Verdict } from '../operations.ts'
import type { HealthFacts } from './facts.ts'
import {
  apiProblems,
  checkProblems,
  closedProblems,
  failingCallProblems,
  installProblems,
  linkProblems,
  memberProblems,
  nonMemberProblems,
  outageEffects,
  portProblems,
  problemsOfAlerts,
  quorumProblems,
  serverProblems,
  volumeProblems,
} from './problems.ts'
import { failureTolerance, hasMajority, membersWith, quorumTolerance } from './quorum.ts'
import { whyWritesFail } from './writes.ts'

const problemsMax = 100
const namesShownMax = 5
const redundantVoters = 3

export function healthVerdict(facts: HealthFacts): Verdict {
  // Causes come before their consequences: a dead node can end the quorum, and both can stop a server.
  const all = [
    ...nonMemberProblems(facts),
    ...memberProblems(facts),
    ...checkProblems(facts),
    ...closedProblems(facts),
    ...linkProblems(facts),
    ...quorumProblems(facts),
    ...catchingUp(facts),
    // A node that is still reading the log would report the servers of the past.
    ...(facts.isCaughtUp
      ? [
          ...failingCallProblems(facts),
          ...serverProblems(facts),
          ...installProblems(facts),
          ...volumeProblems(facts),
          ...apiProblems(facts),
          ...problemsOfAlerts(facts),
        ]
      : []),
    ...portProblems(facts),
    ...outageEffects(facts),
  ]
  const critical = all.filter(({ severity }) => severity === 'critical')
  const problems = [...critical, ...all.filter(({ severity }) => severity === 'warning')].slice(0, problemsMax)
  const tolerance = failureTolerance(facts)
  const cause = whyWritesFail(facts)
  if (cause !== null) {
    const summary = `Unavailable: ${cause}`
    return { summary, state: 'unavailable', failureTolerance: facts.leader === null ? null : tolerance, problems }
  }
  const [state, sentences] =
    critical.length === 0
      ? (['healthy', describeHealthy(facts, tolerance, all.length)] as const)
      : (['degraded', describeDegraded(facts, tolerance, critical)] as const)
  const summary = `${state === 'healthy' ? 'Healthy' : 'Degraded'}: ${[...sentences, describeStarts(facts)].filter(Boolean).join(' ')}`
  return { summary, state, failureTolerance: tolerance, problems }
}

function catchingUp({ self, leader, isCaughtUp }: HealthFacts): Problem[] {
  if (leader === null || isCaughtUp) return []
  const message = `${self} is still catching up with the cluster, and cannot tell the state of its servers yet.`
  const advice = 'Ask again in a few seconds, or ask another node.'
  return [{ kind: 'node', subject: self, severity: 'critical', message, advice, since: null }]
}

function describeStarts({ startingServers: { length }, isCaughtUp }: HealthFacts): string {
  return length === 0 || !isCaughtUp
    ? ''
    : `${counted(length, 'server')} ${plural(length, 'is', 'are')} still starting.`
}

/** Null unless one failure would leave a quorum, but perhaps no copy of some stored data. */
function describeSingleCopies(facts: HealthFacts): string | null {
  if (quorumTolerance(facts) === 0) return null
  const { fetchingVoters: voters } = facts
  const names = namesInWords(voters, namesShownMax)
  return `Some stored data may have only one copy, until ${names} ${plural(voters.length, 'has', 'have')} fetched it.`
}

function describeStops({ members }: HealthFacts): string {
  const stopping = members.flatMap(({ id, isStopping }) => (isStopping ? id : []))
  if (stopping.length === 0) return ''
  return `${namesInWords(stopping, namesShownMax)} ${plural(stopping.length, 'is', 'are')} stopping.`
}

/** Names the learners whose votes the cluster needs to survive a failure. With two nodes, a second vote would not help. */
function describeAwaitedVoters({ members, voterSets: [voters = []] }: HealthFacts): string {
  const awaited = members.flatMap(({ id, mayVote }) => (mayVote && !voters.includes(id) ? id : []))
  if (voters.length >= redundantVoters || voters.length + awaited.length < redundantVoters) return ''
  return `${namesInWords(awaited, namesShownMax)} ${plural(awaited.length, 'does', 'do')} not vote yet.`
}

function describeHealthy(facts: HealthFacts, tolerance: number, warnings: number): string[] {
  const { self, members } = facts
  const attention =
    warnings === 0 ? '' : `${counted(warnings, 'warning')} ${plural(warnings, 'needs', 'need')} attention.`
  if (members.length === 1) return [`${self} is up, and is the only node.`, attention]
  return [
    `${members.length === 2 ? 'both' : `all ${members.length}`} nodes are up.`,
    describeStops(facts),
    tolerance === 0 ? describeAwaitedVoters(facts) : '',
    tolerance === 0
      ? (describeSingleCopies(facts) ?? 'One failure can stop writes.')
      : `The cluster survives ${counted(tolerance, 'failure')}.`,
    attention,
  ]
}

/** The first problem is the likely cause of the others, so the summary states it and only counts the rest. */
function describeDegraded(facts: HealthFacts, tolerance: number, critical: readonly Problem[]): string[] {
  const down = facts.members.filter(({ downSince }) => downSince !== null).map(({ id }) => id)
  const servers = facts.isCaughtUp ? facts.servers.filter(({ isDown }) => isDown).map(({ name }) => name) : []
  const [first] = critical
  const diverged = facts.members.find(({ contact, otherHistory }) => contact !== 'up' && otherHistory)
  const lostWrites = critical.find(({ kind, subject }) => kind === 'node' && subject === diverged?.id)?.message ?? ''
  const lead = down.length > 1 ? `${namesInWords(down, namesShownMax)} are down. ${lostWrites}`.trim() : first?.message
  const serversDown =
    servers.length === 1
      ? `Server ${servers.join()} is down.`
      : `Servers ${namesInWords(servers, namesShownMax)} are down.`
  const isServerFirst = first?.kind === 'server' && servers.length > 0
  const sentences = isServerFirst ? [serversDown] : [lead ?? '', servers.length > 0 ? serversDown : '']
  // Only these problems use up the cluster's tolerance.
  const affectsQuorum =
    facts.members.some(({ contact }) => contact === 'down' || contact === 'silent') ||
    facts.links.length > 0 ||
    membersWith(facts, ['disk', 'log']).length > 0
  return [...sentences, affectsQuorum ? describeRemainingTolerance(facts, tolerance) : '']
}

function describeRemainingTolerance(facts: HealthFacts, tolerance: number): string {
  if (!hasMajority(facts)) return `${facts.self} reaches no majority of the voters, so writes may fail.`
  return tolerance === 0
    ? (describeSingleCopies(facts) ?? 'One more failure stops writes.')
    : `The cluster survives ${counted(tolerance, 'more failure')}.`
}
