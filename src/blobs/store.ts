/**
 * Content-addressed data across the cluster, for what is too large for the Raft log. A feature writes a blob,
 * replicates it to a majority, and only then commits a command that refers to it. Nodes pull blobs from each other in
 * parts and verify them; a small one can be sent instead. Every member, also a learner, fetches all referenced blobs
 * (upkeep.ts), and a change of the voters waits for them (copies.ts).
 */
import { createHash } from 'node:crypto'
import pLimit from 'p-limit'
import type { NodeId } from '../model/ids.ts'
import { OperatingError } from '../model/operating-error.ts'
import type { Rpc } from '../net/peers/rpc.ts'
import type { LoopPorts } from '../state/reconcile-loop.ts'
import { partBytes, type BlobFiles } from './files.ts'
import { hashOf, prefixOf, type BlobKey, type Parts, type StoredBlob } from './keys.ts'
import { WriteQuorums, type Members } from './quorums.ts'
import { BlobUpkeep, type BlobSource, type LostBlobs, type MissingBlobs } from './upkeep.ts'
import { Downloads, readBlob } from './downloads.ts'
import { copyBlob, storeBlob, Uploads } from './uploads.ts'

export type BlobStoreOptions = LoopPorts & {
  readonly node: NodeId
  readonly files: Pick<BlobFiles, keyof BlobFiles>
  readonly rpc: Rpc
  /** This node's view of the Raft configuration. */
  readonly members: () => Members
  readonly nodes: () => readonly NodeId[]
  /** Resolves once this node's state includes every committed command. */
  readonly barrier: () => Promise<unknown>
  /** Stretches a time limit on a cluster whose disks are slow. */
  readonly patienceMs?: (leastMs: number) => number
  /** Called about twice a second while this node lacks blobs, and once more afterwards. */
  readonly onMissing?: (missing: MissingBlobs) => void
  /** Called once after `catchUp`, when this node has every blob that the cluster referred to at that time. */
  readonly onCaughtUp?: () => void
}

/** The copies that were under way before `replicate` was called. */
export type SentCopies = ReadonlyMap<NodeId, Promise<unknown>>

const largeBytes = 32 * 1024 * 1024
/** A voter may collect an unreferenced copy after ten minutes, so those of a longer replication are confirmed again. */
const confirmedMs = 300_000
/** How long a voter may take no data: two minutes, and a second for each megabyte that it must verify and sync. */
const copyIdleMs = (bytes: number): number => 120_000 + Math.ceil(bytes / 1000)

export class BlobStore {
  readonly files: BlobStoreOptions['files']
  readonly quorums: WriteQuorums
  readonly #options: BlobStoreOptions
  readonly #upkeep: BlobUpkeep
  readonly #downloads: Downloads
  readonly #uploads: Uploads
  /** Large transfers queue separately, so that they never delay small ones. */
  readonly #limits = { small: pLimit(8), large: pLimit(4) }
  readonly #fetching = new Map<BlobKey, Promise<void>>()

