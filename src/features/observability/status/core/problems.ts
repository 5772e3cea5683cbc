/** The problems of a cluster, each with its next step. `verdict.ts` puts them in order. */
import { describeLinkFault } from '../../../../model/cluster/links.ts'
import { howToAdvertise } from '../../../../model/cluster/source-address.ts'
import { durationInWords } from '../../../../std/text/duration.ts'
import { plural } from '../../../../std/text/plural.ts'
import { namesInWords } from '../../../../std/text/short-list.ts'
import type { Alert } from '../../alerts/operations.ts'
import type { Problem } from '../operations.ts'
import { describeOtherHistory, describeQuarantines } from './copies.ts'
import type { HealthFacts, MemberFacts } from './facts.ts'
import { hasMajority } from './quorum.ts'
import { describeFailingCalls } from '../../../../model/server/failing-calls.ts'

/** The members that are down come first, and of those the longest outage. */
export function memberProblems(facts: HealthFacts): Problem[] {
  const rank = ({ contact, downSince }: MemberFacts): number => downSince ?? facts.now + (contact === 'down' ? 1 : 2)
  return facts.members
    .filter(({ contact }) => contact !== 'up')
    .toSorted((a, b) => rank(a) - rank(b))
    .map((member) => critical('node', member.id, describeAbsence(member, facts), member.downSince))
}

/** These nodes joined after the images were taken from which the members have started. */
export function nonMemberProblems({ divergedNonMembers, self }: HealthFacts): Problem[] {
  return divergedNonMembers.map(({ id, since, ...entries }) =>
    critical('node', id, describeOtherHistory(id, { ...entries, hasDiverged: true }, self), since),
  )
}

type Text = Pick<Problem, 'message' | 'advice'>

function describeAbsence(member: MemberFacts, facts: HealthFacts): Text {
  const { id, contact, downSince } = member
  const { self, now, leader } = facts
  if (member.otherHistory) return describeOtherHistory(id, member.otherHistory, self)
  if (contact === 'connecting')
    return {
      message: `${self} has just started, and cannot tell yet whether ${id} is up.`,
      advice: 'Ask again in a few seconds.',
    }
  const check = `Check that Quorate runs on ${id}, and that the network between ${self} and ${id} works.`
  if (contact === 'silent') return { message: `${id} is not responding to ${self}.`, advice: check }
  const duration = downSince === null ? null : durationInWords(now - downSince)
  const noContact = `${self} has ${duration === null ? `no contact with ${id}` : `had no contact with ${id} for ${duration}`}.`
  // Without a leader, this node may be the one that is cut off. No member can be removed or replaced then either.
  if (leader === null) return { message: noContact, advice: check }
  const message = duration === null ? noContact : `${id} has been down for ${duration}.`
  // The advice below depends on the log. The leader records each outage there within seconds.
  if (duration === null || !facts.isCaughtUp) return { message, advice: check }
  const replace = facts.hasJoinLinks ? `quorate token create --replace ${id}` : nodeCommand('replace', member)
  const lostDisk = member.isAwaited ? '' : ` To replace its disk or its machine, run "${replace}".`
  return {
    message,
    advice: `${describeReturn(member, facts)}${lostDisk} To do without it, run "${nodeCommand('remove', member)}".`,
  }
}

function describeReturn({ id, isAwaited, isDrained, hasMissedRotation }: MemberFacts, facts: HealthFacts): string {
  // A node with an old secret keeps running.
  const start = `${hasMissedRotation ? 'Restart' : 'Start'} Quorate on ${id}`
  if (isAwaited) {
    const join = `On a new machine, run the command that "quorate token create --replace ${id}" prints. If ${id} has joined already, start it.`
    const oldSecret = hasMissedRotation
      ? ' If it is from before the last rotation of the secret, name the new secret file in its cluster.secretFile, and restart it.'
      : ''
    return `It has not started since the cluster admitted it. ${facts.hasJoinLinks ? join : `Start Quorate on ${id}.`}${oldSecret}`
  }
  const secret = hasMissedRotation
    ? "It has missed a rotation of the secret, so copy the new secret file to it, make the node's user its owner, and name that file in its cluster.secretFile. "
    : ''
  if (isDrained) return `${secret}It was drained. ${start}, and then run "quorate node drain ${id} --cancel".`
  return `${secret}${start}, and it rejoins by itself.`
}

