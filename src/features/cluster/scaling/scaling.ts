import type { ConsensusStatus } from '../../../cluster/consensus/consensus.ts'
import { isMember } from '../../../cluster/raft/quorum.ts'
import type { DirectoryId, NodeId } from '../../../model/ids.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { ordinalOf } from '../../../model/cluster/pod-names.ts'
import type { Rpc } from '../../../net/peers/rpc.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { admit, admitPod, stepMs, type AdmissionOptions } from './admission.ts'
import { foundersOf, heirsOf, isSurplus, type Scale } from './core/rules.ts'

/**
 * Keeps the members of the cluster equal to the pods of a Kubernetes StatefulSet. Every pod runs this.
 *
 * The size always comes from the Kubernetes API, just before it is used. A mounted file would not do: it arrives a
 * minute late, and never in a pod that is terminating, while all surplus pods get their SIGTERM at once.
 *
 * - A pod that starts asks any member to admit it, until it has caught up. It may be new, bring the data of a former
 *   member, or have lost its disk. No data is deleted.
 * - A new cluster forms only if every pod is connected and has no data.
 * - A pod that is told to stop leaves the cluster first if the StatefulSet has shrunk below it. It runs until then, so
 *   the quorum holds however many pods go. If anything is uncertain, it stays a member.
 * - The leader removes a surplus pod that ended without leaving.
 *
 * Every change is the one that an operator would request, with the same checks of the quorum and of stored data.
 */
export class Scaling {
  readonly #options: ScalingOptions
  readonly #stopped = new AbortController()
  /** What does not work at present, by task. */
  readonly #problems = new Map<string, string>()
  #readAt = -Infinity
  #requests = 0
  #isLeaving = false

  constructor(options: ScalingOptions) {
    this.#options = options
    options.rpc.handle(admitPod, async (applicant, { from }) => {
      await admit({ ...applicant, node: from }, options)
      return null
    })
  }

  start(): void {
    void this.#repeat(() => this.#askForAdmission())
    void this.#repeat(() => this.#followSize())
  }

  stop(): void {
    this.#stopped.abort()
  }

  get warnings(): string[] {
    return [...this.#problems.values()]
  }

  /**
   * Call when the process is told to stop. Resolves when it may: at once for a restart, and after leaving for a
   * scale-down.
   */
  async leaveIfSurplus(): Promise<void> {
    const { node, ignoreHolds, clock, log } = this.#options
    const scale = await this.#readPatiently()
    if (scale === null || !isSurplus(scale, node)) return
    this.#isLeaving = true
    log.info('pod-leaving', { replicas: scale.desired })
    const deadline = clock.after(holdMs, ignoreHolds)
    await this.#repeat(
      () => this.#requestLeave(scale),
      () => this.#isMember(),
    )
    deadline.cancel()
  }

  async #repeat(pass: () => Promise<void>, goesOn = (): boolean => true): Promise<void> {
    while (!this.#stopped.signal.aborted && goesOn()) {
      await pass()
      await pause(intervalMs, { clock: this.#options.clock, signal: this.#stopped.signal })
    }
  }

  /** A node that is removing itself is needed until that has been committed. */
  #isMember(): boolean {
    const { node, status, isRemoving } = this.#options
    const { raft } = status()
    if (raft === null) return false
    return isRemoving() || isMember(raft.configuration, node)
  }

  async #askForAdmission(): Promise<void> {
    const { generation, directory, status, isCaughtUp, peers, rpc } = this.#options
    if (isCaughtUp() || this.#isLeaving) return void this.#problems.delete('admission')
    const candidates = peers()
    const peer = candidates[this.#requests++ % candidates.length]
    if (peer === undefined) return
    const { clusterId, promised } = status()
    const applicant = { generation, directory, isEmpty: clusterId === null && promised === null }
    await this.#attempt('admission', `${peer} has not admitted this node`, () =>
      rpc.request(peer, admitPod, applicant, { timeoutMs: 2 * stepMs, signal: this.#stopped.signal }),
    )
  }

  /** Reads the size while something depends on it, and otherwise rarely, to warn before a scale-down would fail. */
  async #followSize(): Promise<void> {
    const { status, setFounders, removeMember, clock, log } = this.#options
    const isUnbound = status().clusterId === null
    const isAnyAbsent = this.#absentPods().length > 0
    if (!isAnyAbsent) this.#problems.delete('removal')
    const periodMs = isUnbound ? 0 : isAnyAbsent || this.#problems.has('size') ? watchMs : checkMs
    if (clock.monotonic() < this.#readAt + periodMs) return
    const scale = await this.#read().catch(() => null)
    if (isUnbound) setFounders(scale && foundersOf(scale))
    if (scale === null) return
    this.#problems.delete('removal')
    for (const node of this.#absentPods().filter((each) => isSurplus(scale, each))) {
      await this.#attempt('removal', `${node} is no longer a pod, but cannot be removed yet`, async () => {
        await removeMember(node, stepMs)
        log.info('pod-removed', { node, replicas: scale.desired })
      })
      // The next removal needs a new reading.
      if (!this.#problems.has('removal')) {
        this.#readAt = -Infinity
        return
      }
    }
  }