  constructor(options: BlobStoreOptions) {
    const { rpc, files } = options
    this.#options = options
    this.files = files
    this.quorums = new WriteQuorums(options.members, options.clock)
    this.#upkeep = new BlobUpkeep({
      ...options,
      fetch: (blob) => this.fetch(blob),
      settled: (key) => this.quorums.end(key),
    })
    this.#downloads = new Downloads(options)
    this.#uploads = new Uploads(options)
    rpc.handle(readBlob, async ({ key, offset, length }, { from }) => {
      const part = await files.readRange(key, offset, length)
      if (part.length > 0 && this.#uploads.served(from, key, offset)) this.quorums.prolong(key)
      return part
    })
    rpc.handle(copyBlob, async (blob, { from }) => {
      this.#refuseWithoutLog()
      await this.fetch(blob, from)
      return null
    })
    rpc.handle(storeBlob, (message) => this.#receive(message))
  }

  /**
   * Makes the store repair the blobs that a feature refers to, and keep them from collection. Call it while the node
   * starts. Returns the function that reports keys which were added to or deleted from `source.referenced`.
   */
  register(source: BlobSource): (changed: Iterable<BlobKey>) => void {
    return this.#upkeep.register(source)
  }

  /** Fetches what this node lacks, as soon as its state is current. Call it once every feature has registered. */
  catchUp(): void {
    this.#upkeep.catchUp()
  }

  get missing(): MissingBlobs {
    return this.#upkeep.missing
  }

  get lost(): LostBlobs {
    return this.#upkeep.lost
  }

  get referencedCount(): number {
    return this.#upkeep.referencedCount
  }

  /** The blobs of all features, according to this node's state. */
  referenced(): StoredBlob[] {
    return this.#upkeep.referenced()
  }

  isReferenced(key: BlobKey): boolean {
    return this.#upkeep.sizeOf(key) !== undefined
  }

  /** Suspends the collection of some blobs on this node, for a long read. Returns the function that resumes it. */
  pin(keys: readonly BlobKey[]): () => void {
    return this.#upkeep.pin(keys)
  }

  /** Stores a blob on this node alone. `prefix` is `GROUP/` or `GROUP/TAG-`. */
  async write(prefix: string, content: string | Uint8Array | Parts): Promise<StoredBlob> {
    const data = typeof content === 'string' ? Buffer.from(content) : content
    const blob = (await this.files.add(prefix, data instanceof Uint8Array ? [data] : data)) as StoredBlob
    this.#upkeep.stored(blob.key)
    this.#upkeep.fetched(blob.key)
    return blob
  }

  /**
   * Like `write`, for up to about `partBytes`. The voters write their copies at the same time; pass `sent` to
   * `replicate`.
   */
  async writeAndSend(
    prefix: string,
    data: Uint8Array,
    idleMs: number,
  ): Promise<{ blob: StoredBlob; sent: SentCopies }> {
    const { node, members } = this.#options
    const peers = members().voters.filter((voter) => voter !== node)
    const sent = new Map<NodeId, Promise<unknown>>()
    if (peers.length > 0) {
      const message = Buffer.concat([Buffer.from(`${prefix}${hashOf(data)}\n`), data])
      for (const peer of peers) sent.set(peer, this.#uploads.send(peer, message, this.#patienceMs(idleMs)))
      void Promise.allSettled(sent.values())
    }
    return { blob: await this.write(prefix, data), sent }
  }

  /**
   * Resolves once a majority of the voters has a blob of this node on disk. While the voters change, that holds for
   * both the old and the new ones. Rejects with `no-quorum`. `idleMs` limits how long a voter may take no data, not the
   * whole copy.
   */
  async replicate({ key, bytes }: StoredBlob, idleMs = copyIdleMs(bytes), sent?: SentCopies): Promise<void> {
    const { clock } = this.#options
    const startedAt = clock.monotonic()
    const unpin = this.pin([key])
    try {
      await this.#reachMajority({ key, bytes }, idleMs, sent)
      if (clock.monotonic() - startedAt > confirmedMs) await this.#reachMajority({ key, bytes }, idleMs)
    } finally {
      unpin()
    }
  }

  /** A voter syncs a blob and its directory, so it needs the time of two writes. */
  #patienceMs(idleMs: number): number {
    return Math.max(idleMs, 2 * (this.#options.patienceMs?.(0) ?? 0))
  }

  #reachMajority({ key, bytes }: StoredBlob, idleMs: number, sent?: SentCopies): Promise<void> {
    const { node } = this.#options
    const quorums = this.quorums.begin({ key, bytes })
    return new Promise((resolve, reject) => {
      const stored = new Set<NodeId>()
      const countIn = (voters: readonly NodeId[]): number => voters.filter((voter) => stored.has(voter)).length
      const isShort = (voters: readonly NodeId[]): boolean => countIn(voters) <= voters.length / 2
      const asked = [...new Set(quorums.flat())]
      const copies = asked.map(async (voter) => {
        if (voter !== node)
          await (sent?.get(voter) ?? this.#uploads.copy(voter, { key, bytes }, this.#patienceMs(idleMs)))
        stored.add(voter)
        if (!quorums.some(isShort)) resolve()
      })
      void Promise.allSettled(copies).then((outcomes) => {
        const voters = quorums.find(isShort)
        if (voters === undefined) return
        // A voter that has left meanwhile owes no copy.
        if (String(this.quorums.begin({ key, bytes })) !== String(quorums))
          return resolve(this.#reachMajority({ key, bytes }, idleMs))
        const causes = outcomes.flatMap((outcome, at) =>
          outcome.status === 'rejected' ? `${asked[at]}: ${(outcome.reason as Error).message}` : [],
        )
        const message = `only ${countIn(voters)} of ${voters.length} voters stored a value of ${bytes} bytes (${causes.join('; ')})`
        reject(new OperatingError('no-quorum', message, { retry: 'after' }))
      })
    })
  }

  /**
   * Leaves a verified copy on this node, asking `source` first. Rejects with `not-found` only if every node answered
   * that it has none.
   */
  fetch(blob: StoredBlob, source?: NodeId): Promise<void> {
    const { key, bytes } = blob
    const limit = bytes > largeBytes ? this.#limits.large : this.#limits.small
    this.#upkeep.stored(key)
    const fetching =
      this.#fetching.get(key) ??
      limit(async () => {
        if (!(await this.files.isIntact(key))) await this.#download(blob, source)
        this.#upkeep.fetched(key)
      }).finally(() => this.#fetching.delete(key))
    this.#fetching.set(key, fetching)
    return fetching
  }

  /** The whole content in memory. Use `stream` for a large blob. */
  async read(blob: StoredBlob, source?: NodeId): Promise<Buffer> {
    const data =
      (await this.files.read(blob.key)) ?? (await this.fetch(blob, source).then(() => this.files.read(blob.key)))
    if (data === null) throw unreadable(blob.key)
    return data
  }

  /** Fetches the blob and yields it in parts. If it is damaged meanwhile, the stream fails before its last part. */
  async *stream(blob: StoredBlob, source?: NodeId): AsyncGenerator<Uint8Array> {
    const { key, bytes } = blob
    const unpin = this.pin([key])
    try {
      await this.fetch(blob, source)
      const hash = createHash('sha256')
      for (let offset = 0; offset < bytes;) {
        const part = await this.files.readRange(key, offset, Math.min(partBytes, bytes - offset))
        hash.update(part)
        offset += part.length
        if (part.length === 0 || (offset === bytes && !key.endsWith(hash.digest('hex')))) throw unreadable(key)
        yield part
      }
    } finally {
      unpin()
    }
  }

  stop(): void {
    this.#upkeep.stop()
    this.#uploads.stop()
  }

  /** A writer counts copies by node id. An empty directory may have the id of a voter without being that voter. */
  #refuseWithoutLog(): void {
    const { node, members } = this.#options
    if (members().voters.length === 0) throw new OperatingError('no-leader', `${node} has not joined the cluster yet`)
  }

  async #receive(message: Uint8Array): Promise<null> {
    this.#refuseWithoutLog()
    const end = message.indexOf(0x0a)
    const key = new TextDecoder().decode(message.subarray(0, end))
    this.#upkeep.stored(key)
    const blob = await this.#limits.small(() => this.files.add(prefixOf(key), [message.subarray(end + 1)], key))
    if (blob === null) throw new OperatingError('storage-failed', `the value ${key} was damaged on its way`)
    this.#upkeep.fetched(key)
    return null
  }

  #download(blob: StoredBlob, source: NodeId | undefined): Promise<void> {
    const { node, members, nodes } = this.#options
    const peers = [...new Set([source ?? node, ...members().voters, ...nodes()])].filter((peer) => peer !== node)
    return this.#downloads.download(blob, peers).catch((error: unknown) => {
      if (error instanceof OperatingError && error.code === 'not-found') this.#upkeep.notFound(blob.key)
      throw error
    })
  }
}

function unreadable(key: BlobKey): OperatingError {
  return new OperatingError('storage-failed', `cannot read the stored value ${key}; check this node's disk`)
}
