/**
 * One run of a scenario. It starts real nodes behind fault proxies, runs the workload and the steps, heals the cluster,
 * waits for agreement, and stops. It returns a record for the checks, and evaluates nothing itself.
 */
import { spawn } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { describeError } from '../../src/model/operating-error.ts'
import { Random } from '../../src/std/random.ts'
import type { ServerPlan } from '../lib/cluster-plan.ts'
import { startLocalCluster, type LocalCluster, type LocalClusterOptions } from '../lib/local-cluster.ts'
import { StarvationWatch, starvationLines } from '../lib/starvation.ts'
import { untilHealthy } from '../lib/unreliable-servers.ts'
import { amissInMembership, amissInState, waitForAgreement } from './agreement.ts'
import { loadIsReal } from './checks.ts'
import { deedsOf } from './deeds.ts'
import { HeldCallLoad, heldCallPolicy } from './held-calls.ts'
import { readExecutions, serversFor } from './executions.ts'
import { endLeftovers, readFinals } from './finals.ts'
import { Links } from './links.ts'
import { recoveryMs } from './measures.ts'
import { hasFaults } from './node-results.ts'
import { Player } from './player.ts'
import type { Scenario } from './scenario.ts'
import { Recorder } from './timeline.ts'
import type { Convergence, FinalNode, History, Run, Weakening, Workload, WorkloadOptions } from './types.ts'
import { createWorkload, usualPaceMs } from './workload.ts'

const serversMs = 120_000
const agreeMs = 45_000
const sameStateMs = 15_000
const recoverMs = 10_000
/** Fast enough that failure detection, and a drain under continuing load, finish within a scenario. */
const config = { gossip: { probeIntervalMs: 500, probeTimeoutMs: 250 }, node: { drainTimeoutMs: 3000 } }

export type RunOptions = {
  readonly name: string
  readonly scenario: Scenario
  readonly seed: number
  readonly weaken: Weakening | null
  /** The main.js of another build than this one. */
  readonly cli?: string
  /** Keeps the folder with its logs and data. */
  readonly isKept: boolean
  /** Called with the run's folder. */
  readonly began: (dir: string) => void
  /** Supplies the steps in place of the scenario, under a lighter workload. */
  readonly live?: (running: Running) => Promise<void>
  /** Runs the nodes as users do, with default timeouts and without fault proxies. Steps then cannot change links. */
  readonly measured?: Measured
}

export type Measured = Pick<LocalClusterOptions, 'config' | 'env'> & {
  /** Replaces the counting server. `dir` is the run's folder. */
  readonly servers?: (dir: string) => Record<string, ServerPlan>
  readonly load: Pick<WorkloadOptions, 'paceMs' | 'tools'>
}

export type Running = {
  readonly cluster: LocalCluster
  readonly player: Player
  readonly recorder: Recorder
  readonly workload: Workload
}

export async function runScenario(options: RunOptions): Promise<Run> {
  const { name, scenario, seed, weaken, isKept, measured } = options
  const dir = await mkdtemp(path.join(tmpdir(), 'quorate-partition-'))
  options.began(dir)
  const random = new Random(seed)
  const links = new Links(random.uint32())
  const recorder = new Recorder()
  const servers = measured?.servers?.(dir) ?? serversFor(dir, scenario.replicas, weaken)
  const behindProxies: Partial<LocalClusterOptions> = {
    env: { QUORATE_CLUSTER_RELAY: String(scenario.hasRelays === true) },
    config: scenario.approvals === undefined ? config : { ...config, policies: [heldCallPolicy] },
    async fronted(plans) {
      await Promise.all(plans.map(({ id, fronts }) => links.add(id, fronts)))
      await Promise.all(scenario.joining.map((id) => links.setRunning(id, false)))
    },
  }
  const startup = new StarvationWatch([])
  const cluster = await startLocalCluster({
    dir,
    nodes: scenario.nodes,
    joiners: scenario.joining.length,
    servers,
    ...(options.cli === undefined ? {} : { cli: options.cli }),
    ...(measured === undefined ? behindProxies : { config: measured.config ?? {}, env: measured.env ?? {} }),
  }).catch(async (error: unknown) => {
    await links.close()
    throw withStarvation(error, startup)
  })
  startup.stop()
  if (measured !== undefined) for (const { id } of cluster.nodes) await links.add(id, [])
  const starvation = new StarvationWatch([...cluster.nodes, ...cluster.joiners])
  let played: Played
  let leaked: Run['leftovers']
  try {
    played = await play({ ...options, servers, cluster, links, recorder, random, starvation })
  } catch (error) {
    throw withStarvation(error, starvation)
  } finally {
    leaked = (await cluster.stop()).map(({ pid }) => ({ pid, of: 'a node' }))
    await links.close()
  }
  recorder.phase('stopped')
  if (weaken === 'leave-process') leaveProcess(dir)
  const leftovers = [...leaked, ...endLeftovers(dir)]
  const executions = await readExecutions(dir)
  if (!isKept) await rm(dir, { recursive: true, force: true })
  const { about, expectations } = scenario
  const { timeline } = recorder
  return { scenario: name, about, seed, weaken, timeline, executions, expectations, leftovers, ...played }
}

function withStarvation(error: unknown, watch: StarvationWatch): unknown {
  const lines = starvationLines(watch.stop())
  return lines.length === 0 ? error : new Error([describeError(error), ...lines].join('\n'))
}

type Played = {
  readonly machine: Run['machine']
  readonly history: History
  readonly convergence: Convergence
  readonly finals: readonly FinalNode[]
}

