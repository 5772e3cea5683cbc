/**
 * A few in-memory Raft cores, with disks and a network that the test drives step by step. Nothing is written, sent or
 * delivered automatically. A disk keeps exactly what was made durable, and a crash loses the rest. A node's state
 * machine, and so a snapshot, is the list of its applied entries.
 */
import { encodeConfiguration, makeConfiguration } from '../../../src/cluster/raft/configuration.ts'
import type { ConfigurationChange } from '../../../src/cluster/raft/configuration.ts'
import type { Persist, RaftEffects, RaftEvent, RaftOptions, SnapshotMeta } from '../../../src/cluster/raft/effects.ts'
import type { Entry, Index } from '../../../src/cluster/raft/entry.ts'
import type { Message } from '../../../src/cluster/raft/messages.ts'
import { Raft } from '../../../src/cluster/raft/raft.ts'
import { assert } from '../../../src/std/assert.ts'
import { compareIds } from '../../../src/model/ids.ts'
import type { ClusterId, DirectoryId, NodeId, ProposalId } from '../../../src/model/ids.ts'
import { assertKept, diskOf, lastIndexOf, writeInto } from './lab-disk.ts'
import type { Disk, LogImage, Remains } from './lab-disk.ts'

export type LabLimits = Omit<RaftOptions, 'id' | 'hardState' | 'snapshot' | 'entries' | 'seed'>

export const labLimits: LabLimits = {
  heartbeatTicks: 3,
  electionTicks: 10,
  appendBytesMax: 1_000,
  inflightMax: 4,
  inflightBytesMax: 4_000,
  proposalBytesMax: 100,
  uncommittedBytesMax: 10_000,
  unappliedEntriesMax: 100,
  logBytesMax: 1_000_000,
  trailingEntries: 0,
  pendingProposalsMax: 100,
  pendingReadsMax: 100,
  votersMax: 5,
  leaseReads: false,
}

/** How many writes a disk may roll back. */
const beforeMax = 20

/** A snapshot in transit. */
export type SnapshotInFlight = { from: NodeId; to: NodeId; term: number; snapshot: SnapshotMeta }

export class LabNode {
  readonly id: NodeId
  /** Without one, the node stands for an older release. */
  directory: DirectoryId | undefined
  disk: Disk
  /** The disk before each recent write, oldest first: the states that it may roll back to. */
  before: Disk[] = []
  /** During recovery, the end of the longest log that it lost entries from. */
  lostUpTo: Index = 0
  /** Complete snapshots on disk, by index. */
  readonly snapshots = new Map<Index, { readonly meta: SnapshotMeta; readonly content: readonly Entry[] }>()
  /** Undefined while crashed or not started yet. */
  raft: Raft | undefined
  /** Batches that are not yet durable, oldest first. */
  writes: Persist[] = []
  /** The current process's in-memory log: the disk plus the pending writes. */
  memory: LogImage = { snapshot: null, entries: [] }
  /** The entries that the current state machine has applied since entry 1, directly or from a snapshot. */
  applied: Entry[] = []
  /** While set, the state machine does not report its progress. */
  isSilent = false
  /** The current process's completed and refused reads. */
  readable: { id: number; index: Index }[] = []
  readsRefused: number[] = []
  starts = 0

  constructor(id: NodeId, disk: Disk) {
    this.id = id
    this.disk = disk
  }

  /** The in-memory entries. */
  get log(): readonly Entry[] {
    return this.memory.entries
  }
}

/** Called after every change, with the node's effects. */
export type LabObserver = (node: LabNode, effects: RaftEffects) => void

export class Lab {
  readonly nodes = new Map<NodeId, LabNode>()
  /** Undelivered messages, in send order. */
  network: Message[] = []
  snapshotsInFlight: SnapshotInFlight[] = []
  /** The wall clock of all nodes. */
  now = 1_000
  /**
   * Gives every message of a leader its list of terms, so that a node that has restarted need not ask for it. A real
   * restart has the same effect, because it breaks the links and so makes the leader probe.
   */
  alwaysSendsTerms = false
  readonly #limits: LabLimits
  readonly #seed: number
  readonly #observe: LabObserver
  #reads = 0

