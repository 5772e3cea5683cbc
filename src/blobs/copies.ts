/**
 * Keeps blobs safe across a change of the voters. Raft moves the log to a new majority by itself, but not the blobs
 * that the log refers to. Every promotion, demotion and removal therefore goes through `change`, on the node that
 * proposes it:
 *
 * 1. The voters after the change fetch the referenced blobs. Writes are not affected, however long this takes.
 * 2. The change is announced to every member. From then on, a write needs a majority of both the old and the new
 *    voters. Each member answers with the blobs that it has replicated and that have no reference yet.
 * 3. After a linearizable read, step 1 is repeated for those blobs and for the references that are new.
 *
 * So each blob is either counted in step 1 or 3, or was written for the new voters. A learner is promoted only with
 * every blob that any node can supply. A member is demoted or removed only if a majority of the remaining voters has
 * every blob that it may hold.
 */
import type { NodeId } from '../model/ids.ts'
import { OperatingError } from '../model/operating-error.ts'
import type { Rpc, RpcMethod } from '../net/peers/rpc.ts'
import type { Clock } from '../std/clock.ts'
import { pause } from '../std/pause.ts'
import { within } from '../std/within.ts'
import { counted } from '../std/text/plural.ts'
import type { BlobKey, StoredBlob } from './keys.ts'
import { announcementMs, votersAfter, type AttemptId, type Members, type VoterChange } from './quorums.ts'
import type { BlobStore } from './store.ts'

export type BlobCopiesOptions = {
  readonly node: NodeId
  readonly store: BlobStore
  readonly rpc: Rpc
  /** A linearizable read of the configuration. */
  readonly newestMembers: (timeoutMs: number) => Promise<Members>
  readonly isReachable: (node: NodeId) => boolean
  readonly clock: Clock
}

/** A change that was refused because it would leave blobs with too few copies. */
export class CopiesMissing extends OperatingError {
  constructor(message: string) {
    super('change-refused', message)
  }
}

type Inventory = { readonly blobs: readonly StoredBlob[]; readonly fetchMs: number }

/** Returns the keys that the node still lacks after fetching for `fetchMs`. */
const takeInventory: RpcMethod<Inventory, BlobKey[]> = { name: 'blobs.inventory' }
const announceChange: RpcMethod<VoterChange & AttemptId, StoredBlob[]> = { name: 'blobs.announce' }
const withdrawChange: RpcMethod<{ node: NodeId } & AttemptId, null> = { name: 'blobs.withdraw' }

const batchBlobs = 1000
const concurrency = 4
const fetchMsMax = 1000
const answerMs = 2000
const retryMs = 100
/** The part of a change's time limit that copying may use. The rest is left for the proposal. */
const copyingShare = { normal: 0.6, forced: 0.25 }

/** One attempt at a change. `safe` holds the blobs that need no further check. */
type Attempt = {
  readonly id: string
  readonly change: VoterChange
  readonly members: Members
  readonly deadline: number
  readonly safe: Set<BlobKey>
}

export class BlobCopies {
  readonly #options: BlobCopiesOptions
  #attempts = 0

