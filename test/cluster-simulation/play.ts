/**
 * Plays one plan on a simulated cluster of real nodes. Users call throughout, while
 *
 * 1. planned changes overlap;
 * 2. unless the seed is quiet, faults overlap with each other and with further changes, and the servers show their
 *    flaws;
 * 3. the faults end, and everything must recover;
 * 4. all nodes are stopped.
 *
 * The checks ask three questions. Safety holds always (`checks/safety.ts`), and liveness after healing
 * (`checks/liveness.ts`). That no call fails or waits is asked only of quiet seeds (`checks/planned.ts`).
 */
import { createHash } from 'node:crypto'
import { checkChanges, checkRecovery, checkRuns } from './checks/liveness.ts'
import { disturbedCalls } from './checks/planned.ts'
import { safetyChecks } from './checks/safety.ts'
import { watchStatus } from './checks/status.ts'
import { pairsOf } from './coverage.ts'
import { events, faultNames } from './events.ts'
import { relayOneLink } from './machines.ts'
import { aimAt } from './moments.ts'
import type { Plan } from './plan.ts'
import { Stage } from './stage.ts'
import { readStores, startSaga } from './stores.ts'
import { defineSagas, lookAround, startUsers } from './users.ts'
import { SeededRandom } from './world/time.ts'

/** Web Crypto works in a thread pool, which the list of active resources does not show. */
Object.defineProperty(globalThis.crypto, 'subtle', {
  get() {
    throw new TypeError('Web Crypto would make the run depend on the machine')
  },
})

/** Of simulated time. Most plans take two or three minutes. */
const playMsMax = 30 * 60_000

export async function play(plan: Plan) {
  const stage = new Stage(plan)
  const { cluster, calls } = stage
  const onCrash = (error): void => void cluster.time.crashes.push(error?.stack ?? String(error))
  process.on('uncaughtException', onCrash).on('unhandledRejection', onCrash)
  // What follows a broken promise says little, and a cluster that does not recover takes long to show it.
  const broken = async (): Promise<void> => {
    const problems = () => cluster.violations.length + cluster.time.crashes.length
    if (!(await cluster.time.until(problems, playMsMax, 1000))) cluster.violate('stuck', 'the plan has not ended')
  }
  await cluster.time
    .run(() => Promise.race([act(stage), broken()]), { isSealed: true })
    .catch((error) => cluster.violate('stuck', error.stack))
  for (const machine of cluster.machines) machine.kill()
  await new Promise((resolve) => setImmediate(resolve))
  process.off('uncaughtException', onCrash).off('unhandledRejection', onCrash)

  for (const crash of cluster.time.crashes) cluster.violate('crash', crash)
  for (const { level, event, fields } of cluster.lines)
    if (
      level === 'error' &&
      /invariant|TypeError|internal error|ENOTDIR/i.test(JSON.stringify(fields)) &&
      event !== 'violation'
    )
      cluster.violate('crash', `${event} ${JSON.stringify(fields)}`)
  for (const [check, find] of Object.entries(safetyChecks))
    for (const detail of find(stage)) cluster.violate(check, detail)

  const hash = createHash('sha256')
  for (const { at, node, event } of cluster.lines) hash.update(`${at} ${node} ${event}\n`)
  for (const { text, error } of calls) hash.update(`${String(text ?? error.code)}\n`)
  const counts = {
    'simulated s': cluster.time.elapsed / 1000,
    events: plan.planned.length + plan.mixed.length,
    'aimed faults': cluster.lines.filter(({ event }) => event === 'moment-hit').length,
    tunnels: cluster.network.tunnelsOpened,
    calls: calls.length,
    'failed calls': calls.filter(({ error }) => error).length,
  }
  return {
    violations: cluster.violations,
    lines: cluster.lines,
    pairs: [...stage.pairs],
    counts,
    history: stage,
    hash: hash.digest('hex').slice(0, 16),
  }
}

async function act(stage: Stage): Promise<void> {
  const { cluster, plan } = stage
  await stage.setUp()
  const wire = plan.hasRelay ? await relayOneLink(stage) : null
  const stopWatching = watchStatus(stage)
  const stopUsers = startUsers(stage)
  const seats = plan.users.flatMap(({ clients }) => clients).length
  // Until every user has a process, and has written to it.
  await cluster.time.until(() => stage.clients.filter(({ calls }) => calls.length > 0).length === seats, 30_000)
  const settledAt = cluster.time.elapsed

  await happen(stage, plan.planned)
  await cluster.time.sleep(5000)
  checkChanges(stage)
  await lookAround(stage)

  if (!plan.isQuiet) {
    if (plan.hasSagas) await defineSagas(stage)
    stage.faultsBeganAt = cluster.time.elapsed
    stage.areFlawsOn = true
    await happen(stage, plan.mixed)
    stage.areFlawsOn = false
  }
  await wire?.repaired
  await checkRecovery(stage)
  stage.recoveredAt = cluster.time.elapsed
  await lookAround(stage)
  await stopUsers()
  if (plan.isQuiet) for (const detail of disturbedCalls(stage, settledAt)) cluster.violate('planned', detail)
  await checkRuns(stage)
  await readStores(stage)
  await stopWatching()
  await Promise.all(cluster.machines.map((machine) => machine.terminate()))
}

async function happen(stage: Stage, planned: Plan['planned']): Promise<void> {
  const { cluster } = stage
  const play = async ({ name, seed, aim }): Promise<void> => {
    const note = (event: string): void => cluster.record({ node: '', level: 'info', event, fields: { name } })
    const meet = (servers): void =>
      servers.forEach((server) => pairsOf(stage.plan, server, name).forEach((pair) => stage.pairs.add(pair)))
    const random = new SeededRandom(seed)
    // The event meets sagas at any of their steps.
    if (stage.plan.hasSagas && stage.areFlawsOn && aim === undefined) {
      void startSaga(stage)
      await cluster.time.sleep(random.below(400))
    }
    note('event-began')
    const context = { stage, random, meet }
    await (aim === undefined ? events[name](context) : aimAt(aim, context, events[name]))
    note('event-ended')
  }
  let faults = Promise.resolve()
  const begin = (event): Promise<void> =>
    stage.plan.hasSingleFaults && faultNames.includes(event.name)
      ? (faults = faults.then(() => play(event)))
      : play(event)
  await Promise.all(planned.map((event) => cluster.time.sleep(event.at).then(() => begin(event))))
}
