/**
 * No status is false. Before any fault, a server that claims to serve answers, and one that does not says why. An alert
 * or a warning never comes before its cause. `health.ts` checks the verdict, and `liveness.ts` that alerts and problems end
 * after the faults.
 */
import { stopsFirst } from '../options.ts'
import type { Stage } from '../stage.ts'
import { moves, outages, replacements } from '../troubles.ts'
import { adminKey } from '../world/cluster.ts'
import { isExempt } from './exemptions.ts'
import { falseVerdicts, MachineRecord, type Truth } from './health.ts'
import { isLossNotice } from './promises.ts'
import type { History } from '../history.ts'

/** How long a status may lag behind the truth. */
const lagMs = 20_000

/** Asks the nodes in turn, until the returned function is called. */
export function watchStatus(stage: Stage): () => Promise<void> {
  const state = { isOver: false }
  const explainedAt = new Map<string, number>()
  const truth: Truth = {
    cluster: stage.cluster,
    machines: new MachineRecord(stage.cluster),
    wasUnsettled: (id, since) =>
      stage.inTransit.has(stage.cluster.machine(id)) ||
      stage.troubles.between(since, Infinity, ['members'], id) ||
      stage.troubles.between(since, Infinity, ['starve']),
    // A leader that is told to stop hands over while it still runs.
    mayHaveElected: (since) => stage.troubles.between(since, Infinity, [...moves, 'down']),
    mayBeClosed: (id, since) => stage.troubles.between(since, Infinity, [...moves, 'down'], id),
  }
  const watching = (async () => {
    for (; !state.isOver; await stage.cluster.time.sleep(3000)) {
      const options = { machine: stage.entrance(), timeoutMs: 1000 }
      const { servers = [] } = stage.hasHadFaults
        ? {}
        : (await stage.send(adminKey, 'GET /servers', undefined, options)).body
      for (const view of servers) if (stage.server(view.name)) checkServer(stage, view, explainedAt)
      const { body } = await stage.send(adminKey, 'GET /status', undefined, options)
      checkClaims(stage, body)
      for (const detail of falseVerdicts(truth, body)) stage.cluster.violate('status', detail)
    }
    truth.machines.stop()
  })()
  return () => ((state.isOver = true), watching)
}

/** Whether the server, and not the caller's rights, a limit or a lost state, has failed the call. */
const isServerFailure = (stage: Stage, call): boolean =>
  call.error !== undefined &&
  !isLossNotice(call) &&
  call.client.person.revokedAt === undefined &&
  !isExempt(stage, 'refusedCall', call, { isCounted: false })

/**
 * Whether a server's view explains failing calls. A personal server takes calls while the accounts may be at fault, and
 * says so.
 */
export function givesReason({ isServing, problem, replicas }): boolean {
  if (!isServing) return Boolean(problem)
  return replicas.every(
    (each) => !each.isServing || /^no account is connected|circuit breaker is open/.test(each.reason),
  )
}

function checkServer(stage: Stage, view, explainedAt: Map<string, number>): void {
  const { name, isServing } = view
  const { cluster, troubles } = stage
  const now = cluster.time.elapsed
  if (givesReason(view)) explainedAt.set(name, now)
  for (const { server, calls, kind } of stage.clients.filter(Boolean)) {
    if (server !== name) continue
    const streak = calls.slice(calls.findLastIndex((call) => !isServerFailure(stage, call)) + 1)
    const counted = streak.filter(
      ({ began }) => began > (explainedAt.get(name) ?? 0) && !troubles.between(began, now, ['idle']),
    )
    if (counted.length < 3 || counted.at(-1).began - counted[0].began < lagMs) continue
    const claim = isServing ? 'claims to serve' : 'gives no reason'
    cluster.violate(
      'status',
      `server ${name} ${claim}, but a ${String(kind)} client gets ${JSON.stringify(counted.at(-1).error)}`,
    )
    explainedAt.set(name, Infinity)
  }
}

function checkClaims(stage: Stage, { node, alerts = [], warnings = [], links = [], verdict }): void {
  for (const { subject, message } of verdict?.problems ?? [])
    if (/recent tool calls/.test(message) && !mayFailAllCalls(stage, subject, stage.cluster.time.elapsed))
      stage.cluster.violate('false-alert', `${node} warns: ${String(message)}`)
  for (const { from, to, message } of links)
    if (!mayBeListedAsCut(stage, from, to)) stage.cluster.violate('false-alert', `${node} says: ${String(message)}`)
  for (const alert of alerts)
    if (!(alertCauses[alert.rule]?.(stage, alert.subject, node) ?? false))
      stage.cluster.violate('false-alert', `${node} shows the alert ${alert.rule}: ${alert.message}`)
  for (const warning of warnings)
    if (!warningCauses.some(([pattern, holds]) => pattern.test(warning) && holds(stage)))
      stage.cluster.violate('false-alert', `${node} warns: ${String(warning)}`)
}

/** A node that is down or frozen explains no broken link. It only delays the news of a repair. */
function mayBeListedAsCut({ cluster, troubles }: Stage, from: string, to: string): boolean {
  const since = cluster.time.elapsed - lagMs
  return cluster.network.wasCutSince(
    from,
    to,
    troubles.between(since, Infinity, ['down', 'freeze']) ? since - lagMs : since,
  )
}