  constructor(options: BlobCopiesOptions) {
    const { rpc, store } = options
    this.#options = options
    rpc.handle(takeInventory, (inventory) => this.#lackingHere(inventory))
    rpc.handle(announceChange, (change) => store.quorums.announce(change))
    rpc.handle(withdrawChange, ({ node, attempt }) => (store.quorums.withdraw(node, attempt), null))
  }

  /**
   * Calls `propose` once the blobs allow the change, or rejects with `CopiesMissing`. With `force`, it only tries to
   * copy them.
   */
  async change(
    change: VoterChange,
    { timeoutMs, force = false }: { readonly timeoutMs: number; readonly force?: boolean },
    propose: (timeoutMs: number) => Promise<void>,
  ): Promise<void> {
    const { clock, newestMembers } = this.#options
    const startedAt = clock.monotonic()
    const leftMs = (): number => Math.ceil(Math.max(timeoutMs / 4, startedAt + timeoutMs - clock.monotonic()))
    const members = await newestMembers(timeoutMs)
    // Propose an impossible change anyway, so that the caller gets the error from Raft.
    if (!isPossible(change, members)) return propose(leftMs())
    const deadline = clock.monotonic() + timeoutMs * copyingShare[force ? 'forced' : 'normal']
    const id = `${this.#options.node} ${++this.#attempts}`
    const attempt = { id, change, members, deadline, safe: new Set<BlobKey>() }
    const unlessForced = (error: unknown): void => {
      if (!force || !(error instanceof OperatingError)) throw error
    }
    await this.#copy(attempt, []).catch(unlessForced)
    try {
      await this.#copyRest(attempt, leftMs).catch(unlessForced)
      await propose(leftMs())
    } catch (error) {
      const mayBeCommitted = !(error instanceof OperatingError) || error.code === 'outcome-unknown'
      if (!mayBeCommitted) this.#withdraw(attempt)
      throw error
    }
  }

  /** Steps 2 and 3. */
  async #copyRest(attempt: Attempt, leftMs: () => number): Promise<void> {
    const { store, rpc, newestMembers, clock } = this.#options
    const { change, members } = attempt
    const { kind, node: subject } = change
    const announcedAt = clock.monotonic()
    const announcement = { kind, node: subject, attempt: attempt.id }
    const pending = store.quorums.announce(announcement)
    const silent: NodeId[] = []
    await Promise.all(
      this.#peers(members).map(async (peer) => {
        const blobs = await rpc.request(peer, announceChange, announcement, { timeoutMs: answerMs }).catch(() => null)
        if (blobs !== null) pending.push(...blobs)
        else if (kind !== 'remove' || peer !== subject) silent.push(peer)
      }),
    )
    const hasChanged = async (): Promise<boolean> =>
      String((await newestMembers(leftMs())).voters) !== String(members.voters)
    if (await hasChanged()) throw underWay(change, 'the voters have just changed')
    if (pending.length === 0 && store.referenced().length === 0) return
    if (silent.length > 0) throw underWay(change, `no answer from ${silent.join(', ')}, which may be storing data`)
    await this.#copy(attempt, pending)
    if (await hasChanged()) throw underWay(change, 'the voters have just changed')
    if (clock.monotonic() - announcedAt > announcementMs / 2)
      throw underWay(change, 'recent data was still being copied')
  }

  #withdraw({ id, change: { node }, members }: Attempt): void {
    const { store, rpc } = this.#options
    store.quorums.withdraw(node, id)
    for (const peer of this.#peers(members))
      rpc.request(peer, withdrawChange, { node, attempt: id }).catch(() => undefined)
  }

  /** The other members that can be told of a change. */
  #peers(members: Members): NodeId[] {
    const { node, isReachable } = this.#options
    return allOf(members).filter((peer) => peer !== node && isReachable(peer))
  }

  /** Resolves once the pending blobs, and those that are referenced now, are safe or no longer needed. */
  async #copy(attempt: Attempt, pending: readonly StoredBlob[]): Promise<void> {
    const { store, clock } = this.#options
    const { change, deadline, safe } = attempt
    const pendingKeys = new Set(pending.map(({ key }) => key))
    let blobs = [...store.referenced().filter(({ key }) => !pendingKeys.has(key)), ...pending]
    for (;;) {
      // Skip blobs that have lost their reference. A blob that replaces one of them is checked in step 3, or was
      // written for the new voters.
      blobs = blobs.filter(({ key }) => !safe.has(key) && (pendingKeys.has(key) || store.isReferenced(key)))
      if (blobs.length === 0) return
      const lacking = await this.#survey(attempt, blobs)
      for (const { key } of blobs) if (isSafe(attempt, lacking, key, store.isReferenced(key))) safe.add(key)
      const unsafe = blobs.filter(({ key }) => !safe.has(key))
      if (unsafe.length === 0) return
      if (clock.monotonic() >= deadline) throw new CopiesMissing(explain(change, attempt.members, lacking, unsafe))
      await pause(retryMs, { clock })
    }
  }

  /** Asks the voters, and the node that the change is about, which of the blobs they lack. */
  async #survey({ change, members, deadline }: Attempt, blobs: readonly StoredBlob[]): Promise<Survey> {
    const { node: self, clock, isReachable } = this.#options
    const after = votersAfter(members, change)
    const ask = async (node: NodeId): Promise<ReadonlySet<BlobKey> | null> => {
      if (node !== self && !isReachable(node)) return null
      const lacking = new Set<BlobKey>()
      for (let at = 0; at < blobs.length; at += batchBlobs) {
        const fetchMs = after.includes(node) ? Math.min(fetchMsMax, Math.max(0, deadline - clock.monotonic())) : 0
        const keys = await this.#lackingOn(node, { blobs: blobs.slice(at, at + batchBlobs), fetchMs })
        for (const key of keys) lacking.add(key)
      }
      return lacking
    }
    const nodes = [...new Set([...members.voters, change.node])]
    return new Map(await Promise.all(nodes.map(async (node) => [node, await ask(node).catch(() => null)] as const)))
  }

  #lackingOn(node: NodeId, inventory: Inventory): Promise<BlobKey[]> {
    const { rpc, node: self } = this.#options
    if (node === self) return this.#lackingHere(inventory)
    return rpc.request(node, takeInventory, inventory, { timeoutMs: Math.ceil(inventory.fetchMs) + answerMs })
  }

  /** A transfer that has begun goes on after `fetchMs`, so that a large blob arrives over several attempts. */
  async #lackingHere({ blobs, fetchMs }: Inventory): Promise<BlobKey[]> {
    const { store, clock } = this.#options
    const lacking = new Set<StoredBlob>()
    await forEach(blobs, async (blob) => {
      if ((await store.files.sizeOf(blob.key)) !== blob.bytes) lacking.add(blob)
    })
    if (lacking.size > 0 && fetchMs > 0) {
      let isLate = false
      const fetching = forEach([...lacking], async (blob) => {
        if (isLate) return
        await store.fetch(blob).then(
          () => lacking.delete(blob),
          () => undefined,
        )
      })
      await within(fetching, { clock, ms: fetchMs, cancelled: new AbortController().signal })
      isLate = true
    }
    return [...lacking].map(({ key }) => key)
  }
}

