/** Restarts the node with a version that is installed already, and goes back if that fails. See install.ts. */
import { valueAt } from '../../../config/values.ts'
import { installKeys } from '../../../features/cluster/upgrades/install-keys.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { durationInWords } from '../../../std/text/duration.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { isDowngrade } from './downgrade.ts'
import { Turn, type Store } from './turn.ts'
import {
  isIndispensable,
  serverObstacle,
  upholdsQuorum,
  whyNotSpared,
  workingServers,
  type Server,
  type Status,
} from './upgrade-checks.ts'
import { Fatal, waitFor, type Wait } from './waiting.ts'

export type Release = { readonly version: string; readonly unit: string }

/** A switch that has no verdict yet. It is on disk from before the unit changes. */
export type Switch = {
  readonly node: string
  readonly to: Release
  /** `level` is the highest feature level that the release supports. */
  readonly from: Release & { readonly level: number }
  readonly servers: readonly string[]
  /** A node that an operator has drained stays so, and never reports that it is ready. */
  readonly isDrained: boolean
  /** The cluster cannot spare the node, and the operator has accepted that. */
  readonly isIndispensable: boolean
  /** Why the node is going back. */
  readonly failure?: string
}

export type Machine = {
  /** Null deletes the record. */
  record(change: Switch | null): Promise<void>
  writeUnit(text: string): Promise<void>
  /** Resolves when the node has started or failed. */
  start(verb: 'start' | 'restart'): Promise<void>
  /** The id of the node's process. Null unless it has started and still runs. */
  process(): Promise<string | null>
  /** Whether the node has started, and runs the installed version of this name. */
  runs(version: string): Promise<boolean>
  /** What the node has last logged about its failure. */
  lastErrors(): Promise<readonly string[]>
  link(version: string): Promise<void>
}

export type Cluster = {
  readonly store: Store
  /** These four ask this machine's node. */
  status(): Promise<Status>
  supportedLevel(): Promise<number>
  whyNotReady(): Promise<string | null>
  servers(): Promise<readonly Server[]>
  /** The cluster's current level, from any member. */
  featureLevel(): Promise<number>
}

export type Ports = { readonly terminal: Terminal; readonly machine: Machine; readonly cluster: Cluster }

export const limits = {
  /** For all other machines together. */
  turnMs: 2 * 3_600_000,
  spareMs: 5 * 60_000,
  readyMs: 10 * 60_000,
  /** A node may fail just after it has become ready, and load balancers need a moment to find it. */
  steadyMs: 5000,
  storeMs: 60_000,
} as const

/** The node has gone back, and runs its previous version. */
export class WentBack extends OperatingError {}

type Plan = {
  readonly node: string
  readonly to: Release
  readonly previousUnit: string
  readonly acceptsDowntime: boolean
}

export async function upgrade(ports: Ports, plan: Plan): Promise<void> {
  const { terminal, machine, cluster } = ports
  const turn = new Turn(cluster.store, plan.node)
  try {
    // A killed command may have left its hold, and this one may not get as far as releasing it.
    await dropHold(cluster, plan.node)
    await awaitTurn(ports, plan, turn)
    const change = await beginSwitch(ports, plan, turn)
    say(terminal, `restarting ${change.node} with ${change.to.version}`)
    await untilVerdict(terminal, async () => {
      await machine.start('restart')
      await conclude(ports, change)
    })
  } finally {
    await turn.release()
  }
}

/** Finishes the switch of a command that was killed. If the node was not stopped yet, it only undoes the switch. */
export async function resume(ports: Ports, change: Switch): Promise<void> {
  const { terminal, machine, cluster } = ports
  const isOnPrevious = (await machine.process()) !== null && !(await machine.runs(change.to.version))
  if (isOnPrevious && change.failure === undefined) {
    // The check that allowed the restart is out of date.
    return undo(machine, change.from.unit)
  }
  say(terminal, `finishing the interrupted upgrade of ${change.node} to ${change.to.version}`)
  const turn = new Turn(cluster.store, change.node)
  turn.keep()
  try {
    await untilVerdict(terminal, async () => {
      if (change.failure !== undefined) return goBack(ports, change, change.failure)
      await machine.writeUnit(change.to.unit)
      await machine.start('start')
      await conclude(ports, change)
    })
  } finally {
    await turn.release()
  }
}

/** For a node that runs the version already: deletes the keys that a killed command may have left. */
export async function releaseLeftovers(ports: Ports, node: string): Promise<void> {
  await releaseLevel(ports, node)
  await new Turn(ports.cluster.store, node).release()
}