  constructor(options: { size: number; seed?: number; limits?: Partial<LabLimits>; observe?: LabObserver }) {
    this.#limits = { ...labLimits, ...options.limits }
    this.#seed = options.seed ?? 1
    this.#observe = options.observe ?? (() => {})
    const ids = nodeIds(options.size)
    for (const id of ids) {
      const hardState = { term: 1, vote: null, commit: 1, isRecovering: false }
      this.nodes.set(id, new LabNode(id, { hardState, snapshot: null, entries: [firstEntry(ids)] }))
    }
  }

  get ids(): readonly NodeId[] {
    return [...this.nodes.keys()].sort(compareIds)
  }

  node(id: string): LabNode {
    const node = this.nodes.get(id as NodeId)
    if (node === undefined) throw new Error(`no node ${id}`)
    return node
  }

  raft(id: string): Raft {
    const { raft } = this.node(id)
    if (raft === undefined) throw new Error(`${id} is not running`)
    return raft
  }

  /** Adds a joining node with an empty disk, replacing any node with this id. */
  join(id: string, directory?: DirectoryId): void {
    const hardState = { term: 0, vote: null, commit: 0, isRecovering: true }
    const starts = this.nodes.get(id as NodeId)?.starts ?? 0
    const node = new LabNode(id as NodeId, { hardState, snapshot: null, entries: [] })
    Object.assign(node, { starts, directory })
    this.nodes.set(node.id, node)
    this.start(id)
  }

  /** Starts the node from its disk. */
  start(id: string, limits: Partial<LabLimits> = {}): void {
    const node = this.node(id)
    node.starts += 1
    node.applied = []
    node.writes = []
    node.readable = []
    node.readsRefused = []
    node.memory = { snapshot: node.disk.snapshot, entries: [...node.disk.entries] }
    node.raft = new Raft({
      ...this.#limits,
      ...limits,
      id: node.id,
      directory: node.directory,
      hardState: node.disk.hardState,
      snapshot: node.disk.snapshot,
      entries: [...node.disk.entries],
      seed: this.#seed * 1_000 + this.ids.indexOf(node.id) * 100 + node.starts,
    })
    this.take(id)
  }

  startAll(): this {
    for (const id of this.ids) this.start(id)
    return this
  }

  /** Loses everything that is not on disk. Sent messages stay in flight. */
  crash(id: string): void {
    const node = this.node(id)
    node.raft = undefined
    node.writes = []
  }

  /**
   * Drops a crashed node's vote and its entries after `index`, and resets its term to `term`. `isDetected`: the next
   * start detects it.
   */
  lose(id: string, index: Index, { term, isDetected }: { term: string | undefined; isDetected: boolean }): void {
    const { disk } = this.node(id)
    this.damage(id, { left: disk, upTo: index, term: Number(term ?? disk.hardState.term), isDetected })
  }

  /** Replaces a crashed node's disk with what corruption left. */
  damage(id: string, remains: Remains): void {
    const node = this.node(id)
    assert(node.raft === undefined, `${id} has crashed`)
    node.lostUpTo = Math.max(node.disk.hardState.isRecovering ? node.lostUpTo : 0, lastIndexOf(node.disk))
    node.disk = diskOf(remains, node.disk.hardState.commit)
    node.before = []
  }

  step(id: string, event: RaftEvent): RaftEffects {
    this.raft(id).step(event)
    return this.take(id)
  }

