/** Decides what the Overview lists as needing a person. The problems of the node's health verdict come first. */
import { verdictRules } from '../../model/cluster/verdict-rules.ts'
import type { Alert, Output, Server, Status } from '../client/operations.ts'
import { plural } from './format.ts'

export type Concern = {
  readonly state: string
  readonly subject: string
  readonly message: string
  readonly advice?: string
  readonly since?: number | null
  /** The arguments of `link`. */
  readonly target: readonly [section: string, id?: string, parameters?: Record<string, string>]
}

type Sources = {
  readonly status: Pick<Status, 'warnings' | 'verdict' | 'alerts'>
  readonly servers: readonly Server[]
  readonly approvals: Output<'approval.list'>
  readonly failures: Output<'run.list'>
}

/** One list, in which nothing appears twice. */
export function allConcerns({ status, servers, approvals, failures }: Sources): Concern[] {
  const { verdict, alerts, warnings } = status
  const problems = verdict.problems.map(problemConcern)
  const waiting = approvalConcerns(approvals)
  const failed = failureConcerns(failures)
  const isListed = ({ rule, subject, message }: Alert): boolean =>
    verdictRules.has(rule) ||
    warnings.includes(message) ||
    (rule === 'approval_pending' && waiting.length > 0) ||
    (rule === 'run_failed' && failed.some((each) => each.subject === subject))
  const hasProblem = ({ name }: Server): boolean =>
    problems.some(({ target: [section, id] }) => section === 'servers' && id === name)
  return [
    ...problems,
    ...waiting,
    ...serverConcerns(servers.filter((server) => !hasProblem(server))),
    ...failed,
    ...alerts
      .filter((alert) => !isListed(alert))
      .map((alert) => ({ ...alert, state: alert.severity, target: alertTarget(alert) })),
    ...warnings.map((message): Concern => ({ state: 'warning', subject: 'cluster', message, target: ['nodes'] })),
  ]
}

function problemConcern(problem: Status['verdict']['problems'][number]): Concern {
  const { kind, subject, severity } = problem
  const id = kind === 'cluster' ? undefined : subject.split('/')[0]
  return { ...problem, state: severity, target: [kind === 'server' ? 'servers' : 'nodes', id] }
}

export function alertTarget({ rule, subject }: Alert): Concern['target'] {
  const section = alertSections[rule]
  return [section, rule === 'no_quorum' ? undefined : section === 'nodes' ? subject.split('/')[0] : subject]
}

const alertSections: Readonly<Record<Alert['rule'], string>> = {
  no_quorum: 'nodes',
  node_down: 'nodes',
  link_down: 'nodes',
  data_at_risk: 'nodes',
  reload_failed: 'nodes',
  node_overloaded: 'nodes',
  certificate_expiring: 'nodes',
  disk_slow: 'nodes',
  backup_failed: 'nodes',
  clock_skew: 'nodes',
  resource_exhaustion: 'nodes',
  server_down: 'servers',
  server_calls_failing: 'servers',
  high_latency: 'servers',
  processes_evicted: 'servers',
  volume_full: 'servers',
  volume_failing: 'servers',
  approval_pending: 'approvals',
  compensation_failed: 'runs',
  run_stuck: 'runs',
  run_failed: 'workflows',
  webhook_run_failed: 'workflows',
  delivery_lost: 'workflows',
  schedule_skipped: 'workflows',
  items_failed: 'workflows',
  keys_failed: 'workflows',
}

/**
 * Problems of servers that the health verdict does not list. A replica on a node that is down is not counted here,
 * because that node's problem covers it.
 */
function serverConcerns(servers: readonly Server[]): Concern[] {
  return servers.flatMap(({ name, status, problem, rollout, pending, replicas, health, refusals }): Concern[] => {
    const concern = (state: string, message: string): Concern[] => [
      { state, subject: name, message, target: ['servers', name] },
    ]
    const failed = replicas.filter((replica) => replica.status === 'failed' && replica.cause === 'failed')
    if (status === 'failed') return concern('failed', problem ?? 'The server does not run')
    if (rollout.status === 'paused') return concern('paused', `An update failed and is paused: ${rollout.reason}`)
    if (health === 'degraded')
      return concern(
        'degraded',
        `${refusals[0]?.failedCalls ? 'Calls fail' : 'A path is missing'}: ${refusals[0]?.message}`,
      )
    if (pending?.blocked)
      return concern('degraded', `${plural(pending.count, 'replica')} cannot start: ${pending.reason}`)
    return failed.length > 0
      ? concern('degraded', `${plural(failed.length, 'replica')} failed: ${failed[0]?.reason}`)
      : []
  })
}

/** One line for each tool or workflow, about its oldest approval. */
function approvalConcerns({ approvals, next }: Output<'approval.list'>): Concern[] {
  const subjectOf = ({ tool, workflow }: (typeof approvals)[number]): string => tool ?? workflow ?? ''
  return groupBy(approvals.toReversed(), subjectOf).map(({ first, count }) => ({
    state: 'waiting',
    subject: subjectOf(first),
    message: `${countOf(count, first.kind, next)} waiting for approval`,
    since: first.createdAt,
    target: count === 1 ? ['approvals', first.id] : ['approvals'],
  }))
}

/** One line for each workflow, about its newest run. */
function failureConcerns({ runs, next }: Output<'run.list'>): Concern[] {
  return groupBy(runs, ({ workflow }) => workflow).map(({ first: { workflow, id, error, updatedAt }, count }) => ({
    state: 'failed',
    subject: workflow,
    message: `${countOf(count, 'run', next)} failed in the last 24 hours${error ? `: ${error.message}` : ''}`,
    since: updatedAt,
    target: count === 1 ? ['runs', id] : ['runs', '', { workflow, attention: 'failure' }],
  }))
}

/** With a `next` page, more items exist than were counted. */
function countOf(count: number, noun: string, next?: string): string {
  return `${next === undefined ? '' : 'At least '}${plural(count, noun)}`
}

function groupBy<Item>(items: readonly Item[], keyOf: (item: Item) => string): { first: Item; count: number }[] {
  const groups = new Map<string, { first: Item; count: number }>()
  for (const item of items) {
    const { first = item, count = 0 } = groups.get(keyOf(item)) ?? {}
    groups.set(keyOf(item), { first, count: count + 1 })
  }
  return [...groups.values()]
}