const after =
  (...kinds: string[]) =>
  ({ troubles }: Stage): boolean =>
    troubles.hasBegun(kinds)
const callsOf = ({ calls }: Pick<History, 'calls'>, server: string) =>
  calls.filter(({ client }) => server.startsWith(client.server))
const lacksProgram = ({ plan }: Stage): boolean => plan.servers.some(({ start }) => start === 'one-machine')
const hasRevoked = ({ calls }: Stage): boolean => calls.some(({ client }) => client.person.revokedAt !== undefined)

/**
 * A process that ends during its canary phase fails a reload, whatever has ended it. A personal server has that phase
 * also on a node that lacks its program, because its replica there has not failed while the accounts may be at fault.
 */
function mayFailReload({ hasHadFaults, plan, troubles }: Stage): boolean {
  const cannotStart = ({ source, credential, start }): boolean =>
    source === 'file' && credential === 'personal' && start === 'one-machine'
  return (hasHadFaults || plan.servers.some(cannotStart)) && troubles.hasBegun(['reload'])
}

/** A step fails on lost state, on a refusal by a policy or a limit, and with its caller's key. */
function mayStopRun(stage: Stage): boolean {
  const mayRefuse = stage.plan.servers.some(({ policy, room, sleep }) => policy !== 'none' || room === 'tight' || sleep)
  return (
    stage.hasHadFaults || mayRefuse || lacksProgram(stage) || hasRevoked(stage) || stage.troubles.hasBegun(replacements)
  )
}

function mayBeDown(stage: Stage, server: string): boolean {
  const options = stage.server(server[0])
  if (stage.hasHadFaults || options.start === 'one-machine') return true
  const hasSlowGaps = stopsFirst(options) && options.start === 'slow' && stage.troubles.hasBegun(replacements)
  return hasSlowGaps || callsOf(stage, server).some((call) => isServerFailure(stage, call))
}

/**
 * Five calls must have failed over a minute, and none of the nodes that hear each other may have had a success since.
 * A client sees the outcome of a call later than its server's node does, so the minute is measured generously.
 */
export function mayFailAllCalls(history: History, server: string, now: number): boolean {
  const calls = callsOf(history, server).filter(({ tool }) => tool !== 'repeat')
  const isKnownSuccess = ({ error, process, began, ended }): boolean =>
    error === undefined &&
    process?.server === server &&
    ended < now - lagMs &&
    !history.troubles.between(began, now, outages)
  const failed = calls.slice(calls.findLastIndex(isKnownSuccess) + 1).filter(({ error }) => error !== undefined)
  return failed.length >= 5 && now - Math.min(...failed.map(({ began }) => began)) >= 60_000
}

/** If the node that admits a new member dies before it answers, that member is listed before it runs. */
function wasJoinDelayed({ cluster, troubles }: Stage, id: string): boolean {
  const timeOf = (name: string) => cluster.lines.find(({ node, event }) => node === id && event === name)?.at
  const joinedAt = timeOf('joining')
  return joinedAt !== undefined && troubles.between(joinedAt, timeOf('node-started') ?? Infinity, outages)
}

/** What must have happened before each alert. An alert that is not listed has no cause in these seeds. */
const alertCauses = {
  no_quorum: after(...outages),
  node_down: (stage, subject, observer) =>
    [subject, observer].some((node) => stage.troubles.hasBegun(outages, node)) || wasJoinDelayed(stage, subject),
  link_down: (stage, subject) => mayBeListedAsCut(stage, subject.split('/')[0], subject.split('/')[1]),
  data_at_risk: after(...outages, 'members'),
  clock_skew: after('clock'),
  server_down: mayBeDown,
  server_calls_failing: (stage, server) => mayFailAllCalls(stage, server, stage.cluster.time.elapsed),
  high_latency: (stage, server) =>
    stage.troubles.hasBegun([...outages, 'greed']) ||
    callsOf(stage, server).some(({ began, ended }) => ended - began > 4000),
  processes_evicted: (stage, server) => stage.server(server)?.room === 'tight',
  reload_failed: mayFailReload,
  approval_pending: (stage) => stage.hasApprovals,
  run_failed: (stage, workflow) => mayStopRun(stage) || stage.forbiddenWorkflows.has(workflow),
  // A step that was running when a question was dismissed has an unknown outcome.
  run_stuck: (stage) => mayStopRun(stage) || stage.hasDismissedQuestion,
}

const warningCauses: [RegExp, (stage: Stage) => boolean][] = [
  [/feature level/, ({ plan }) => plan.heldAt !== null],
  [/even number of voters/, after(...outages, 'members')],
  [
    /^the drain of \w+ cannot finish/,
    (stage) => stage.hasHadFaults || lacksProgram(stage) || stage.troubles.hasBegun(['bad-update']),
  ],
  [/the new definition of \S+ has failed/, mayFailReload],
  [/clock|^log time is up to/, after('clock')],
  [/^only the lost file of/, (stage) => stage.hasHadFaults && stage.troubles.hasBegun(['policy'])],
  [/polic|differs between nodes/, after(...outages, 'reload')],
  [/stored|cop(?:y|ies)|unreachable|not reachable|autopilot/, after(...outages, 'members')],
]
