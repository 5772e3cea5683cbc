import { randomUUID } from 'node:crypto'
import { startConsensus } from '../../../src/cluster/consensus/start.ts'
import type { ConsensusPorts } from '../../../src/cluster/consensus/ports.ts'
import type {
  Consensus,
  ConsensusEvents,
  ConsensusOptions,
  ConsensusStarted,
  ConsensusStatus,
} from '../../../src/cluster/consensus/consensus.ts'
import type { Entry } from '../../../src/cluster/raft/entry.ts'
import { realClock } from '../../../src/std/clock.ts'
import type { Clock } from '../../../src/std/clock.ts'
import type { ClusterId, NodeId, ProposalId } from '../../../src/model/ids.ts'
import type { OperatingError } from '../../../src/model/operating-error.ts'
import { waitFor } from '../../wait.ts'

/** Records a node's events since its start. */
export class Recorder implements ConsensusEvents {
  /** Since the last `restore`. */
  entries: Entry[] = []
  readonly restores: { index: number; time: number }[] = []
  readonly reads = new Map<number, number>()
  readonly readsRefused: number[] = []
  /** The state machine of these tests: the commands from the restored snapshot and later entries. */
  #commands: string[] = []
  #applied = 0
  #wanted = 0
  /** Used to answer `snapshotWanted`. Null never answers. */
  consensus: Consensus | null = null
  takesSnapshots = true
  /** Keeps only the number of commands as its state. */
  forgets = false
  readonly refusals = new Map<ProposalId, string>()
  readonly statuses: ConsensusStatus[] = []
  readonly lines: { level: string; event: string; fields: Record<string, unknown> }[] = []
  readonly failures: OperatingError[] = []

  restore({ index, time, bytes }: { index: number; time: number; bytes: Uint8Array }): void {
    this.restores.push({ index, time })
    this.entries = []
    this.#applied = index
    this.#commands = JSON.parse(new TextDecoder().decode(bytes)) as string[]
    this.consensus?.applied(index)
  }

