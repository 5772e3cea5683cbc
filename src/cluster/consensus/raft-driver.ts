import type { Persist, RaftEvent, RaftStatus } from '../raft/effects.ts'
import { entryBytes, type Index } from '../raft/entry.ts'
import type { Message } from '../raft/messages.ts'
import { Raft } from '../raft/raft.ts'
import type { DirectoryId, NodeId } from '../../model/ids.ts'
import type { OperatingError } from '../../model/operating-error.ts'
import type { Timer } from '../../std/clock.ts'
import type { ConsensusEvents, ConsensusOptions } from './consensus.ts'
import type { DiskSpace } from './disk-space.ts'
import { commitAnnounceMs } from './limits.ts'
import type { LogWriter } from './log-writer.ts'
import type { PeerLinks } from './peer-links.ts'
import type { ConsensusPorts } from './ports.ts'
import { raftOptions } from './raft-options.ts'
import type { Recovered } from './recovery.ts'
import { RollbackDetector } from './rollback-detector.ts'
import { RoundPacer } from './round-pacer.ts'
import { Scrub } from './scrub.ts'
import { Snapshots } from './snapshots.ts'
import { StartCheck, type RecordedStarts } from './start-check.ts'
import type { MutableCounters } from './status-report.ts'
import type { Ticker } from './ticker.ts'

/**
 * Drives the Raft core. Events are stepped as they arrive, and once pending I/O has been read, the effects are
 * performed in a fixed order. Requests are sent in parallel with the disk write. Responses that promise something are
 * sent only once it is durable (R1 and R2 in raft/raft.ts).
 */
export class RaftDriver {
  readonly snapshots: Snapshots
  readonly rollbacks: RollbackDetector
  readonly starts: StartCheck
  readonly #options: RaftDriverOptions
  readonly #raft: Raft
  readonly #pacer: RoundPacer
  readonly #scrub: Scrub
  readonly #runTurn: () => void
  #turnIsDue = false
  #isLeader = false
  #appliedIndex = 0
  #announcement: Timer | undefined