  take(id: string): RaftEffects {
    const node = this.node(id)
    const hadEffects = this.raft(id).hasEffects
    const effects = this.raft(id).take()
    assert(hadEffects || isNothing(effects), `${id} says when it has effects`)
    if (effects.persist !== null) {
      node.writes.push(effects.persist)
      writeInto(node.memory, effects.persist)
    }
    this.send(id, effects.send)
    for (const { peer, term, snapshot } of effects.sendSnapshot) {
      assert(node.snapshots.has(snapshot.index), `${id} has the snapshot that it is to send`)
      this.snapshotsInFlight.push({ from: node.id, to: peer, term, snapshot })
    }
    if (effects.restore !== null) node.applied = [...this.#contentOf(node, effects.restore)]
    node.applied.push(...effects.apply)
    if (!node.isSilent) this.raft(id).step({ kind: 'applied', index: node.applied.length })
    node.readable.push(...effects.reads)
    node.readsRefused.push(...effects.readsRefused)
    this.#observe(node, effects)
    return effects
  }

  /** Makes the oldest write durable. */
  write(id: string): Persist {
    const node = this.node(id)
    const batch = node.writes.shift()
    if (batch === undefined) throw new Error(`${id} has nothing to write`)
    node.before.push({ ...node.disk, entries: [...node.disk.entries] })
    if (node.before.length > beforeMax) node.before.shift()
    writeInto(node.disk, batch)
    node.disk.hardState = batch.hardState
    return batch
  }

  /** Makes the oldest write durable, sends its messages and notifies the core. */
  persist(id: string): void {
    const batch = this.write(id)
    this.send(id, batch.then)
    this.step(id, { kind: 'persisted', seq: batch.seq })
  }

  /** Puts messages into the network. None may promise what the sender's disk does not hold (R1). */
  send(id: string, messages: readonly Message[]): void {
    for (const message of messages) assertKept(this.node(id).disk, message)
    const { directory } = this.node(id)
    for (const each of messages) {
      const terms = this.alwaysSendsTerms && each.termId !== undefined && { terms: this.raft(id).status().terms }
      this.network.push({ ...each, ...(directory !== undefined && { directory }), ...terms })
    }
  }

  persistAll(id: string): void {
    while (this.node(id).writes.length > 0) this.persist(id)
  }

  tick(id: string, count = 1): void {
    for (let i = 0; i < count; i += 1) this.step(id, { kind: 'tick', now: this.now })
  }

  propose(id: string, proposal: { id: string; text?: string }): RaftEffects {
    const data = new TextEncoder().encode(proposal.text ?? proposal.id)
    return this.step(id, { kind: 'propose', id: proposal.id as ProposalId, content: { kind: 'command', data } })
  }

  change(id: string, proposal: { id: string; change: ConfigurationChange }): RaftEffects {
    const { id: proposalId, change } = proposal
    return this.step(id, { kind: 'propose', id: proposalId as ProposalId, content: { kind: 'change', change } })
  }

  /** The id that the next read will get. */
  get nextRead(): number {
    return this.#reads + 1
  }

  /** Requests a read and returns its id. */
  read(id: string): number {
    this.#reads += 1
    this.step(id, { kind: 'read', id: this.#reads })
    return this.#reads
  }

  /** Takes a durable snapshot at the applied index, or at `index`. */
  snapshot(id: string, index?: Index): SnapshotMeta | null {
    const node = this.node(id)
    const upTo = index ?? node.applied.length
    const snapshot = this.raft(id).snapshotMeta(upTo)
    if (snapshot === null) return null
    node.snapshots.set(upTo, { meta: snapshot, content: node.applied.slice(0, upTo) })
    this.step(id, { kind: 'snapshotted', snapshot })
    return snapshot
  }

  /** Delivers a snapshot and makes it durable at the receiver. */
  deliverSnapshot({ from, to, term, snapshot }: SnapshotInFlight): void {
    const node = this.node(to)
    if (node.raft === undefined) {
      this.failSnapshot({ from, to })
      return
    }
    node.snapshots.set(snapshot.index, { meta: snapshot, content: this.#contentOf(this.node(from), snapshot) })
    this.step(to, { kind: 'snapshot-received', from, term, snapshot })
  }

  failSnapshot({ from, to }: Pick<SnapshotInFlight, 'from' | 'to'>): void {
    if (this.node(from).raft !== undefined) this.step(from, { kind: 'snapshot-failed', peer: to })
  }

  /** Fails the snapshots that were delivered but not installed, as a driver does after a timeout. */
  giveUpSnapshots(): void {
    for (const from of this.leaders) {
      for (const { node: to, state } of this.raft(from).status().progress) {
        const isInFlight = this.snapshotsInFlight.some((one) => one.from === from && one.to === to)
        if (state === 'snapshot' && !isInFlight) this.failSnapshot({ from, to })
      }
    }
  }

  /** Delivers the message if its receiver is running. */
  deliver(message: Message): void {
    if (this.nodes.get(message.to)?.raft !== undefined) this.step(message.to, { kind: 'message', message })
  }

  /** Removes and returns the matching messages. The predicate is called once for each. */
  takeMessages(isMeant: (message: Message) => boolean): Message[] {
    const taken: Message[] = []
    this.network = this.network.filter((message) => {
      if (!isMeant(message)) return true
      taken.push(message)
      return false
    })
    return taken
  }

  /** Writes and delivers until quiescent. `isCut` messages are lost, and a snapshot fails on a fully cut link. */
  settle(isCut: (message: Message) => boolean = () => false): void {
    for (let round = 0; round < 1_000; round += 1) {
      for (const id of this.ids) if (this.node(id).raft !== undefined) this.persistAll(id)
      if (this.network.length === 0 && this.snapshotsInFlight.length === 0) return
      for (const message of this.takeMessages(() => true)) if (!isCut(message)) this.deliver(message)
      for (const snapshot of this.snapshotsInFlight.splice(0)) {
        const { from, to, term } = snapshot
        if (isCut({ from, to, term, kind: 'timeout-now' })) this.failSnapshot(snapshot)
        else this.deliverSnapshot(snapshot)
      }
    }
    throw new Error('the cluster does not come to rest')
  }

  /** Ticks the node until it campaigns. */
  campaign(id: string): void {
    for (let i = 0; i < 2 * this.#limits.electionTicks; i += 1) {
      const { send, status } = this.step(id, { kind: 'tick', now: this.now })
      if (send.some((message) => message.kind === 'pre-vote-request') || status?.role === 'candidate') return
    }
    throw new Error(`${id} does not campaign`)
  }

  /** Elects the node in a cluster that has no leader yet. */
  elect(id: string): void {
    this.campaign(id)
    this.settle()
    if (this.raft(id).status().role !== 'leader') throw new Error(`${id} was not elected`)
  }

  /** Runs a round of the leader's heartbeats, and settles. */
  beat(id: string, isCut?: (message: Message) => boolean): void {
    for (let i = 0; i < this.#limits.heartbeatTicks; i += 1) {
      this.tick(id)
      if (this.network.some((message) => message.kind === 'heartbeat-request' && message.from === id)) break
    }
    this.settle(isCut)
  }

  get leaders(): readonly NodeId[] {
    return this.ids.filter((id) => this.node(id).raft?.status().role === 'leader')
  }

  #contentOf(node: LabNode, snapshot: SnapshotMeta): readonly Entry[] {
    const content = node.snapshots.get(snapshot.index)?.content
    assert(content?.at(-1)?.term === snapshot.term, `${node.id} has the snapshot at ${snapshot.index}`)
    return content
  }
}

function isNothing(effects: RaftEffects): boolean {
  return Object.values(effects).every((effect) => effect === null || (Array.isArray(effect) && effect.length === 0))
}

export function nodeIds(size: number): NodeId[] {
  return Array.from({ length: size }, (_, at) => `n${at + 1}` as NodeId)
}

export function firstEntry(voters: readonly NodeId[]): Entry {
  const data = encodeConfiguration(makeConfiguration('lab' as ClusterId, voters))
  return { index: 1, term: 1, kind: 'configuration', id: '' as ProposalId, time: 0, data }
}

export function command(index: number, term: number, text = `${index}/${term}`): Entry {
  return { index, term, kind: 'command', id: text as ProposalId, time: 0, data: new TextEncoder().encode(text) }
}

/** Builds a log from its terms, such as `1 1 2`. The first entry is the configuration, and the rest are commands. */
export function logOfTerms(voters: readonly NodeId[], terms: readonly number[]): Entry[] {
  return [firstEntry(voters), ...terms.slice(1).map((term, at) => command(at + 2, term))]
}

export function message<K extends Message['kind']>(
  kind: K,
  fields: Omit<Extract<Message, { kind: K }>, 'kind' | 'from' | 'to'> & { from: string; to: string },
): Message {
  return { kind, ...fields } as unknown as Message
}