function isPossible({ kind, node }: VoterChange, { voters, learners }: Members): boolean {
  const isLearner = learners.includes(node)
  const isOneOfSeveralVoters = voters.includes(node) && voters.length > 1
  return { promote: isLearner, demote: isOneOfSeveralVoters, remove: isLearner || isOneOfSeveralVoters }[kind]
}

/** What each node lacks. Null if it did not answer. */
type Survey = ReadonlyMap<NodeId, ReadonlySet<BlobKey> | null>

const holds = (survey: Survey, node: NodeId, key: BlobKey): boolean => survey.get(node)?.has(key) === false

/** A blob that is lost already must not block changes forever, so only copies that exist, or may exist, count. */
function isSafe({ change, members }: Attempt, survey: Survey, key: BlobKey, isReferenced: boolean): boolean {
  const { kind, node } = change
  const isAvailable = [...survey.keys()].some((each) => holds(survey, each, key))
  if (kind === 'promote') return holds(survey, node, key) || !isAvailable
  const after = votersAfter(members, change)
  if (after.filter((voter) => holds(survey, voter, key)).length > after.length / 2) return true
  if (survey.get(node) !== null) return !holds(survey, node, key)
  return !isAvailable && !isReferenced
}

function explain(change: VoterChange, members: Members, survey: Survey, unsafe: readonly StoredBlob[]): string {
  const { kind, node } = change
  const bytes = unsafe.reduce((sum, blob) => sum + blob.bytes, 0)
  const what = `${counted(unsafe.length, 'stored value')} (${bytes} bytes)`
  const after = votersAfter(members, change)
  const stateOf = (each: NodeId): string[] => {
    if (survey.get(each) === null) return [`${each} does not answer`]
    const count = unsafe.filter(({ key }) => !holds(survey, each, key)).length
    return count === 0 ? [] : [`${each} lacks ${count}`]
  }
  if (kind === 'promote') {
    const state = survey.get(node) === null ? 'it does not answer, and must have' : 'it is still fetching'
    return `promote ${node}: ${state} ${what}; try again shortly, and check its disk if this lasts`
  }
  const isOnlyCopy = unsafe.some(({ key }) => ![...survey.keys()].some((each) => holds(survey, each, key)))
  const way = isOnlyCopy
    ? `${node} may have the only copy, so start it again`
    : 'copying goes on, so try again shortly, and check these nodes and their disks if this lasts'
  const forced = kind === 'remove' ? '; to risk the data, add --force' : ''
  return `${kind} ${node}: no majority of the remaining voters has ${what}: ${after.flatMap(stateOf).join(', ')}; ${way}${forced}`
}

function underWay({ kind, node }: VoterChange, why: string): OperatingError {
  return new OperatingError('change-under-way', `${kind} ${node}: ${why}; try again`, { retry: 'after' })
}

function allOf({ voters, votersOutgoing, learners }: Members): NodeId[] {
  return [...new Set([...voters, ...votersOutgoing, ...learners])]
}

/** Visits a few items at a time, and starts no more after a failure. */
async function forEach<Item>(items: readonly Item[], visit: (item: Item) => Promise<unknown>): Promise<void> {
  const queue = items.toReversed()
  const work = async (): Promise<void> => {
    try {
      for (let item = queue.pop(); item !== undefined; item = queue.pop()) await visit(item)
    } finally {
      queue.length = 0
    }
  }
  await Promise.all(Array.from({ length: concurrency }, work))
}