async function awaitTurn({ terminal, cluster }: Ports, { node, to }: Plan, turn: Turn): Promise<void> {
  const wait = waitOf(terminal, limits.spareMs, terminal.interrupted)
  const whoHasTurn = async (): Promise<string | null> => {
    let holder = null as string | null
    const problem = await attempt(wait, async () => {
      holder = await turn.take()
      // A machine records its failure before it releases the turn, so look afterwards.
      await refuseFailedVersion(terminal, cluster.store, to.version)
    })
    if (problem !== null) throw notRestarted(node, `the cluster takes no writes: ${problem}`)
    return holder && `it is the turn of ${holder}`
  }
  const obstacle = await waitFor(whoHasTurn, { ...wait, limitMs: limits.turnMs })
  if (obstacle !== null) throw notRestarted(node, obstacle)
}

async function refuseFailedVersion(terminal: Terminal, store: Store, version: string): Promise<void> {
  const entry = await store.get(installKeys.failure(version))
  if (entry === null) return
  const [node, reason] = ['node', 'reason'].map((key) => String(valueAt(entry.value, [key])))
  throw new Fatal(
    'change-refused',
    `this node was not restarted, because ${version} has failed on ${node}: ${reason}\n${howToRetry(terminal, version)}`,
  )
}

function howToRetry({ self }: Terminal, version: string): string {
  return `to try this version again, remove the cause and run: sudo ${self} kv delete ${installKeys.failure(version)}`
}

/** Waits until the cluster can spare the node. Then it holds the level, records the switch and changes the unit. */
async function beginSwitch({ terminal, machine, cluster }: Ports, plan: Plan, turn: Turn): Promise<Switch> {
  const { node, to, previousUnit, acceptsDowntime } = plan
  const isExcused = (status: Status): boolean => acceptsDowntime && isIndispensable(status)
  const obstacleIn = (status: Status): string | null =>
    status.diskFull ? `the disk of ${node} is full` : isExcused(status) ? null : whyNotSpared(status)
  let change = null as Switch | null
  const tryToBegin = async (): Promise<string | null> => {
    // The first check only saves the writes while the node has to wait.
    const early = obstacleIn(await cluster.status())
    if (early !== null) return early
    const holder = await turn.take()
    if (holder !== null) return `it is the turn of ${holder}`
    await refuseFailedVersion(terminal, cluster.store, to.version)
    await cluster.store.put(installKeys.hold(node), { version: to.version })
    const [level, servers] = [await cluster.supportedLevel(), await cluster.servers()]
    const status = await cluster.status()
    change = {
      node,
      to,
      from: { version: status.version, unit: previousUnit, level },
      servers: workingServers(servers, node),
      isDrained: status.members.some(({ id, draining }) => id === node && draining !== 'no'),
      isIndispensable: isExcused(status),
    }
    return obstacleIn(status)
  }
  let isRecorded = false
  try {
    const obstacle = await waitFor(tryToBegin, waitOf(terminal, limits.spareMs, terminal.interrupted))
    if (obstacle !== null || change === null) throw notRestarted(node, obstacle ?? '')
    await machine.record(change)
    isRecorded = true
    await machine.writeUnit(to.unit)
    return change
  } catch (error) {
    if (isRecorded) await undo(machine, previousUnit)
    await dropHold(cluster, node)
    throw error
  }
}

async function undo(machine: Machine, previousUnit: string): Promise<void> {
  await machine.writeUnit(previousUnit)
  await machine.record(null)
}

function notRestarted(node: string, obstacle: string): Fatal {
  return new Fatal(
    'no-quorum',
    `${node} was not restarted, because ${obstacle}\nrun this command again when that has changed; to upgrade the node regardless, first run: sudo systemctl stop quorate`,
  )
}

/** Once the node is being stopped, the first interrupt does not end the command. */
async function untilVerdict(terminal: Terminal, work: () => Promise<void>): Promise<void> {
  const explain = (): void =>
    say(terminal, 'going on until the node runs one of the two versions; to leave at once, interrupt again')
  terminal.interrupted.addEventListener('abort', explain)
  try {
    await work()
  } finally {
    terminal.interrupted.removeEventListener('abort', explain)
  }
}

async function conclude(ports: Ports, change: Switch): Promise<void> {
  const { terminal, machine } = ports
  const failure = await whyFailed(ports, change, change.to.version, change.servers)
  if (failure !== null) return goBack(ports, change, failure)
  await machine.link(change.to.version)
  // After this, nothing goes back, so the level may rise.
  await machine.record(null)
  await releaseLevel(ports, change.node)
  say(terminal, describeSwitch(change))
}

export function describeSwitch({ node, from, to }: Switch): string {
  const isOlder = isDowngrade({ from: from.version, to: to.version })
  return `${isOlder ? 'downgraded' : 'upgraded'} ${node} from ${from.version} to ${to.version}`
}

