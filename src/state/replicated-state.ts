import { assert } from '../std/assert.ts'
import type { Clock } from '../std/clock.ts'
import type { Log } from '../std/log/log.ts'
import { lowestFeatureLevel } from '../model/cluster/feature-level.ts'
import type { ProposalId } from '../model/ids.ts'
import { OperatingError } from '../model/operating-error.ts'
import { decodeConfiguration } from '../cluster/raft/configuration.ts'
import type { Configuration, ConfigurationChange } from '../cluster/raft/configuration.ts'
import type { Entry, Index, Term } from '../cluster/raft/entry.ts'
import type { ProposalContent, RefusalReason } from '../cluster/raft/messages.ts'
import { Handover, type Leadership } from './handover.ts'
import { Intake } from './intake.ts'
import type { RestoredSnapshot } from './intake.ts'
import { LevelGate } from './level-gate.ts'
import type { CoreCommand, Logged, Tagged } from './machine/command-codec.ts'
import { featureLevelState } from './machine/feature-level.ts'
import type { ModuleChange, StateModule } from './machine/module.ts'
import type { CommandResult } from './machine/result.ts'
import type { MachineImage, RecordLists } from './machine/snapshot-codec.ts'
import type { StateMachine } from './machine/state-machine.ts'
import { moduleHandle } from './module-handle.ts'
import type { ModuleHandle } from './module-handle.ts'
import { Proposals, type Proposal } from './proposals.ts'
import { Reads } from './reads.ts'
import type { ReadStats } from './reads.ts'

/**
 * This node's copy of the replicated state. It submits proposals to consensus, applies committed entries, and resolves
 * each proposal with the result of its entry.
 *
 * Entries are applied once, in index order. A proposer gets the applied result, an error which guarantees that the
 * command never entered a log (`no-leader`, `overloaded`, `too-large`), or `outcome-unknown`.
 */
export abstract class ReplicatedState<Own extends Tagged, Lists extends RecordLists> {
  readonly #state: StateMachine<Own, Lists>
  readonly #moduleWatchers = new Set<(module: string, change: ModuleChange) => void>()
  readonly #options: ClusterOptions
  readonly #proposals: Proposals
  readonly #gate: LevelGate
  readonly #reads: Reads
  readonly #handover: Handover
  /** The term of the last applied entry. */
  #term: Term = 0
  /** The last applied configuration. Every log starts with one. */
  #configuration: Configuration | null = null
  readonly #intake: Intake<Lists>
  #changes = 0
  #restores = 0
  /** Set once the state is closed. Later proposals and reads fail with it. */
  #ended: OperatingError | null = null

