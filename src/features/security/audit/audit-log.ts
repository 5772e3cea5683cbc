import type { AuditConfig } from '../../../config/sections/audit.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import { ChainVerifier, chained, dropAction, genesis, readLink, type Link } from './core/chain.ts'
import type { AuditFiles } from './files.ts'
import type { AuditEvent, Verdict } from './operations.ts'
import type { auditState, Chain } from './state.ts'

/**
 * One node's audit log. Events are queued, then chained and written in batches, so a call never waits for the disk.
 *
 * Each record has a hash that covers the one before it (core/chain.ts). The number and hash of the last record, the
 * "head", are committed to Raft from time to time. `verify` compares the files with these checkpoints. Events that
 * could not be queued or written are counted in a "gap" record.
 */
export class AuditLog {
  readonly counters = { written: 0, dropped: 0 }
  readonly #options: AuditLogOptions
  readonly #writes: ReconcileLoop
  readonly #checkpoints: ReconcileLoop
  readonly #queue: AuditEvent[] = []
  /** The closed chains of this node's id that its files do not continue. */
  readonly #foreignChains = new Set<string>()
  #droppedUnreported = 0
  #writing = Promise.resolve()
  #isFailing = false
  #hasReadMarker = false
  /** A check that has not begun yet, and that further callers can share. */
  #nextCheck: Promise<void> | null = null
  #checkedAt = -Infinity
  #verifications = 0
  /** The last record that was rotated out, and the last one on disk. */
  #start = genesis
  #head = genesis
  /** Null until the log has been opened. */
  #current: { readonly file: Link; bytes: number } | null = null

  constructor(options: AuditLogOptions) {
    this.#options = options
    this.#writes = new ReconcileLoop(() => this.flush(), options)
    this.#checkpoints = new ReconcileLoop(() => this.checkpoint(), options)
  }

  get isFailing(): boolean {
    return this.#isFailing || this.#queue.length >= queuedMax
  }

  /** Whether a write or a check has succeeded so recently that a call need not wait for another. */
  get isChecked(): boolean {
    return this.#options.clock.monotonic() - this.#checkedAt < checkValidMs
  }

  /** The last record that was rotated out. The log may have been opened before the latest rotation was replayed. */
  get start(): Link {
    const committed = this.#chain()?.start ?? genesis
    return committed.seq > this.#start.seq ? committed : this.#start
  }

  /** The events that may not be on disk yet, oldest first. */
  get queued(): readonly AuditEvent[] {
    return this.#queue
  }

  record(event: AuditEvent): void {
    if (this.#queue.length >= queuedMax) {
      this.counters.dropped += 1
      this.#droppedUnreported += 1
    } else if (this.#queue.push(event) === 1) this.#writes.trigger(writeDelayMs)
  }

  /** Resolves when all earlier events are on disk or the write has failed. Failed writes are retried. */
  flush(): Promise<void> {
    return this.#attempt(() => this.#write())
  }

  /** Finds out whether the log can be written, before a record depends on it. The answer is `isFailing`. */
  check(): Promise<void> {
    return (this.#nextCheck ??= this.#attempt(async () => {
      this.#nextCheck = null
      await (this.#isFailing ? this.#write() : this.#probe())
    }))
  }