/** Waits for a node that has been started. Null once it runs the version, and it and the `servers` are ready. */
async function whyFailed(
  { terminal, machine, cluster }: Ports,
  { node, isDrained }: Switch,
  version: string,
  servers: readonly string[],
): Promise<string | null> {
  let started: string | null = null
  const obstacle = async (): Promise<string | null> => {
    const process = await machine.process()
    if (process === null || process !== (started ??= process))
      throw new Fatal('internal', started === null ? 'the node did not start' : 'the node exited')
    const unready = isDrained ? null : await cluster.whyNotReady()
    if (unready !== null) return unready
    const status = await cluster.status()
    if (status.version !== version) return `the node reports version ${status.version}`
    if (status.leader === null) return 'the node knows no leader'
    return isDrained ? null : serverObstacle(await cluster.servers(), node, servers)
  }
  try {
    const last = await waitFor(obstacle, {
      ...waitOf(terminal, limits.readyMs, terminal.insisted),
      steadyMs: limits.steadyMs,
    })
    return last && `it was not ready after ${durationInWords(limits.readyMs)}: ${last}`
  } catch (error) {
    if (!(error instanceof Fatal)) throw error
    return [error.message, ...(await machine.lastErrors())].join('\n  ')
  }
}

async function goBack(ports: Ports, change: Switch, reason: string): Promise<never> {
  const { terminal, machine, cluster } = ports
  const { node, from, to } = change
  const stopOthers = (): Promise<void> =>
    cluster.store.put(installKeys.failure(to.version), { node, reason: reason.slice(0, reasonLengthMax) })
  warn(terminal, `${to.version} has failed on ${node}: ${reason}`)
  // Neither a full disk nor a cluster without this node may keep it from going back.
  await machine.record({ ...change, failure: reason }).catch(() => undefined)
  await stopOthers().catch(() => undefined)

  const isBack = (await machine.process()) !== null && !(await machine.runs(to.version))
  if (!isBack) await refuseToGoBack(ports, change)
  say(terminal, `going back to ${from.version}`)
  await machine.writeUnit(from.unit)
  if (!isBack) await machine.start('restart')
  const stillWrong = await whyFailed(ports, change, from.version, [])

  const wait = waitOf(terminal, limits.storeMs, terminal.insisted)
  const notRecorded = await attempt(wait, stopOthers)
  await machine.record(null)
  await attempt(wait, () => cluster.store.delete(installKeys.hold(node)))
  const state =
    stillWrong === null
      ? `${node} runs ${from.version} again`
      : `${from.version} has failed too: ${stillWrong}\nsee "journalctl -u quorate"`
  const others =
    notRecorded === null
      ? `the other machines will not upgrade to ${to.version}; ${howToRetry(terminal, to.version)}`
      : `stop the upgrade on the other machines, because the cluster could not record the failure: ${notRecorded}`
  throw new WentBack('internal', `the upgrade to ${to.version} has failed, and ${state}\n${others}`)
}

const reasonLengthMax = 2000

async function refuseToGoBack({ terminal, machine, cluster }: Ports, change: Switch): Promise<void> {
  const { node, from, to } = change
  const isNeeded = async (): Promise<string | null> => {
    const status = change.isIndispensable ? null : await cluster.status().catch(() => null)
    return status !== null && upholdsQuorum(status) ? `the cluster has no quorum without ${node}` : null
  }
  const obstacle = await waitFor(isNeeded, waitOf(terminal, limits.spareMs, terminal.insisted))
  if (obstacle !== null)
    throw new OperatingError(
      'no-quorum',
      `${node} still runs ${to.version}, because ${obstacle}; to go back, start the other nodes, and run this command again`,
    )
  // Only "upgrade finalize" overrides the hold. If no member answers, the hold is all there is to go by.
  const level = await cluster.featureLevel().catch(() => from.level)
  if (level <= from.level) return
  await machine.link(to.version)
  await machine.record(null)
  await dropHold(cluster, node)
  throw new OperatingError(
    'incompatible-version',
    `${node} cannot go back, because the cluster has risen to feature level ${level}, which ${from.version} does not support; see "journalctl -u quorate", and remove the cause or install a later release`,
  )
}

async function releaseLevel({ terminal, cluster }: Ports, node: string): Promise<void> {
  const wait = waitOf(terminal, limits.storeMs, terminal.insisted)
  const problem = await attempt(wait, () => cluster.store.delete(installKeys.hold(node)))
  if (problem !== null)
    throw new OperatingError(
      'no-quorum',
      `${node} runs this version, but its hold on the feature level could not be released: ${problem}; run this command again when the cluster takes writes`,
    )
}

/** Never rejects: `status` names a hold that stays behind. */
function dropHold({ store }: Cluster, node: string): Promise<void> {
  return store.delete(installKeys.hold(node)).catch(() => undefined)
}

/** Repeats `work` until it succeeds. Resolves with null, or with its last error at the limit. */
function attempt(wait: Wait, work: () => Promise<void>): Promise<string | null> {
  return waitFor(() => work().then(() => null), wait)
}

function waitOf(terminal: Terminal, limitMs: number, signal: AbortSignal): Wait {
  return { limitMs, signal, report: (obstacle) => say(terminal, `waiting: ${obstacle}`) }
}