type PlayOptions = RunOptions & {
  readonly servers: Record<string, ServerPlan>
  readonly cluster: LocalCluster
  readonly links: Links
  readonly recorder: Recorder
  readonly random: Random
  readonly starvation: StarvationWatch
}

async function play(options: PlayOptions): Promise<Played> {
  const { scenario, seed, weaken, live, measured, servers, cluster, links, recorder, random, starvation } = options
  const watch = new AgreementWatch(recorder, () => player)
  const player: Player = new Player({
    cluster,
    links,
    recorder,
    random,
    isHealing: weaken !== 'no-heal',
    whole: (isWhole) => watch.whole(isWhole),
  })
  const load = measured?.load ?? { paceMs: live === undefined ? usualPaceMs : 2 * usualPaceMs }
  const workload = createWorkload({ seed, now: recorder.now, weaken, ...load })
  const running = { cluster, player, recorder, workload }
  // Calls to a server that is still starting would look like the effect of a fault.
  for (const [name, { placement }] of Object.entries(servers)) {
    const replicas = Math.min(placement?.replicas ?? Infinity, scenario.nodes)
    for (const node of cluster.nodes) await untilHealthy(node, name, replicas, { deadlineMs: serversMs })
  }
  await recorder.begin(cluster.node(await cluster.leader()))
  for (const node of cluster.nodes) recorder.follow(node)
  workload.start(() => player.targets())
  const held = new HeldCallLoad(scenario.approvals ?? 0, () => player.targets(), new Random(seed))
  let history: History | null = null
  try {
    const steps = live === undefined ? player.play(scenario) : live(running)
    await Promise.all([steps, weaken === 'lost-process' ? loseOne(player, scenario) : null])
    await player.settle()
    const { amiss, tookMs } = await watch.agreed()
    await waitForRecovery(running)
    history = await workload.stop()
    recorder.phase('workload-stopped')
    const undecided = await held.finish(cluster.dir)
    const members = player.members()
    const behind = await waitForAgreement(() => amissInState(members), { deadlineMs: sameStateMs, signal: null })
    const all = [...player.failures, ...links.failures, ...amiss, ...undecided, ...behind]
    const convergence = { isReached: all.length === 0, tookMs, amiss: all }
    const finals = await readFinals(members)
    return { history, convergence, finals, machine: starvation.stop() }
  } finally {
    held.stop()
    watch.stop()
    player.stopping()
    // Events during shutdown are not part of the scenario.
    await recorder.stop()
    if (history === null) await workload.stop()
  }
}

/**
 * Waits until every member has served each operation, to measure recovery, and until even a short run has enough
 * requests to check. The checks report if that never happens.
 */
async function waitForRecovery({ workload, player, recorder }: Running): Promise<void> {
  const serving = player.members().flatMap(({ id }) => (player.draining.has(id) ? [] : [id]))
  const check = (): Promise<readonly string[]> => {
    const { timeline } = recorder
    const history = workload.history()
    const hasRecovered = !hasFaults(timeline) || recoveryMs({ timeline, history, members: serving }) !== null
    const isDone = hasRecovered && loadIsReal(deedsOf(history)).isOk
    return Promise.resolve(isDone ? [] : ['clients have not got everything from every member'])
  }
  await waitForAgreement(check, { deadlineMs: recoverMs, signal: null })
}

/** Kills a node in the middle of the scenario. */
async function loseOne(player: Player, { endMs, nodes }: Scenario): Promise<void> {
  await sleep(endMs / 2)
  await player.lose(`n${nodes}`)
}

/** Starts a process that outlives the nodes and appears to belong to the run. */
function leaveProcess(dir: string): void {
  spawn(process.execPath, ['-e', 'setTimeout(() => {}, 600_000)', path.join(dir, 'left')], { stdio: 'ignore' }).unref()
}

/** Measures how long the members take to agree each time that the cluster heals. */
class AgreementWatch {
  readonly #recorder: Recorder
  readonly #player: () => Player
  #current: Watched | null = null

  constructor(recorder: Recorder, player: () => Player) {
    this.#recorder = recorder
    this.#player = player
  }

  whole(isWhole: boolean): void {
    this.stop()
    if (!isWhole) return
    this.#recorder.phase('healed')
    this.#start()
  }

  /** The result for the latest healing. */
  async agreed(): Promise<Agreed> {
    return (await (this.#current ?? this.#start()).outcome) ?? { amiss: ['it was not whole'], tookMs: 0 }
  }

  stop(): void {
    this.#current?.abort.abort()
    this.#current = null
  }

  #start(): Watched {
    const abort = new AbortController()
    const outcome = this.#watch(abort.signal).catch(() => null)
    this.#current = { abort, outcome }
    return this.#current
  }

  async #watch(signal: AbortSignal): Promise<Agreed> {
    const begunUs = this.#recorder.now()
    const check = (): Promise<readonly string[]> => {
      const player = this.#player()
      return amissInMembership({ members: player.members(), draining: player.draining })
    }
    const amiss = await waitForAgreement(check, { deadlineMs: agreeMs, signal })
    signal.throwIfAborted()
    this.#recorder.phase(amiss.length === 0 ? 'converged' : 'not-converged')
    return { amiss, tookMs: (this.#recorder.now() - begunUs) / 1000 }
  }
}

type Watched = { readonly abort: AbortController; readonly outcome: Promise<Agreed | null> }
type Agreed = Pick<Convergence, 'amiss' | 'tookMs'>