/** Without `--force`, both commands refuse a member that is not known to be down. */
function nodeCommand(verb: 'remove' | 'replace', { id, downSince }: MemberFacts): string {
  return `quorate node ${verb} ${id}${downSince === null ? ' --force' : ''}`
}

/** Warnings about what cannot change while a member is down: the feature level, and the API keys of its file. */
export function outageEffects({ members, leader, featureLevel: { current, supported } }: HealthFacts): Problem[] {
  if (leader === null) return []
  const elsewhere = new Set(
    members.flatMap(({ contact, fileKeys }) => (contact === 'down' ? [] : fileKeys.map(({ hash }) => hash))),
  )
  return members.flatMap((member) => {
    const { id, contact, downSince, fileKeys } = member
    if (contact !== 'down') return []
    const effects: Text[] = []
    if (current < supported)
      effects.push({
        message: `The cluster stays at feature level ${current} of ${supported} while ${id} is down.`,
        advice: `Start ${id} with this release, or run "${nodeCommand('remove', member)}".`,
      })
    const keys = fileKeys.filter(({ hash }) => !elsewhere.has(hash)).map(({ name }) => name)
    if (keys.length > 0)
      effects.push({
        message: `The configuration file of ${id} defines API keys that no running node's file has: ${namesInWords(keys)}.`,
        advice: `They stay valid until ${id} is removed. To keep one, add it to another node's file. To end one now, run "quorate key revoke NAME".`,
      })
    return effects.map((text) => warning('node', id, text, downSince))
  })
}

export function checkProblems({ failedChecks, self }: HealthFacts): Problem[] {
  // Another history that this node has met itself is a problem of that member.
  const shown = failedChecks.filter(({ kind, node }) => kind !== 'history' || node !== self)
  return shown.map(({ node, severity, message, advice, since }) => ({
    kind: 'node',
    subject: node,
    severity,
    message,
    advice,
    since,
  }))
}

/**
 * This node is drained or stopping. Other nodes do not report that: an operator has asked for it, and their own clients
 * are served.
 */
export function closedProblems({ self, closed }: HealthFacts): Problem[] {
  if (closed === null) return []
  const resume = closed === 'drained' ? `, or run "quorate node drain ${self} --cancel"` : ''
  const message = `${self} is ${closed}, so it refuses calls and writes.`
  return [critical('node', self, { message, advice: `Use another node${resume}.` }, null)]
}

export function portProblems({ members }: HealthFacts): Problem[] {
  return members.flatMap((member) => {
    const { id, contact, closedPorts } = member
    if (contact !== 'up' || closedPorts.length === 0) return []
    const ports = `${namesInWords(closedPorts.map((port) => (port === 'raft' ? 'Raft' : port)))} ${plural(closedPorts.length, 'port')}`
    const message = `No voter can connect to the ${ports} of ${id}. Its links work only because it dials the others.`
    const firewall = `the ${ports} in the firewall of ${id}`
    const steps = member.seenFrom
      ? `${addressAdvice(id, member.seenFrom)} Otherwise open ${firewall}.`
      : `Open ${firewall}, and check that it advertises an address which the others reach.`
    const advice = `${steps} "quorate node show ${id}" has the addresses. If it should not accept connections, as a laptop, set node.voter: false in its file.`
    return [warning('node', id, { message, advice }, null)]
  })
}

function addressAdvice(id: string, seenFrom: string): string {
  return `${id} connects from ${seenFrom}, but advertises another address. If the others reach it at ${seenFrom}, as behind NAT, it needed "join --host ${seenFrom}": ${howToAdvertise(seenFrom, `the file of ${id}`)}.`
}

/** A link to a member that is not up says nothing more than that member's own problem. */
export function linkProblems(facts: HealthFacts): Problem[] {
  const isUp = (node: string): boolean => facts.members.some(({ id, contact }) => id === node && contact === 'up')
  return facts.links
    .filter(({ from, to }) => isUp(from) && isUp(to))
    .map((link) => {
      const { from, to, port } = link
      const subject = `${from}/${to}/${port}`
      const { seenFrom } = facts.members.find(({ id }) => id === to) ?? {}
      const check = seenFrom ? `${addressAdvice(to, seenFrom)} Otherwise check` : 'Check'
      const advice = `${check} the firewall and the route between ${from} and ${to}. "quorate node show ${to}" has the address, as addresses.${port}.`
      return critical(
        'link',
        subject,
        { message: sentence(describeLinkFault(link)), advice },
        alertSince(facts, 'link_down', subject),
      )
    })
}