  constructor(options: RaftDriverOptions) {
    const { id, settings, recovered, ports, links, writer, counters, disk, events, guard, isEnding, failed } = options
    this.#runTurn = () => guard(() => this.#turn())
    const given = raftOptions({ id, directory: options.directory, seed: ports.seed, recovered, options: settings })
    this.#options = options
    this.#raft = new Raft(given)
    this.#pacer = new RoundPacer({
      clock: ports.clock,
      step: (event) => this.#raft.step(event),
      due: () =>
        guard(() => {
          this.#pacer.release()
          this.#requestTurn()
        }),
    })
    this.snapshots = new Snapshots({
      store: ports.snapshots,
      current: recovered.snapshot,
      clock: ports.clock,
      raft: this.#raft,
      counters,
      hasSpaceFor: (bytes) => disk.hasSpaceFor(bytes),
      electionTicks: given.electionTicks,
      featureLevel: options.featureLevel,
      snapshotEntries: settings.snapshotEntries,
      logBytesMax: settings.logBytesMax,
      events,
      send: (to, message) => {
        if (!isEnding()) links.sendSnapshot(to, message)
      },
      step: (event) => this.step(event),
      suspected: () => this.#scrub.suspectSnapshot(),
      failed,
    })
    this.rollbacks = new RollbackDetector({
      initial: this.#raft.status(),
      boot: ports.boot,
      send: (to, message) => links.sendWatermarks(to, message),
      detected: (why) => {
        options.rolledBack(why)
        this.step({ kind: 'rolled-back' })
      },
    })
    this.starts = new StartCheck({
      self: { node: id, directory: options.directory, generation: options.generation, boot: ports.boot },
      awaitsRecords: settings.awaitsRecordedStarts === true,
      isRecovering: recovered.hardState.isRecovering,
      send: (to, start) => links.sendRecordedStart(to, start),
      detected: (why) => this.rollbacks.report(why),
      needsGeneration: options.needsGeneration,
    })
    this.#scrub = new Scrub({
      store: ports.store,
      files: ports.snapshots,
      writer,
      raft: this.#raft,
      snapshots: this.snapshots,
      clock: ports.clock,
      counters,
      failed,
      log: (...line) => events.log(...line),
    })
  }

  get status(): RaftStatus {
    return this.#raft.status()
  }

  start(): void {
    if (this.#options.disk.isFull) this.diskChanged()
    this.#scrub.start()
    this.#perform()
  }

  step(event: RaftEvent): void {
    const { isEnding, failed } = this.#options
    if (isEnding()) return
    try {
      this.#noticeMissedTicks()
      this.#pacer.step(event)
      this.#requestTurn()
    } catch (error) {
      failed(error)
    }
  }

  /** Called when these batches are durable. */
  durable(persists: readonly Persist[]): void {
    for (const { seq } of persists) this.step({ kind: 'persisted', seq })
    this.#send(persists.flatMap(({ then }) => then))
    this.snapshots.durable(persists)
    this.starts.durable(persists)
  }

  setRecordedStarts(recorded: RecordedStarts): void {
    this.#send(this.starts.setRecorded(recorded, this.#options.links.hellos()))
  }

  diskChanged(): void {
    const { isFull, spareBytes } = this.#options.disk
    this.step({ kind: 'disk-full', isFull, spareBytes })
  }

  /** Resolves when all I/O has finished, except for the log writer's. */
  async end(): Promise<void> {
    this.#announcement?.cancel()
    this.#pacer.discard()
    await Promise.all([this.snapshots.end(), this.#scrub.end()])
  }

  #requestTurn(): void {
    if (this.#turnIsDue || !this.#raft.hasEffects) return
    this.#turnIsDue = true
    this.#options.ports.afterIo(this.#runTurn)
  }

  #turn(): void {
    this.#turnIsDue = false
    this.#noticeMissedTicks()
    this.#pacer.update(this.#raft.replicatingEntries)
    this.#perform()
    this.#pacer.update(this.#raft.replicatingEntries)
  }

  /** Must run before anything that may rely on a lease. */
  #noticeMissedTicks(): void {
    if (this.#options.ticker.takeMissed()) this.#raft.step({ kind: 'ticks-missed' })
  }

  #perform(): void {
    const { events, counters, changed, advanced } = this.#options
    const { persist, send, sendSnapshot, restore, apply, reads, readsRefused, refused, status } = this.#raft.take()
    // Send first, because these messages have the longer path to a disk.
    this.#send(send)
    if (persist !== null) this.#write(persist)
    for (const { peer, ...what } of sendSnapshot) this.snapshots.send(peer, what)
    if (restore !== null) this.snapshots.restore(restore)
    if (apply.length > 0) this.snapshots.apply(apply)
    const newest = apply.at(-1) ?? restore
    if (newest !== null) this.rollbacks.advance(newest.index)
    for (const { id, index } of reads) events.readable(id, index)
    counters.refusals += refused.length
    if (status !== null) {
      this.#isLeader = status.role === 'leader'
      changed(status)
    }
    // After the status, which tells the node whether to wait for a new leader.
    for (const id of readsRefused) events.readRefused(id)
    for (const { id, why } of refused) events.refused(id, why)
    if (this.#isLeader && newest !== null) this.#announceSoon(newest.index)
    if (persist !== null || apply.length > 0) advanced()
  }

  /** In a busy cluster, the next append carries the commit index before the timer fires, and nothing more is sent. */
  #announceSoon(index: Index): void {
    this.#appliedIndex = index
    this.#announcement ??= this.#options.ports.clock.after(commitAnnounceMs, () => {
      this.#announcement = undefined
      this.step({ kind: 'announce-commit', index })
      if (this.#appliedIndex > index) this.#announceSoon(this.#appliedIndex)
    })
  }

  #write(persist: Persist): void {
    const { writer, disk } = this.#options
    writer.write(persist)
    let bytes = 0
    for (const entry of persist.entries) bytes += entryBytes(entry)
    disk.wrote(bytes)
  }

  #send(messages: readonly Message[]): void {
    const { links, isEnding } = this.#options
    if (isEnding()) return
    for (const message of links.send(this.starts.holdVotes(messages))) this.step({ kind: 'unsent', message })
  }
}

export type RaftDriverOptions = {
  readonly id: NodeId
  readonly directory: DirectoryId
  readonly generation: number
  readonly featureLevel: () => number
  readonly settings: ConsensusOptions
  readonly recovered: Recovered
  readonly ports: ConsensusPorts
  readonly links: PeerLinks
  readonly writer: LogWriter
  readonly ticker: Ticker
  readonly disk: DiskSpace
  readonly counters: MutableCounters
  readonly events: ConsensusEvents
  /** Raft's status changed. */
  readonly changed: (status: RaftStatus) => void
  readonly rolledBack: (why: string) => void
  readonly needsGeneration: (error: OperatingError) => void
  /** The log advanced. */
  readonly advanced: () => void
  /** Runs the callback, and fails the node if it throws. */
  readonly guard: (run: () => void) => void
  /** True once nothing may be sent, written or emitted. */
  readonly isEnding: () => boolean
  readonly failed: (error: unknown) => void
}
