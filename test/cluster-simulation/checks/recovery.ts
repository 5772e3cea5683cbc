/** Once the faults have ended, everything recovers without a person, unless an outcome is truly unknown. */
import type { Stage } from '../stage.ts'
import { decide } from '../users.ts'
import { adminKey } from '../world/cluster.ts'
import { needlessProcess } from './processes.ts'
import { isLossNotice } from './promises.ts'
import { givesReason } from './status.ts'

/** It covers the longest backoff of a server that has failed to start. */
const recoveryMs = 180_000

/** Waits until the probe names no problem. */
async function require(
  { cluster, troubles }: Stage,
  probe: () => Promise<string | undefined> | string | undefined,
): Promise<void> {
  let problem
  // Two wrong clocks can be a majority. A step that is stamped with their time waits until it has come.
  const withinMs = recoveryMs + (troubles.count('clock') >= 2 ? 720_000 : 0)
  if (!(await cluster.time.until(async () => (problem = await probe()) === undefined, withinMs, 1000)))
    cluster.violate('recovery', problem)
}

const get = async (stage: Stage, path: string) => (await stage.send(adminKey, `GET ${path}`)).body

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
  const servers = plan.servers.map(({ name, start, room }) =>
    require(stage, async () => {
      const view = await get(stage, `/servers/${name}`)
      const { rollout } = view
      // Its only machine may have left, or never get the server back.
      if (start === 'one-machine' && givesReason(view)) return undefined
      if (rollout?.status === 'running') return `the rollout of ${name} has not ended: ${rollout.reason}`
      // Users who outnumber the room evict each other, so a notice of that may be all that one of them gets.
      const isAnswered = (call) => !call.error || (room === 'tight' && isLossNotice(call))
      const isServed = ({ calls }) => calls.some((call) => call.began >= healedAt && isAnswered(call))
      const client = stage.clients.find((each) => each?.server === name && !isServed(each))
      return client && `a ${client.kind} client of ${name} still gets ${JSON.stringify(client.calls.at(-1)?.error)}`
    }),
  )
  const schedule = require(stage, () =>
    !plan.hasSagas || stage.lastTickAt > healedAt + 3000 ? undefined : 'the schedule does not fire')
  await Promise.all([...nodes, ...servers, schedule])
  await require(stage, () => needlessProcess(stage))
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
    const [booking] = stage.bookings
    return booking && `a saga has not cancelled its ${booking}`
  })
}

async function mayStayOpen(stage: Stage, { id, workflow, status }): Promise<boolean> {
  if (workflow === 'tick') return status !== 'paused'
  if (workflow === 'saga' || workflow === 'leg') return false
  const steps = Object.values<{ status: string; tool: string }>((await get(stage, `/runs/${id}`)).steps ?? {})
  const lacksProgram = ({ tool }) => stage.server(tool[0]).start === 'one-machine'
  return steps.some((step) => step.status === 'unknown' || lacksProgram(step))
}