export function quorumProblems(facts: HealthFacts): Problem[] {
  if (facts.leader !== null) return []
  return [critical('cluster', 'cluster', describeLeaderless(facts), alertSince(facts, 'no_quorum'))]
}

function describeLeaderless(facts: HealthFacts): Text {
  const { self, members, voterSets, waitingFor } = facts
  if (voterSets.length === 0)
    return {
      message: `${self} is not a member of a cluster.`,
      advice: sentence(waitingFor ?? 'start the other nodes, and check cluster.join in their files'),
    }
  const quarantines = describeQuarantines(facts)
  if (quarantines !== null) return quarantines
  const reachedOf = (voters: readonly string[]): string[] =>
    voters.filter((voter) => members.some(({ id, contact }) => id === voter && contact === 'up'))
  const voters = voterSets.find((each) => reachedOf(each).length * 2 <= each.length)
  if (voters === undefined)
    return {
      message: hasMajority(facts)
        ? `${self} knows no leader, although it reaches a majority of the voters.`
        : `${self} knows no leader, because too many links between the voters are broken.`,
      advice: sentence(
        waitingFor ??
          'an election takes a few seconds. If this lasts, check the Raft ports, and the logs of the voters',
      ),
    }
  const reached = reachedOf(voters)
  const others = voters.filter((voter) => !reached.includes(voter))
  const needed = Math.floor(voters.length / 2) + 1
  return {
    message: `${self} reaches ${reached.length} of ${voters.length} voters, and writes need ${needed}. It cannot tell whether ${namesInWords(others)} ${plural(others.length, 'is', 'are')} down or only cut off from it.`,
    advice: `Ask another node, because the rest of the cluster may be working, and see in the log of ${self} whether they refuse it. Otherwise start the voters that are down. If they are lost for good, see "quorate raft recover --help".`,
  }
}

export function serverProblems(facts: HealthFacts): Problem[] {
  return facts.servers.map(({ name, isDown, reason, lostNodes }) => {
    const look = `"quorate server show ${name}" and "quorate server logs ${name}"`
    const advice =
      lostNodes.length > 0
        ? `It moves by itself if another node can run it. Otherwise bring ${namesInWords(lostNodes)} back, or see ${look}.`
        : `See ${look}.`
    const message = sentence(`server ${name} is ${isDown ? 'down' : 'degraded'} (${reason})`)
    return isDown
      ? critical('server', name, { message, advice }, alertSince(facts, 'server_down', name))
      : warning('server', name, { message, advice }, null)
  })
}

/** Only a warning, because no request fails that would otherwise succeed. */
export function installProblems({ interruptedInstalls }: HealthFacts): Problem[] {
  return interruptedInstalls.map(({ server, attempts, node }) => {
    const message = `The install of server ${server} has begun ${attempts} times, because ${node} stopped responding.`
    const advice = `It goes on by itself. If ${node} was not restarted, check its load and its network. ${showServer(server)}`
    return warning('server', server, { message, advice }, null)
  })
}

export function volumeProblems(facts: HealthFacts): Problem[] {
  return facts.failingVolumes.map(({ server, isFull, reason }) => {
    const message = sentence(`server ${server} cannot store writes: ${reason}`)
    const advice = isFull ? freeVolume(server) : showServer(server)
    const since = alertSince(facts, isFull ? 'volume_full' : 'volume_failing', server)
    return critical('server', server, { message, advice }, since)
  })
}

const showServer = (name: string): string => `See "quorate server show ${name}".`
const freeVolume = (name: string): string => `Delete files, or raise the limit. ${showServer(name)}`

export function apiProblems({ oldApiFailures, now }: HealthFacts): Problem[] {
  return oldApiFailures.map(({ server, reason, failedAt }) => {
    const message = `The API of server ${server} last failed ${durationInWords(now - failedAt)} ago (${reason}), and has not been called since.`
    return warning('server', server, { message, advice: 'Call it to see whether it has recovered.' }, failedAt)
  })
}