  /** The members that are pods and do not run. Empty unless this node leads. */
  #absentPods(): NodeId[] {
    const { statefulSet, status, isAlive } = this.#options
    const { raft } = status()
    if (raft?.role !== 'leader') return []
    const { voters, learners } = raft.configuration
    return [...voters, ...learners].filter((node) => ordinalOf(statefulSet, node) !== null && !isAlive(node))
  }

  /** Once the request is replicated, the node's drain does the rest. */
  async #requestLeave(scale: Scale): Promise<void> {
    const { node, status, cluster, isAlive, mayVote, changeMembers, requestLeave } = this.#options
    const configuration = status().raft?.configuration
    const heir = configuration && heirsOf(scale, configuration).find((each) => isAlive(each) && mayVote(each))
    await this.#attempt('leave', 'this pod cannot leave the cluster yet', async () => {
      if (heir !== undefined) await changeMembers({ kind: 'promote', node: heir }, stepMs)
      if (cluster.state.drains().get(node) !== 'leave') await requestLeave(stepMs)
    })
  }

  /** Null if the size stays unknown, or the StatefulSet was deleted. */
  async #readPatiently(): Promise<Scale | null> {
    const { clock } = this.#options
    const untilMs = clock.monotonic() + patienceMs
    for (;;) {
      try {
        return await this.#read()
      } catch (error) {
        const isFinal = error instanceof OperatingError && error.code !== 'connection-failed'
        if (isFinal || this.#stopped.signal.aborted || clock.monotonic() >= untilMs) return null
      }
      await pause(intervalMs, { clock, signal: this.#stopped.signal })
    }
  }

  async #read(): Promise<Scale> {
    const { node, statefulSet, readScale, clock } = this.#options
    this.#readAt = clock.monotonic()
    try {
      const scale = await readScale()
      this.#problems.delete('size')
      return scale
    } catch (error) {
      const what = `${node} cannot read the size of StatefulSet ${statefulSet}, which it needs to form a cluster or to scale down`
      this.#report('size', what, error)
      throw error
    }
  }

  /** Never rejects. */
  async #attempt(task: string, what: string, run: () => Promise<unknown>): Promise<void> {
    try {
      await run()
      this.#problems.delete(task)
    } catch (error) {
      this.#report(task, what, error)
    }
  }

  #report(task: string, what: string, error: unknown): void {
    const isNew = !this.#problems.has(task)
    this.#problems.set(task, `${what}: ${describeError(error)}`)
    if (isNew && !this.#stopped.signal.aborted) this.#options.log.warn('scaling-deferred', { task, error })
  }
}

export type ScalingOptions = AdmissionOptions & {
  readonly node: NodeId
  readonly generation: number
  readonly directory: DirectoryId
  readonly readScale: () => Promise<Scale>
  readonly status: () => Pick<ConsensusStatus, 'clusterId' | 'promised' | 'raft'>
  readonly setFounders: (founders: readonly NodeId[] | null) => void
  readonly isCaughtUp: () => boolean
  /** The linked nodes that understand `admitPod`. */
  readonly peers: () => readonly NodeId[]
  readonly isAlive: (node: NodeId) => boolean
  readonly mayVote: (node: NodeId) => boolean
  readonly rpc: Rpc
  readonly removeMember: (node: NodeId, timeoutMs: number) => Promise<void>
  readonly requestLeave: (timeoutMs: number) => Promise<unknown>
  /** The drain has ended, and this node is removing itself. It then stops the node. */
  readonly isRemoving: () => boolean
  readonly ignoreHolds: () => void
  readonly clock: Clock
}

const intervalMs = 500
const watchMs = 3000
const checkMs = 60_000
/** How long a stopping pod retries an API that does not answer. */
const patienceMs = 10_000
/** How long a leaving pod waits for the replacements of its servers. The chart's grace period includes it. */
const holdMs = 120_000
