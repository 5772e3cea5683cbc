import type { RecordedStarts } from './start-check.ts'
import { Worker } from 'node:worker_threads'
import { unreachable } from '../../std/assert.ts'
import type { Index } from '../raft/entry.ts'
import type { ProposalContent } from '../raft/messages.ts'
import type { NodeId, ProposalId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Consensus, ConsensusEvents, ConsensusOptions, ConsensusStarted } from './consensus.ts'
import { appliedLagMax, appliedLagMs, portBytesMax, portProposalsMax, portReadsMax, stopDeadlineMs } from './limits.ts'
import { fromPlainError, ownBytes, packCommands, unpackEntries } from './thread-messages.ts'
import type { Command, FromThread, Taken, ToThread } from './thread-messages.ts'
import type { PeerHello, Secrets } from '../../model/cluster/handshake.ts'

/**
 * Runs consensus in a worker thread, so that the main thread cannot delay heartbeats. If the thread dies, the node
 * fails. This works only from the built files, because a worker cannot load TypeScript.
 */
export function startConsensusThread(options: ConsensusOptions, events: ConsensusEvents): Promise<ConsensusStarted> {
  const worker = new Worker(new URL('../consensus/worker.js', import.meta.url), {
    name: 'consensus',
    workerData: options,
    // V8 divides this by three, which gives the same 8 MiB as node/memory.ts allows the main thread.
    resourceLimits: { maxYoungGenerationSizeMb: 24 },
    // A worker inherits the flags of the process, and cannot load a file under --input-type.
    ...(process.execArgv.some((flag) => flag.startsWith('--input-type')) && { execArgv: [] }),
  })
  return attachThread(worker, events)
}

/** Attaches to a worker that implements the protocol of worker.ts, and resolves once it has started. */
export function attachThread(worker: Worker, events: ConsensusEvents): Promise<ConsensusStarted> {
  return new ConsensusThread(worker, events).started
}

class ConsensusThread implements Consensus {
  readonly #worker: Worker
  readonly #events: ConsensusEvents
  readonly #started = Promise.withResolvers<ConsensusStarted>()
  readonly #exited = Promise.withResolvers<void>()
  /** Commands and reads are posted after pending I/O has been read, which batches the requests of many sockets. */
  #outbox: Command[] = []
  #readsOutbox: number[] = []
  #applied: Index = 0
  #reportedApplied: Index = 0
  #applyTimer: NodeJS.Timeout | undefined
  #flushIsDue = false
  /** Unanswered read requests. */
  readonly #reads = new Set<number>()
  /** Proposals not yet known to have reached the loop. Bounded here, because a MessagePort has no limit. */
  #inTransit = { proposals: 0, bytes: 0 }
  #state: 'starting' | 'running' | 'failed' | 'stopping' | 'exited' = 'starting'