/** Only a warning, because the callers may be at fault. */
export function failingCallProblems({ failingServers }: HealthFacts): Problem[] {
  return failingServers.map(({ server, since }) => {
    const { message, advice } = describeFailingCalls(server)
    return warning('server', server, { message: sentence(message), advice }, since)
  })
}

type AlertProblem = (subject: string, message: string, since: number) => Problem

/**
 * What each alert means for the verdict. The table is complete, so that a new rule needs a decision.
 *
 * - `direct`: the verdict evaluates the same condition itself, so that the problem appears and ends at once, and also
 *   while alerts are off.
 * - `beside`: it is shown beside the verdict, and leaves the cluster healthy. It reports an event that may be over, work
 *   that a caller may have caused to wait or fail, or something that may only go wrong later.
 */
const alertProblems: Record<Alert['rule'], AlertProblem | 'direct' | 'beside'> = {
  no_quorum: 'direct',
  node_down: 'direct',
  link_down: 'direct',
  server_down: 'direct',
  server_calls_failing: 'direct',
  // Critical, because a healthy verdict would invite the operator to remove the node that has the last copy.
  data_at_risk: fromAlert(critical, 'node', (id) => `Check the disk of ${id}.`),
  // A shared volume that refuses writes is evaluated directly. That leaves users' volumes, and those that are nearly full.
  volume_failing: fromAlert(warning, 'server', showServer),
  volume_full: fromAlert(warning, 'server', freeVolume),
  resource_exhaustion: fromAlert(warning, 'node', (id) => `Free that resource on ${id}, or add a node.`),
  disk_slow: fromAlert(warning, 'node', (id) => `Check the disk of ${id}.`),
  certificate_expiring: 'beside',
  clock_skew: 'beside',
  reload_failed: 'beside',
  backup_failed: 'beside',
  node_overloaded: 'beside',
  processes_evicted: 'beside',
  high_latency: 'beside',
  approval_pending: 'beside',
  run_stuck: 'beside',
  run_failed: 'beside',
  compensation_failed: 'beside',
  webhook_run_failed: 'beside',
  delivery_lost: 'beside',
  schedule_skipped: 'beside',
  items_failed: 'beside',
  keys_failed: 'beside',
}

export function problemsOfAlerts({ alerts, failedChecks, failingVolumes }: HealthFacts): Problem[] {
  const reported = new Set([
    ...failedChecks.flatMap(({ node, kind }) => (kind === 'disk' ? `resource_exhaustion ${node}/disk` : [])),
    ...failingVolumes.flatMap(({ server }) => [`volume_full ${server}`, `volume_failing ${server}`]),
  ])
  return alerts.flatMap(({ rule, subject, message, since }) => {
    const problemOf = alertProblems[rule]
    return typeof problemOf !== 'function' || reported.has(`${rule} ${subject}`)
      ? []
      : problemOf(subject, message, since)
  })
}

function fromAlert(make: typeof critical, kind: Problem['kind'], adviceFor: (subject: string) => string): AlertProblem {
  return (path, message, since) => {
    const [subject = path] = path.split('/')
    return make(kind, subject, { message: sentence(message), advice: adviceFor(subject) }, since)
  }
}

function alertSince({ alerts }: HealthFacts, rule: Alert['rule'], subject?: string): number | null {
  return alerts.find((alert) => alert.rule === rule && (subject ?? alert.subject) === alert.subject)?.since ?? null
}

function critical(kind: Problem['kind'], subject: string, text: Text, since: number | null): Problem {
  return { kind, subject, severity: 'critical', ...text, since }
}

function warning(kind: Problem['kind'], subject: string, text: Text, since: number | null): Problem {
  return { kind, subject, severity: 'warning', ...text, since }
}

/** A text that begins with a node's id keeps its case. */
function sentence(text: string): string {
  const start = text.replace(
    /^(?:an|no|node|server|start|the|this|voter|waiting) /,
    (word) => word.charAt(0).toUpperCase() + word.slice(1),
  )
  return /[.!?]$/.test(start) ? start : `${start}.`
}
