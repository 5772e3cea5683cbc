/** A server that claims to serve answers, and one that does not says why. No warning or alert is false. */
import type { Stage } from '../stage.ts'
import { outages } from '../troubles.ts'
import { adminKey } from '../world/cluster.ts'
import { isLossNotice } from './promises.ts'

/** How long a status may lag behind the truth. It covers a failure detection, an election and the evaluation of alerts. */
const lagMs = 20_000

/** Asks the nodes in turn, until the returned function is called. */
export function watchStatus(stage: Stage): () => Promise<void> {
  const state = { isOver: false }
  const lastExcuses = new Map<string, number>()
  const watching = (async () => {
    for (; !state.isOver; await stage.cluster.time.sleep(3000)) {
      const options = { machine: stage.entrance(), timeoutMs: 1000 }
      const { servers = [] } = (await stage.send(adminKey, 'GET /servers', undefined, options)).body
      for (const view of servers) if (stage.server(view.name)) checkServer(stage, view, lastExcuses)
      checkClaims(stage, (await stage.send(adminKey, 'GET /status', undefined, options)).body)
    }
  })()
  return () => ((state.isOver = true), watching)
}

/** Whether a policy or a limit that the seed has set explains the call's error. */
export const isRefusedByRule = (stage: Stage, { client, error, isRisky, first }): boolean =>
  ((first?.isRisky ?? isRisky) && error.code === 'denied') ||
  (stage.server(client.server).room === 'tight' && /raise isolatedMax/.test(error.message))

/** Whether the server, and not the caller's rights, a limit or a lost state, has failed the call. */
const isServerFailure = (stage: Stage, call): boolean =>
  call.error !== undefined &&
  !isLossNotice(call) &&
  call.client.person.revokedAt === undefined &&
  !isRefusedByRule(stage, call)

/** Whether a server's view explains failing calls. A personal server takes calls while the accounts may be at fault, and says so. */
export function givesReason({ isServing, problem, replicas }): boolean {
  if (!isServing) return Boolean(problem)
  return replicas.every(
    (each) => !each.isServing || /^no account is connected|circuit breaker is open/.test(each.reason),
  )
}

function checkServer(stage: Stage, view, lastExcuses: Map<string, number>): void {
  const { name, isServing } = view
  const { cluster, troubles } = stage
  const now = cluster.time.elapsed
  if (givesReason(view)) lastExcuses.set(name, now)
  // A server that hangs now and then fails every client in turn, so only the time since its last answer counts.
  if (stage.server(name).flaw === 'hangs') {
    const answeredAt = stage.calls.findLast(({ process }) => process?.server === name)?.ended ?? 0
    lastExcuses.set(name, Math.max(answeredAt, lastExcuses.get(name) ?? 0))
  }
  for (const { server, calls, kind } of stage.clients.filter(Boolean)) {
    if (server !== name) continue
    const streak = calls.slice(calls.findLastIndex((call) => !isServerFailure(stage, call)) + 1)
    const counted = streak.filter(
      ({ began }) =>
        began > (lastExcuses.get(name) ?? 0) && !troubles.between(began, now, [...outages, 'clock', 'idle']),
    )
    if (counted.length < 3 || counted.at(-1).began - counted[0].began < lagMs) continue
    const claim = isServing ? 'claims to serve' : 'gives no reason'
    cluster.violate(
      'status',
      `server ${name} ${claim}, but a ${String(kind)} client gets ${JSON.stringify(counted.at(-1).error)}`,
    )
    lastExcuses.set(name, Infinity)
  }
}

function checkClaims(stage: Stage, { node, alerts = [], warnings = [] }): void {
  for (const alert of alerts)
    if (!(alertGrounds[alert.rule]?.(stage, alert.subject, node) ?? false))
      stage.cluster.violate('false-alert', `${node} shows the alert ${alert.rule}: ${alert.message}`)
  for (const warning of warnings)
    if (!warningGrounds.some(([pattern, holds]) => pattern.test(warning) && holds(stage, warning)))
      stage.cluster.violate('false-alert', `${node} warns: ${String(warning)}`)
}

const recently = ({ troubles }: Stage, kinds: string[], node?: string): boolean => troubles.within(lagMs, kinds, node)
const callsSince = ({ calls, cluster }: Stage, server: string, ms: number) =>
  calls.filter(({ client, ended }) => server.startsWith(client.server) && ended > cluster.time.elapsed - ms)

/** A process that ends during its trial fails a reload, whatever has ended it. */
const mayFailReload = ({ troubles, plan }: Stage): boolean =>
  troubles.within(Infinity, ['reload']) &&
  (troubles.within(Infinity, ['crash']) ||
    plan.servers.some(({ source, flaw }) => source === 'file' && ['crashes', 'hangs'].includes(flaw)))