  constructor(worker: Worker, events: ConsensusEvents) {
    this.#worker = worker
    this.#events = events
    worker.on('message', (message: FromThread) => this.#receive(message))
    worker.on('error', (error) => this.#fail(crashed(error)))
    worker.on('messageerror', (error) => this.#fail(crashed(error)))
    worker.on('exit', (code) => {
      if (this.#state !== 'stopping') this.#fail(crashed(new Error(`it exited with code ${code}`)))
      this.#state = 'exited'
      this.#exited.resolve()
    })
  }

  get started(): Promise<ConsensusStarted> {
    return this.#started.promise
  }

  propose(id: ProposalId, content: ProposalContent): void {
    if (this.#state !== 'running') return this.#events.refused(id, 'no-leader')
    const { proposals, bytes } = this.#inTransit
    const length = content.kind === 'command' ? content.data.length : 0
    if (proposals >= portProposalsMax || bytes + length > portBytesMax) return this.#events.refused(id, 'overloaded')
    this.#inTransit = { proposals: proposals + 1, bytes: bytes + length }
    if (content.kind === 'change') return this.#post({ kind: 'propose-change', id, change: content.change })
    this.#outbox.push({ id, data: content.data })
    return this.#flushSoon()
  }

  read(id: number): void {
    if (this.#state !== 'running' || this.#reads.size >= portReadsMax) return this.#events.readRefused(id)
    this.#reads.add(id)
    this.#readsOutbox.push(id)
    return this.#flushSoon()
  }

  transfer(to: NodeId | null): void {
    if (this.#state === 'running') this.#post({ kind: 'transfer', to })
  }

  applied(index: Index): void {
    if (this.#state !== 'running') return
    this.#applied = index
    if (index - this.#reportedApplied >= appliedLagMax) this.#reportApplied()
    else this.#applyTimer ??= setTimeout(() => this.#reportApplied(), appliedLagMs)
  }

  /** Transfers the bytes to the thread. The caller must not use them afterwards. */
  saveSnapshot({ index, bytes }: { readonly index: Index; readonly bytes: Uint8Array }): void {
    if (this.#state !== 'running') return
    const own = ownBytes(bytes)
    this.#reportApplied()
    this.#post({ kind: 'save-snapshot', index, bytes: own }, [own.buffer])
  }

  requireLevel(level: number): void {
    if (this.#state === 'running') this.#post({ kind: 'require-level', level })
  }

  setFounders(founders: readonly NodeId[] | null): void {
    if (this.#state === 'running') this.#post({ kind: 'set-founders', founders })
  }

  setSecrets(secrets: Secrets<string>): void {
    if (this.#state === 'running') this.#post({ kind: 'set-secrets', secrets })
  }

  releaseMemory(): void {
    if (this.#state === 'running') this.#post({ kind: 'release-memory' })
  }

  markForDeletion(why: string): void {
    if (this.#state === 'running') this.#post({ kind: 'mark-for-deletion', why })
  }

  renewGeneration(): void {
    if (this.#state === 'running') this.#post({ kind: 'renew-generation' })
  }

  setRecordedStarts(starts: RecordedStarts): void {
    if (this.#state === 'running') this.#post({ kind: 'set-recorded-starts', starts })
  }

  metOtherHistory(peer: PeerHello): void {
    if (this.#state === 'running') this.#post({ kind: 'met-other-history', peer })
  }

  learnPeer(node: NodeId, raftAddress: string): void {
    if (this.#state === 'running') this.#post({ kind: 'learn-peer', node, raftAddress })
  }

  async stop(): Promise<void> {
    if (this.#state !== 'exited') this.#state = 'stopping'
    clearTimeout(this.#applyTimer)
    await this.#end()
  }

  #receive(message: FromThread): void {
    switch (message.kind) {
      case 'started':
        if (this.#state !== 'starting') return undefined
        this.#state = 'running'
        return this.#started.resolve({ consensus: this, ...message.started })
      case 'start-failed':
        return this.#fail(fromPlainError(message.error))
      case 'taken':
        return this.#taken(message.taken)
      case 'log':
        return this.#events.log(message.level, message.event, message.fields)
      case 'failed':
        return this.#fail(fromPlainError(message.error))
      case 'committed':
        this.#taken(message.taken)
        return this.#isForwarding ? this.#events.committed(unpackEntries(message.block)) : undefined
      case 'restore':
        return this.#isForwarding ? this.#events.restore({ ...message.snapshot, bytes: message.bytes }) : undefined
      case 'refused':
        return this.#isForwarding ? this.#events.refused(message.id, message.why) : undefined
      case 'readable':
        this.#reads.delete(message.id)
        return this.#isForwarding ? this.#events.readable(message.id, message.index) : undefined
      case 'read-refused':
        this.#reads.delete(message.id)
        return this.#isForwarding ? this.#events.readRefused(message.id) : undefined
      case 'snapshot-wanted':
        return this.#isForwarding ? this.#events.snapshotWanted() : undefined
      case 'status':
        return this.#isForwarding ? this.#events.status(message.status) : undefined
      default:
        return unreachable(message)
    }
  }

  #taken({ count, bytes }: Taken): void {
    this.#inTransit = { proposals: this.#inTransit.proposals - count, bytes: this.#inTransit.bytes - bytes }
  }

  /** After a stop or failure, only log lines are forwarded. */
  get #isForwarding(): boolean {
    return this.#state === 'starting' || this.#state === 'running'
  }

  #flushSoon(): void {
    if (this.#flushIsDue) return
    this.#flushIsDue = true
    setImmediate(() => this.#flush())
  }

  #flush(): void {
    const commands = this.#outbox
    const ids = this.#readsOutbox
    this.#flushIsDue = false
    // Unsent proposals get no outcome, as if they had been lost in transit.
    if (this.#state !== 'running') return
    this.#outbox = []
    this.#readsOutbox = []
    if (ids.length > 0) this.#post({ kind: 'read', ids })
    for (const block of packCommands(commands)) this.#post({ kind: 'propose', block }, [block.memory])
  }

  /** Batched to avoid waking the thread, which needs the index only to measure the state machine's lag. */
  #reportApplied(): void {
    clearTimeout(this.#applyTimer)
    this.#applyTimer = undefined
    if (this.#applied === this.#reportedApplied || this.#state !== 'running') return
    this.#reportedApplied = this.#applied
    this.#post({ kind: 'applied', index: this.#applied })
  }

  #post(message: ToThread, transfer: ArrayBuffer[] = []): void {
    this.#worker.postMessage(message, transfer)
  }

  #fail(failure: OperatingError): void {
    const before = this.#state
    if (before !== 'starting' && before !== 'running') return
    this.#state = 'failed'
    clearTimeout(this.#applyTimer)
    if (before === 'starting') void this.#end().then(() => this.#started.reject(failure))
    else this.#events.failed(failure)
  }

  /** Resolves when the thread has exited, terminating it after a deadline. */
  async #end(): Promise<void> {
    if (this.#state === 'exited') return
    this.#post({ kind: 'stop' })
    const timer = setTimeout(() => {
      this.#events.log('warn', 'consensus-thread-terminated', { afterMs: stopDeadlineMs })
      void this.#worker.terminate()
    }, stopDeadlineMs)
    await this.#exited.promise
    clearTimeout(timer)
  }
}

function crashed(cause: unknown): OperatingError {
  return new OperatingError('internal', 'the consensus thread exited unexpectedly', { cause })
}