  /**
   * Commits the head, and the record up to which old files are to be deleted. They are deleted afterwards, so that
   * verification can tell rotation from tampering. With more than twice `filesMax` files, it deletes them first.
   */
  async checkpoint(timeoutMs?: number): Promise<void> {
    const { node, files, state, config } = this.#options
    const all = await files.list()
    const { filesMax } = config()
    const start = (all.length > filesMax && this.#verifications === 0 ? all.at(-filesMax) : null) ?? this.start
    const rotateOut = async (): Promise<void> => {
      if (start.seq > this.#start.seq) this.#start = start
      for (const file of all) if (file.seq < start.seq && this.#verifications === 0) await files.remove(file)
    }
    // A long loss of quorum must not fill the disk.
    if (all.length > 2 * filesMax) await rotateOut()
    await this.#reopenChain()
    await state.propose('checkpoint', { node, start, head: this.#head }, { timeoutMs })
    await rotateOut()
  }

  async verify(): Promise<Verdict> {
    if (this.#options.isNewDisk?.())
      throw new OperatingError('no-leader', 'it has not caught up with its checkpoints yet')
    this.#verifications += 1
    try {
      await this.flush()
      if (this.#isFailing) throw new OperatingError('storage-failed', 'cannot write the audit log')
      await this.#reopenChain().catch(() => undefined)
      return await this.#verify(this.start, this.#head)
    } finally {
      this.#verifications -= 1
    }
  }

  async stop(): Promise<void> {
    this.#writes.stop()
    this.#checkpoints.stop()
    await (this.#queue.length > 0 ? this.flush() : this.#writing)
    if (this.#queue.length > 0) this.#options.log.error('audit-records-lost', { count: this.#unwritten() })
    // The cluster may already be gone. The next start checkpoints these records.
    if (this.#head.seq > (this.#committed().at(-1)?.seq ?? 0)) await this.checkpoint(stopMs).catch(() => undefined)
  }

  /** Runs `work` after earlier attempts, and keeps track of failures. Never rejects. */
  #attempt(work: () => Promise<void>): Promise<void> {
    const { log, files } = this.#options
    return (this.#writing = this.#writing.then(async () => {
      const wasFailing = this.#isFailing
      try {
        await work()
        if (this.#isFailing) log.info('audit-write-recovered', {})
        this.#isFailing = false
      } catch (error) {
        if (!this.#isFailing) log.error('audit-write-failed', { error })
        this.#isFailing = true
        this.#checkedAt = -Infinity
        // If the marker cannot be written either, the error above is the only trace.
        await this.#readMarker()
          .then(() => files.unwritten.save(this.#unwritten()))
          .catch(() => undefined)
      }
      if (this.#isFailing !== wasFailing) this.#options.onFailing?.(this.#isFailing)
      if (this.#isFailing) this.#writes.trigger(retryMs)
      else if (this.#queue.length > 0) this.#writes.trigger(writeDelayMs)
    }))
  }

  async #probe(): Promise<void> {
    await this.#options.files.probe(this.#current?.file)
    this.#checkedAt = this.#options.clock.monotonic()
  }

  /** Takes over the count of records that the previous process could not write. */
  async #readMarker(): Promise<void> {
    if (this.#hasReadMarker) return
    const count = await this.#options.files.unwritten.read()
    this.#droppedUnreported += count
    this.#hasReadMarker = true
  }

  #unwritten(): number {
    return this.#queue.reduce(
      (sum, { action, kind, count = 1 }) => sum + (kind === 'gap' && action === dropAction ? count : 1),
      this.#droppedUnreported,
    )
  }

  #committed(): readonly Link[] {
    return this.#chain()?.checkpoints ?? []
  }

  /** While a node on an empty disk replays the log, the chain under its id may still be that of its earlier disk. */
  #chain(): Chain | undefined {
    const { state, node, isNewDisk } = this.#options
    return isNewDisk?.() ? undefined : state.tables.chains.get(node)
  }

  /**
   * The removal of a node closes its chain of checkpoints (departures.ts). If the node returns with its files, their
   * records are not lost, so this makes the checkpoints apply again.
   */
  async #reopenChain(): Promise<void> {
    const { node, files, state } = this.#options
    for (const [key, { checkpoints }] of state.tables.closed.entries({ prefix: `${node}/` })) {
      const last = checkpoints.at(-1)
      if (last === undefined || this.#foreignChains.has(key)) continue
      if ((await this.#lastLink(await files.list(), last.seq)).hash === last.hash) await state.propose('reopen', key)
      else this.#foreignChains.add(key)
    }
  }

  async #verify(start: Link, head: Link): Promise<Verdict> {
    const { files } = this.#options
    const verifier = new ChainVerifier(start, [head, ...this.#committed()])
    const retained = (await files.list()).filter(({ seq }) => seq >= start.seq)
    for await (const lines of files.lines(retained, 'oldest-first'))
      for (const line of lines) {
        if (verifier.seq === head.seq) {
          // Either the log has grown meanwhile, or somebody else has appended to it.
          await this.flush()
          const verdict = verifier.finish()
          const foreign = this.#head.seq > head.seq ? retained.find((file) => file.seq > this.#head.seq) : head
          if (foreign === undefined) return verdict
          const seq = foreign.seq + 1
          return { ...verdict, status: 'altered', seq, message: `record ${seq} was not written by this node` }
        }
        const fault = verifier.check(line)
        if (fault !== null) return fault
      }
    return verifier.finish()
  }

  async #write(): Promise<void> {
    const { node, files, config, clock } = this.#options
    const { fileBytesMax, checkpointIntervalMs } = config()
    await this.#readMarker()
    this.#current ??= await this.#open()
    this.#queueGap()
    if (this.#isFailing && this.#queue.length === 0) await this.#probe()
    for (let left = this.#queue.length; left > 0;) {
      if (this.#current.bytes >= fileBytesMax) this.#current = { file: this.#head, bytes: 0 }
      let head = this.#head
      let text = ''
      for (const event of this.#queue.slice(0, batchMax)) {
        const { seq, hash, line } = chained(head, node, event)
        head = { seq, hash }
        text += line
        if (this.#current.bytes + text.length >= fileBytesMax) break
      }
      const isNewFile = this.#current.bytes === 0
      this.#current.bytes = await files.append(this.#current.file, text)
      const { length } = this.#queue.splice(0, head.seq - this.#head.seq)
      this.#head = head
      this.#options.onWritten?.(text)
      this.#checkedAt = clock.monotonic()
      this.counters.written += length
      left -= length
      this.#checkpoints.trigger(isNewFile ? 0 : checkpointIntervalMs)
    }
    await files.unwritten.save(this.#droppedUnreported)
    if (this.#droppedUnreported > 0) this.#writes.trigger(writeDelayMs)
  }

  /** Repeated attempts add to one gap record, so that the queue stays bounded. */
  #queueGap(): void {
    if (this.#droppedUnreported === 0) return
    const last = this.#queue.at(-1)
    const earlier = last?.kind === 'gap' && last.action === dropAction ? (this.#queue.pop()?.count ?? 0) : 0
    const [time, count] = [this.#options.clock.now(), earlier + this.#droppedUnreported]
    this.#queue.push({ time, kind: 'gap', principal: null, action: dropAction, outcome: 'unknown', count })
    this.#droppedUnreported = 0
  }

  /**
   * If the files contradict the last checkpoint, the chain continues from the checkpoint, so the break stays visible.
   */
  async #open(): Promise<{ file: Link; bytes: number }> {
    const { files, config } = this.#options
    const all = await files.list()
    const newest = all.at(-1)
    const bytes = newest === undefined ? 0 : await files.trimPartialLine(newest)
    const last = await this.#lastLink(all, Infinity)
    const checkpoint = this.#committed().at(-1)
    const isRotatedOut = checkpoint === undefined || checkpoint.seq <= (all[0]?.seq ?? 0)
    const isIntact = isRotatedOut || (await this.#lastLink(all, checkpoint.seq)).hash === checkpoint.hash
    // A rotation without a quorum commits no boundary. It passes the last checkpoint and leaves a full set of files.
    const hasUncommittedRotation = isRotatedOut && all.length >= config().filesMax
    const committedStart = hasUncommittedRotation ? undefined : this.#chain()?.start
    this.#start = committedStart ?? all[0] ?? genesis
    this.#head = isIntact ? last : { seq: Math.max(last.seq, checkpoint.seq), hash: checkpoint.hash }
    if (this.#head.seq > (checkpoint?.seq ?? 0)) this.#checkpoints.trigger()
    return { file: newest ?? this.#head, bytes }
  }

  async #lastLink(all: readonly Link[], seqMax: number): Promise<Link> {
    const candidates = all.filter(({ seq }) => seq < seqMax)
    for await (const lines of this.#options.files.lines(candidates, 'newest-first'))
      for (const line of lines) {
        const link = readLink(line)
        if (link !== null && link.seq <= seqMax) return { seq: link.seq, hash: link.hash }
      }
    return all[0] ?? genesis
  }
}

export type AuditLogOptions = LoopPorts & {
  readonly node: string
  readonly files: AuditFiles
  /** Called when writing starts to fail, and when it recovers. */
  readonly onFailing?: (isFailing: boolean) => void
  /** Called with the lines that have reached the disk. */
  readonly onWritten?: (text: string) => void
  /** Whether the node has started on an empty disk, and has not caught up yet. */
  readonly isNewDisk?: () => boolean
  readonly state: ModuleHandle<typeof auditState>
  readonly config: () => Pick<AuditConfig, 'fileBytesMax' | 'filesMax' | 'checkpointIntervalMs'>
}

const checkValidMs = 200
const writeDelayMs = 100
const retryMs = 1000
const stopMs = 300
const batchMax = 5000
const queuedMax = 50_000
