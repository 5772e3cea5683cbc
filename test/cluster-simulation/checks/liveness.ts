/** Liveness: once the faults have ended, everything recovers without a person, unless an outcome is truly unknown. */
import { describeProcess } from '../history.ts'
import { versionOf } from '../scripts.ts'
import type { Stage } from '../stage.ts'
import { decide } from '../users.ts'
import { adminKey } from '../world/cluster.ts'
import type { Machine } from '../world/machine.ts'
import { isExempt } from './exemptions.ts'
import { needlessProcess, ownAnswers } from './processes.ts'
import { givesReason } from './status.ts'
import { staleAnswers } from './versions.ts'
import { openBookings } from './workflows.ts'

/** It covers the longest backoff of a server that has failed to start. */
const recoveryMs = 180_000
const wrongClocksMs = 720_000
const revocationMs = 5000
/** These alerts describe the present, so they must end with their causes. */
const passingAlerts = new Set(['no_quorum', 'node_down', 'data_at_risk', 'clock_skew'])

/** Waits until the probe names no problem. */
async function require(stage: Stage, probe: () => Promise<string | undefined> | string | undefined): Promise<void> {
  let problem
  const endsWithin = (ms: number) =>
    stage.cluster.time.until(async () => (problem = await probe()) === undefined, ms, 1000)
  if (await endsWithin(recoveryMs)) return
  if (isExempt(stage, 'slowRecovery') && (await endsWithin(wrongClocksMs))) return
  stage.cluster.violate('recovery', problem)
}

/** Each client ends with a read, which shows the safety checks what has survived. */
const isPlainRead = (call): boolean => call.tool === 'get' && !call.error && !call.isNotice

/** Whether the server has clients, and the last call of each has succeeded. */
function isAnswering({ clients }: Stage, server: string): boolean {
  const last = clients.filter((each) => each?.server === server).map(({ calls }) => calls.at(-1))
  return last.length > 0 && last.every((call) => call !== undefined && !call.error)
}

const get = async (stage: Stage, path: string) => (await stage.send(adminKey, `GET ${path}`)).body

/** Before any fault, an update and a revocation must take effect soon. A later change would hide that they have not. */
export function checkChanges(stage: Stage): void {
  const { cluster } = stage
  for (const detail of staleAnswers(stage)) cluster.violate('version', detail)
  const late = ownAnswers(stage).find(
    ({ client, process }) =>
      Math.min(process.closedAt, process.exitedAt, cluster.time.elapsed) > client.person.revokedAt + revocationMs,
  )
  if (late)
    cluster.violate(
      'revocation',
      `${describeProcess(late.process)} outlived its user's key by ${revocationMs / 1000} s`,
    )
}

/** While the users still call. */
export async function checkRecovery(stage: Stage): Promise<void> {
  const { cluster, plan } = stage
  const healedAt = cluster.time.elapsed
  const nodes = cluster.machines.map((machine) =>
    require(stage, async () => {
      const { status, text } = await stage.send(adminKey, `PUT /kv/${machine.id}`, { value: 1 }, { machine })
      return status < 300 && status > 0 ? undefined : `${machine.id} takes no write: ${text}`
    }),
  )
  const servers = plan.servers.map(({ name }) =>
    require(stage, async () => {
      const view = await get(stage, `/servers/${name}`)
      const { rollout } = view
      if (givesReason(view) && isExempt(stage, 'unservedServer', { server: name })) return undefined
      if (rollout?.status === 'running') return `the rollout of ${name} has not ended: ${rollout.reason}`
      const isServed = ({ calls }): boolean => {
        const since = calls.filter(({ began }) => began >= healedAt)
        return since.some(isPlainRead) || isExempt(stage, 'unservedClient', { server: name, calls: since })
      }
      const client = stage.clients.find((each) => each?.server === name && !isServed(each))
      return client && `a ${client.kind} client of ${name} still gets ${JSON.stringify(client.calls.at(-1)?.error)}`
    }),
  )
  const schedule = require(stage, () =>
    !plan.hasSagas || stage.lastTickAt > healedAt + 3000 ? undefined : 'the schedule does not fire')
  await Promise.all([...nodes, ...servers, schedule])
  await require(stage, () => needlessProcess(stage) ?? outdatedProcess(stage) ?? revokedSession(stage))
  await require(stage, async () => {
    const problems = await Promise.all(cluster.machines.map((machine) => lastingProblem(stage, machine)))
    return problems.find(Boolean)
  })
}

/** Every node has taken a write by now, so none may still say that it is unavailable. */
async function lastingProblem(stage: Stage, machine: Machine): Promise<string | undefined> {
  const { alerts, verdict } = (await stage.send(adminKey, 'GET /status', undefined, { machine })).body
  const problem = verdict?.problems.find(
    ({ kind, subject, severity }) => severity === 'critical' && (kind !== 'server' || isAnswering(stage, subject)),
  )
  if (problem) return `the verdict of ${machine.id} still says: ${problem.message}`
  const alert = alerts?.find(({ rule }) => passingAlerts.has(rule))
  return alert && `the alert ${alert.rule} does not end on ${machine.id}: ${alert.message}`
}

function outdatedProcess({ plan, cluster, versions }: Stage): string | undefined {
  const stale = plan.servers
    .flatMap(({ name }) => cluster.processesOf(name))
    .find((process) => (versions.get(process.server) ?? versionOf(process)) !== versionOf(process))
  return stale && `${stale.server} still runs version ${versionOf(stale)} on ${stale.machine.id}`
}

function revokedSession({ cluster, revokedSessions }: Stage): string | undefined {
  const open = revokedSessions.find((id) => cluster.machines.some(({ parts }) => parts?.sessions.find(id)))
  return open && `the session ${open} outlives its key`
}

/** After the users have stopped. */
export async function checkRuns(stage: Stage): Promise<void> {
  await require(stage, async () => {
    await decide(stage)
    for (const status of ['paused', 'compensation-failed', 'compensating', 'queued', 'running', 'waiting']) {
      const { runs } = await get(stage, `/runs?status=${status}&limit=1000`)
      if (runs === undefined) return 'the runs cannot be listed'
      for (const run of runs)
        if (!(await mayStayOpen(stage, run)))
          return `a run of ${run.workflow} stays ${status}: ${run.id} ${run.error?.message ?? ''}`
    }
    const [booking] = openBookings(stage)
    return booking && `a saga has not cancelled its ${booking}`
  })
}

async function mayStayOpen(stage: Stage, { id, status }): Promise<boolean> {
  const steps = Object.values((await get(stage, `/runs/${id}`)).steps ?? {})
  return isExempt(stage, 'openRun', { status, steps })
}