  constructor(state: StateMachine<Own, Lists>, options: ClusterOptions) {
    const { requestReadIndex, submit, nextId, clock } = options
    const handover = new Handover(clock)
    this.#options = options
    this.#state = state
    this.#handover = handover
    this.#proposals = new Proposals({ submit, nextId, handover, clock, term: () => this.#term })
    this.#gate = new LevelGate({
      isReached: () => state.featureLevel >= lowestFeatureLevel,
      propose: (proposal) => this.#propose(proposal),
      raise: (title, timeoutMs) => this.#raise(title, timeoutMs),
      clock,
    })
    this.#reads = new Reads({ requestReadIndex, handover, clock, appliedIndex: () => this.#state.appliedIndex })
    this.#intake = new Intake({
      state: this.#state,
      apply: (entries) => this.#apply(entries),
      restored: (...restored) => this.#restored(...restored),
      malformed: ({ index }, why) =>
        this.#halt(new OperatingError('storage-failed', `restore the snapshot at ${index}: ${why}`)),
      clock,
    })
  }

  module<Module extends StateModule>(module: Module): ModuleHandle<Module> {
    return moduleHandle(module, {
      state: this.#state,
      store: this.#state.modules,
      requireLevel: (...required) => this.requireLevel(...required),
      propose: (...proposal) => this.proposeOnce(...proposal),
      patienceMs: (leastMs) => this.patienceMs(leastMs),
      barrier: (timeoutMs) => this.barrier(timeoutMs),
      watch: (listener) => {
        this.#moduleWatchers.add(listener)
        return () => this.#moduleWatchers.delete(listener)
      },
    })
  }

  /** Rejects with `upgrade-required` unless the cluster is at the level or can be raised to it now. */
  async requireLevel(level: number, action: string, timeoutMs: number): Promise<void> {
    if (this.#state.featureLevel < Math.min(level, lowestFeatureLevel)) await this.#gate.reach(action, timeoutMs)
    if (this.#state.featureLevel < level) await this.#options.reachLevel(level, action, timeoutMs)
  }

  get stats(): ClusterStats {
    return {
      ...this.#reads.stats,
      changes: this.#changes,
      restores: this.#restores,
      answers: this.#state.idempotencyCacheSize,
    }
  }

  /** The numbers of pending proposals and linearizable reads on this node. */
  get queues(): { readonly proposals: number; readonly reads: number } {
    return { proposals: this.#proposals.size, reads: this.#reads.waiting }
  }

  /** The time limit for a write whose result the node needs. A limit that a user has given is never stretched. */
  patienceMs(leastMs: number): number {
    return this.#proposals.pace.patienceMs(leastMs)
  }

  /** Resolves to the command's result. See the class comment for the errors. */
  propose(command: Own | CoreCommand, timeoutMs: number): Promise<CommandResult> {
    return this.proposeOnce({ command, idempotencyKey: null }, timeoutMs)
  }

  /** Like `propose`, but a command with an idempotency key is applied once, and repeats get the first result. */
  proposeOnce(envelope: Logged<Own>, timeoutMs: number): Promise<CommandResult> {
    const content = { kind: 'command', data: this.#state.commands.encode(envelope) } as const
    const title = this.#state.commands.title(envelope.command)
    return this.#gate.propose({ content, title, change: null, timeoutMs })
  }

  /** Resolves when the change is committed. `change-under-way` and `change-refused` mean that nothing was logged. */
  async change(change: ConfigurationChange, timeoutMs: number): Promise<void> {
    this.#changes += 1
    const title = `${titles[change.kind]} ${change.node}`
    await this.#gate.propose({ content: { kind: 'change', change }, title, change: change.kind, timeoutMs })
  }

  #raise(title: string, timeoutMs: number): Promise<CommandResult> {
    const input = String(lowestFeatureLevel)
    const command = { kind: 'module', module: featureLevelState.name, name: 'raise', input } as const
    const data = this.#state.commands.encode({ command, idempotencyKey: null })
    return this.#propose({ content: { kind: 'command', data }, title, change: null, timeoutMs })
  }

  #propose(proposal: Proposal): Promise<CommandResult> {
    return this.#ended === null ? this.#proposals.propose(proposal) : Promise.reject(this.#ended)
  }

  /** A linearizable read: resolves once the state holds everything that was committed before the call. */
  barrier(timeoutMs: number): Promise<void> {
    return this.#ended === null ? this.#reads.read(timeoutMs) : Promise.reject(this.#ended)
  }

  /** True while a snapshot is being restored, and the state therefore lags behind consensus. */
  get isRestoring(): boolean {
    return this.#intake.isBusy
  }

  /** Resolves once everything received from consensus so far has been applied or discarded. */
  settled(): Promise<void> {
    return this.#intake.settled()
  }

  /** Reads the configuration linearizably. */
  async newestConfiguration(timeoutMs: number): Promise<Configuration> {
    await this.barrier(timeoutMs)
    assert(this.#configuration !== null, 'a state that was read is of a log')
    return this.#configuration
  }

  /** Captures the current state for a snapshot. */
  capture(): MachineImage & Lists {
    return this.#state.capture()
  }

  /** The log position of the state, or null before anything is applied. */
  get position(): LogPosition | null {
    const configuration = this.#configuration
    return configuration === null ? null : { term: this.#term, configuration }
  }

  /** Called by consensus with newly committed entries. */
  committed(entries: readonly Entry[]): void {
    this.#intake.committed(entries)
  }

  /**
   * Called by consensus when this node starts from a snapshot, or lags so far that the entries it needs were compacted.
   * Proposals that the snapshot covers get no result. The restore is asynchronous, and later entries wait for it. An
   * invalid snapshot halts the state with `storage-failed`.
   */
  restore(snapshot: RestoredSnapshot): void {
    this.#intake.restore(snapshot)
  }

  /** Called by consensus when it refuses a proposal from this node. */
  refused(id: ProposalId, why: RefusalReason): void {
    this.#proposals.refused(id, why)
  }

  /** Called by consensus with each new status, before the refusals that a change of leader causes. */
  observeLeadership(leadership: Leadership): void {
    this.#handover.observe(leadership)
  }

  /** Called by consensus: the read may proceed once `index` is applied. */
  readable(id: number, index: Index): void {
    this.#reads.readable(id, index)
  }

  readRefused(id: number): void {
    this.#reads.refused(id)
  }

  stop(): void {
    this.end(new OperatingError('stopped', 'this node is stopping', { retry: 'elsewhere' }))
  }

  /**
   * Stops applying entries, notifying watchers and serving reads, because the state is invalid or the node is stopping.
   */
  end(why: OperatingError): void {
    if (this.#ended !== null) return
    this.#ended = why
    this.#intake.end()
    this.#proposals.stop(why)
    this.#reads.stop(why)
    this.#moduleWatchers.clear()
    this.onEnded(why)
  }

  protected abstract onApplied(): void
  protected abstract onRestored(index: Index): void
  protected abstract onEnded(why: OperatingError): void

  protected requireReadable(): void {
    if (this.#ended !== null) throw this.#ended
    // A node that has just joined would report everything as missing.
    if (this.#state.appliedIndex === 0)
      throw new OperatingError('no-leader', 'read: this node has not received the cluster state yet', retrySoon)
  }

  #halt(error: OperatingError): void {
    this.end(error)
    this.#options.failed(error)
  }

  #apply(entries: readonly Entry[]): void {
    for (const entry of entries) {
      const { index, time, id } = entry
      assert(index === this.#state.appliedIndex + 1, () => `entry ${index} applied out of order`)
      const command = entry.kind === 'command' ? this.#state.decode(entry.data) : null
      if (command instanceof OperatingError) return this.#halt(command)
      if (command !== null && 'malformed' in command)
        this.#options.log.error('command-malformed', { index, reason: command.malformed })
      const result = this.#state.apply({ index, time, command })
      this.#term = entry.term
      if (entry.kind === 'configuration') this.#configuration = decodeConfiguration(entry.data) ?? this.#configuration
      if (id !== '') this.#proposals.applied(id, entry.term, result)
    }
    this.#applied()
  }

  #restored({ index, term, configuration, bytes }: RestoredSnapshot, stats: Readonly<Record<string, number>>): void {
    this.#term = term
    this.#configuration = configuration
    this.#restores += 1
    this.#options.log.info('snapshot-restored', { index, bytes: bytes.length, ...stats })
    this.onRestored(index)
    this.#applied()
  }

  #applied(): void {
    const { appliedIndex } = this.#state
    this.#gate.applied()
    this.#reads.applied(appliedIndex)
    this.#options.applied(appliedIndex)
    for (const changed of this.#state.modules.takeChanges())
      for (const watcher of this.#moduleWatchers) watcher(...changed)
    this.onApplied()
  }
}

export type ClusterOptions = {
  /** Called when an action needs a higher feature level than the current one. */
  readonly reachLevel: (level: number, action: string, timeoutMs: number) => Promise<void>
  /** Submits a proposal to consensus. */
  readonly submit: (id: ProposalId, content: ProposalContent) => void
  /** Requests a read index from consensus. */
  readonly requestReadIndex: (id: number) => void
  /** Reports the applied index to consensus. */
  readonly applied: (index: Index) => void
  /** Returns an id that is unique over the cluster's lifetime. */
  readonly nextId: () => ProposalId
  /** The state is unusable, and the node must stop. */
  readonly failed: (why: OperatingError) => void
  readonly clock: Clock
  readonly log: Log
}

/** The term of the last applied entry, and the last applied configuration. */
export type LogPosition = Pick<RestoredSnapshot, 'term' | 'configuration'>

/** Counters since process start, except for the gauge `answers`. */
export type ClusterStats = ReadStats & {
  /** Membership changes requested through this node. */
  readonly changes: number
  readonly restores: number
  /** Size of the idempotency cache. */
  readonly answers: number
}

const retrySoon = { retry: 'after', retryAfterMs: 1000 } as const

const titles: Readonly<Record<ConfigurationChange['kind'], string>> = {
  'add-learner': 'add learner',
  record: 'record the data directory of',
  promote: 'promote',
  demote: 'demote',
  remove: 'remove',
}
