import { Autopilot } from '../../../../src/cluster/autopilot/autopilot.ts'
import type { AutopilotOptions, Decision, Observation, Verdict } from '../../../../src/cluster/autopilot/observation.ts'
import type { MemberStatus } from '../../../../src/cluster/gossip/messages.ts'
import { changeConfiguration, leaveJoint, makeConfiguration } from '../../../../src/cluster/raft/configuration.ts'
import type { Configuration } from '../../../../src/cluster/raft/configuration.ts'
import type { MemberProgress, RaftStatus } from '../../../../src/cluster/raft/effects.ts'
import type { ClusterId, NodeId } from '../../../../src/model/ids.ts'

/**
 * A node's condition as the leader sees it. The default is healthy. The leader, node 1, can only be `drain` or
 * `recovering`.
 */
export const conditions = {
  /** Dead to both gossip and Raft. */
  dead: { gossip: 'dead', isActive: false },
  left: { gossip: 'left', isActive: false },
  unknown: { gossip: undefined, isActive: false },
  /** Dead to gossip but heard by Raft, and the reverse. */
  gone: { gossip: 'dead' },
  silent: { isActive: false },
  suspect: { gossip: 'suspect' },
  snapshot: { state: 'snapshot' },
  probe: { state: 'probe' },
  behind: { match: commitIndex() - 1001 },
  recovering: { isRecovering: true },
  full: { isDiskFull: true },
  drain: {},
  /** Drained by an operator, then stopped. */
  down: { gossip: 'left', isActive: false },
  leave: {},
  /** It has `node.voter: false`. */
  novote: {},
  /** It has Raft links only to the nodes that are not laptops. */
  laptop: {},
  /** A learner that has not reported its links. */
  untried: {},
} as const satisfies Record<string, Partial<MemberProgress> & { gossip?: MemberStatus | undefined }>

export type Condition = keyof typeof conditions
export type Cluster = {
  readonly voters: readonly string[]
  readonly learners: readonly string[]
  readonly conditions: ReadonlyMap<string, Condition>
  readonly isUnsettled?: boolean
  readonly term?: number
  /** The cluster is below feature level 10. */
  /** Since when the log says that each member is down. */
  readonly downSinceMs?: ReadonlyMap<string, number>
}

export const options: AutopilotOptions = {
  votersMax: 5,
  deadVoterMs: 60_000,
  removeAfterMs: 604_800_000,
  stabilizationMs: 2000,
}

export function commitIndex(): number {
  return 5000
}

export function observationOf(cluster: Cluster, nowMs: number): Observation {
  const { voters, learners, isUnsettled = false, term = 1 } = cluster
  const id = '1' as NodeId
  const others = [...voters, ...learners].filter((node) => node !== id) as NodeId[]
  const configuration = { ...makeConfiguration('c' as ClusterId, voters as NodeId[]), learners: learners as NodeId[] }
  const gossip = new Map<NodeId, MemberStatus>()
  const progress = others.map((node): MemberProgress => {
    const well = { node, match: commitIndex() - 1000, state: 'replicate', isActive: true } as const
    const condition = cluster.conditions.get(node)
    const { gossip: status, ...shown } = { gossip: 'alive' as const, ...(condition ? conditions[condition] : {}) }
    if (status !== undefined) gossip.set(node, status)
    return { ...well, isRecovering: false, isDiskFull: false, ...shown }
  })
  const raft: RaftStatus = {
    id,
    role: 'leader',
    term,
    leader: id,
    commitIndex: commitIndex(),
    lastIndex: commitIndex(),
    snapshotIndex: 0,
    firstIndex: 1,
    configuration,
    isConfigurationCommitted: !isUnsettled,
    logBytes: 0,
    isRecovering: cluster.conditions.get('1') === 'recovering',
    progress,
  }
  const draining = [...cluster.conditions].flatMap(([node, condition]): [NodeId, 'drain' | 'leave'][] => {
    if (condition === 'leave') return [[node as NodeId, 'leave']]
    return condition === 'drain' || condition === 'down' ? [[node as NodeId, 'drain']] : []
  })
  const members = [id, ...others]
  const having = (condition: Condition) => members.filter((node) => cluster.conditions.get(node) === condition)
  const laptops = having('laptop')
  const linksOf = (node) => members.filter((to) => to !== node && !(laptops.includes(node) && laptops.includes(to)))
  const reports = {
    downMs: new Map([...(cluster.downSinceMs ?? [])].map(([node, sinceMs]) => [node as NodeId, nowMs - sinceMs])),
    directLinks: new Map(
      members.filter((node) => !having('untried').includes(node)).map((node) => [node, linksOf(node)]),
    ),
    brokenLinks: new Map(laptops.map((node) => [node, laptops.length - 1])),
  }
  const nonVoters = new Set(having('novote'))
  return { nowMs, raft, gossip, draining: new Map(draining), nonVoters, reports }
}

/** Parses `1 2 3:dead | 4 5:suspect`: voters, then learners, optionally followed by `changing` or `term N`. */
export function clusterOf(text: string): Cluster {
  const [members = '', ...more] = text.split(';').map((part) => part.trim())
  const [voters = [], learners = []] = members.split('|').map((part) => part.split(' ').filter((word) => word !== ''))
  const found = new Map<string, Condition>()
  const idOf = (word: string): string => {
    const [id = '', condition] = word.split(':')
    if (condition !== undefined) found.set(id, condition as Condition)
    return id
  }
  const cluster = { voters: voters.map(idOf), learners: learners.map(idOf), conditions: found }
  const term = more.find((word) => word.startsWith('term '))
  return {
    ...cluster,
    isUnsettled: more.includes('changing'),
    ...(term === undefined ? {} : { term: Number(term.slice(5)) }),
  }
}

/** Observes every one or five seconds through phases such as `2 s: 1 2 3 | 4`, and returns the last verdict. */
export function played(phases: readonly string[], given: Partial<AutopilotOptions> = {}): Verdict {
  const autopilot = new Autopilot({ ...options, ...given })
  let nowMs = 0
  let verdict: Verdict | undefined
  let downSinceMs = new Map<string, number>()
  for (const phase of phases) {
    const [span = '', text = ''] = phase.split(/ s:/)
    if (text.trim() === 'blind') {
      nowMs += Number(span) * 1000
      continue
    }
    const everyS = Number(span) > 1000 ? 5 : 1
    const cluster = clusterOf(text)
    const down = [...cluster.conditions].filter(([, condition]) => ['dead', 'down'].includes(condition))
    downSinceMs = new Map(down.map(([node]) => [node, downSinceMs.get(node) ?? nowMs]))
    for (let second = Number(span) % everyS; second <= Number(span); second += everyS) {
      verdict = autopilot.observe(observationOf({ ...cluster, downSinceMs }, nowMs + second * 1000))
    }
    nowMs += Number(span) * 1000
  }
  if (verdict === undefined) throw new Error('there is no phase')
  return verdict
}

/** The decision, or else the holds, as text. */
export function textOf({ decision, holds }: Verdict): string {
  if (decision !== null) return `${decision.kind} ${decision.node}`
  return holds.map(({ kind, node }) => (node === null ? kind : `${kind} ${node}`)).join(', ') || 'nothing'
}

export function changed(cluster: Cluster, { kind, node }: Pick<Decision, 'kind' | 'node'>): Cluster {
  const { configuration } = observationOf(cluster, 0).raft
  const next = changeConfiguration(configuration, { kind, node })
  if (next === undefined) throw new Error(`${kind} ${node} makes no sense`)
  const { voters, learners }: Configuration = leaveJoint(next)
  return { ...cluster, voters, learners }
}