/** A slow server that stops before it starts is down for longer than the alert waits, if one move or update follows another. */
function hasStoppedTwice(stage: Stage, server: string): boolean {
  const { exclusive, volume, start } = stage.server(server) ?? {}
  const { lines, time } = stage.cluster
  const stops = lines.filter(
    ({ at, event, fields }) =>
      /^replica-(?:stopping|trial-starting)$/.test(event) && fields.server === server && at > time.elapsed - lagMs,
  )
  return (exclusive || volume) && start === 'slow' && stops.length >= 2
}

/** A node that stops while it joins or leaves is started again only when the operator looks at it. */
function isLeftDown({ cluster, troubles }: Stage, node: string): boolean {
  const stops = troubles.all(['down'], node)
  return troubles.within(lagMs, ['members'], node) && stops.some(({ to }) => to > cluster.time.elapsed - 3 * lagMs)
}

/** The cluster cannot know that a file would have changed if its node had not been lost. */
const missedPolicyChange = ({ troubles }: Stage, node: string): boolean =>
  troubles.all(['down', 'members'], node).some(({ from, to }) => troubles.between(from, to, ['policy']))

/** What must have been true for each alert. An alert that is not listed has no cause in these seeds. */
const alertGrounds = {
  no_quorum: (stage) => recently(stage, outages),
  node_down: (stage, subject, observer) =>
    recently(stage, outages, subject) || recently(stage, outages, observer) || isLeftDown(stage, subject),
  data_at_risk: (stage) => recently(stage, [...outages, 'members']),
  clock_skew: ({ troubles }) => troubles.within(60_000, ['clock']),
  server_down: (stage, server) =>
    recently(stage, [...outages, 'crash', 'bad-update']) ||
    stage.server(server[0])?.start === 'one-machine' ||
    hasStoppedTwice(stage, server) ||
    callsSince(stage, server, 60_000).some((call) => isServerFailure(stage, call)),
  // The clients of a server see its calls, but nobody here sees those of the sagas.
  high_latency: (stage, server) =>
    stage.troubles.within(90_000, [...outages, 'greed']) ||
    callsSince(stage, server, 90_000).some(({ began, ended }) => ended - began > 4000),
  processes_evicted: (stage, server) =>
    stage.server(server)?.room === 'tight' &&
    stage.cluster.lines.some(({ event, fields }) => event === 'process-evicted' && fields.server === server),
  reload_failed: mayFailReload,
  approval_pending: (stage) => stage.hasApprovals,
  run_failed: (stage, workflow) =>
    workflow === 'saga' ||
    stage.troubles.within(Infinity, outages) ||
    stage.calls.some((call) => call.error) ||
    // A caller whose key was revoked no longer sees the end of its run.
    stage.cluster.lines.some(
      ({ event, fields }) => event === 'run-finished' && fields.workflow === workflow && fields.status === 'failed',
    ),
  run_stuck: (stage) =>
    stage.troubles.within(Infinity, [...outages, 'crash']) ||
    stage.plan.servers.some(({ flaw }) => flaw !== 'none') ||
    // A revocation ends the process of a running step.
    stage.cluster.lines.some(({ event, fields }) => event === 'event-began' && fields.name === 'revoke'),
}

const warningGrounds: [RegExp, (stage: Stage, warning: string) => boolean][] = [
  [/feature level/, ({ plan }) => plan.heldAt !== null],
  [
    /even number of voters/,
    ({ cluster, troubles }) =>
      cluster.lines.findLast(({ event }) => event === 'raft-configuration').fields.voters.length % 2 === 0 ||
      troubles.within(60_000, [...outages, 'members']),
  ],
  [
    /^the drain of \w+ cannot finish/,
    (stage) =>
      stage.plan.servers.some(({ start }) => start === 'one-machine') ||
      stage.troubles.within(60_000, [...outages, 'crash', 'bad-update']),
  ],
  [/the new definition of \S+ has failed/, mayFailReload],
  [/clock/, ({ troubles }) => troubles.within(60_000, ['clock'])],
  // Two wrong clocks can be a majority, and log time then needs many minutes to return.
  [/^log time is up to/, ({ troubles }) => troubles.count('clock') >= 2],
  [/^only the lost file of/, (stage, warning) => missedPolicyChange(stage, /file of (\w+)/.exec(warning)[1])],
  [/polic|differs between nodes/, (stage) => recently(stage, [...outages, 'reload'])],
  [/stored|cop(?:y|ies)|unreachable|not reachable|autopilot/, (stage) => recently(stage, [...outages, 'members'])],
]