  committed(entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (entry.index !== this.#applied + 1) throw new Error(`entry ${entry.index} after ${this.#applied}`)
      this.#applied = entry.index
      if (!this.forgets) this.entries.push(entry)
      if (entry.kind === 'command' && this.forgets) this.#commands.length += 1
      else if (entry.kind === 'command') this.#commands.push(new TextDecoder().decode(entry.data))
    }
    this.consensus?.applied(this.#applied)
  }

  readable(id: number, index: number): void {
    this.reads.set(id, index)
  }

  readRefused(id: number): void {
    this.readsRefused.push(id)
  }

  snapshotWanted(): void {
    this.#wanted += 1
    if (this.takesSnapshots) setImmediate(() => this.saveSnapshot())
  }

  get wanted(): number {
    return this.#wanted
  }

  get applied(): number {
    return this.#applied
  }

  saveSnapshot(): void {
    const state = this.forgets ? [] : this.#commands
    const bytes = new TextEncoder().encode(JSON.stringify(state))
    this.consensus?.saveSnapshot({ index: this.#applied, bytes })
  }

  refused(id: ProposalId, why: string): void {
    this.refusals.set(id, why)
  }

  status(status: ConsensusStatus): void {
    this.statuses.push(status)
  }

  log(level: string, event: string, fields: Record<string, unknown>): void {
    this.lines.push({ level, event, fields })
  }

  failed(error: OperatingError): void {
    this.failures.push(error)
  }

  get last(): ConsensusStatus | undefined {
    return this.statuses.at(-1)
  }

  /** The committed commands, as text. */
  commands(): string[] {
    return this.#commands
  }

  knows(id: ProposalId): boolean {
    return this.entries.some((entry) => entry.id === id)
  }
}

export function consensusOptions(nodeId: NodeId, change: Partial<ConsensusOptions> = {}): ConsensusOptions {
  return {
    nodeId,
    dataDir: '/nowhere',
    clusterName: 'test',
    secret: 'a secret of at least thirty-two bytes',
    listen: { host: '127.0.0.1', port: 0 },
    advertiseRaft: null,
    bootstrapExpect: 3,
    heartbeatMs: 40,
    electionTimeoutMs: 300,
    logBytesMax: 64 * 1024 * 1024,
    snapshotEntries: 10_000,
    reserveBytes: 0,
    votersMax: 7,
    leaseReads: false,
    version: '0.0.0',
    ...change,
  }
}

/** A clock that counts its pending timers. */
export class CountingClock implements Clock {
  pending = 0
  /** A simulated process pause. */
  pausedMs = 0
  now = (): number => realClock.now()
  monotonic = (): number => realClock.monotonic() + this.pausedMs
  readonly #hurry: (ms: number) => boolean

  constructor(hurry: (ms: number) => boolean = () => false) {
    this.#hurry = hurry
  }

  after(ms: number, fire: () => void): { cancel(): void } {
    let isPending = true
    const done = (): void => {
      if (isPending) this.pending -= 1
      isPending = false
    }
    this.pending += 1
    const timer = realClock.after(this.#hurry(ms) ? 1 : ms, () => {
      done()
      fire()
    })
    return {
      cancel: () => {
        done()
        timer.cancel()
      },
    }
  }
}

export type TestNode = {
  readonly id: NodeId
  readonly recorder: Recorder
  readonly started: ConsensusStarted
}

export type LoopNode = TestNode & { readonly clock: CountingClock }

export type NodePorts = Pick<ConsensusPorts, 'store' | 'snapshots' | 'makeTransport'> & {
  /** Nothing runs once it is over. */
  readonly lifetime?: { readonly isOver: boolean }
  readonly freeBytes?: ConsensusPorts['freeBytes']
  readonly clock?: CountingClock
}

let seeds = 0

export async function startNode(
  options: ConsensusOptions & { readonly nodeId: NodeId },
  ports: NodePorts,
): Promise<LoopNode> {
  const recorder = new Recorder()
  const { lifetime, clock = new CountingClock(), ...given } = ports
  const ifAlive = (run: () => void): (() => void) => {
    return () => {
      if (lifetime?.isOver !== true) run()
    }
  }
  const started = await startConsensus(options, recorder, {
    freeBytes: () => Promise.resolve(Infinity),
    ...given,
    clock: {
      now: clock.now,
      monotonic: clock.monotonic,
      after: (ms, fire) => clock.after(ms, ifAlive(fire)),
    },
    afterIo: (run) => void setImmediate(ifAlive(run)),
    seed: (seeds += 1),
    boot: randomUUID(),
    newClusterId: randomUUID() as ClusterId,
  })
  recorder.consensus = started.consensus
  // Report what was applied before consensus was available.
  if (recorder.applied > 0) started.consensus.applied(recorder.applied)
  return { id: options.nodeId, recorder, started, clock }
}

export function introduce(nodes: readonly TestNode[]): void {
  for (const node of nodes)
    for (const other of nodes) node.started.consensus.learnPeer(other.id, other.started.raftAddress)
}

/** The leader that all nodes agree on. */
export function leaderOf<Node extends TestNode>(nodes: readonly Node[]): Promise<Node> {
  return waitFor(`one leader of ${nodes.map(({ id }) => id).join(', ')}`, () => {
    const leaders = new Set(nodes.map(({ recorder }) => recorder.last?.raft?.leader ?? null))
    const [leader] = leaders
    if (leaders.size !== 1 || leader === null) return undefined
    return nodes.find(({ id, recorder }) => id === leader && recorder.last?.raft?.role === 'leader')
  })
}

let proposals = 0

export function propose(node: TestNode, text: string): ProposalId {
  const id = `${node.id}.${node.started.generation}.${(proposals += 1)}` as ProposalId
  node.started.consensus.propose(id, { kind: 'command', data: new TextEncoder().encode(text) })
  return id
}

/** Retries a proposal until it is committed on all given nodes, as a client would. */
export async function write(node: TestNode, text: string, on: readonly TestNode[]): Promise<void> {
  let id = propose(node, text)
  await waitFor(`"${text.slice(0, 40)}" on ${on.map((each) => each.id).join(', ')}`, () => {
    if (node.recorder.refusals.has(id)) id = propose(node, text)
    return on.every(({ recorder }) => recorder.commands().includes(text))
  })
}
