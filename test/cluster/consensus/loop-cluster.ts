import type { ConsensusOptions } from '../../../src/cluster/consensus/consensus.ts'
import type { ConsensusPorts } from '../../../src/cluster/consensus/ports.ts'
import type { ConfigurationChange } from '../../../src/cluster/raft/configuration.ts'
import type { LogStore } from '../../../src/cluster/storage/log-store.ts'
import { MemoryDisk, MemoryLogStore } from '../../doubles/memory-log-store.ts'
import { MemorySnapshotStore, MemorySnapshots } from '../../doubles/memory-snapshot-store.ts'
import type { SnapshotStore } from '../../../src/cluster/storage/snapshot-store.ts'
import type { Transport } from '../../../src/net/transport/transport.ts'
import type { NodeId, ProposalId } from '../../../src/model/ids.ts'
import { frameTypes } from '../../../src/net/wire/frame-types.ts'
import { waitFor } from '../../wait.ts'
import { GatedStore } from './gated-store.ts'
import { Hub } from './hub.ts'
import { CountingClock, consensusOptions, introduce, startNode } from './test-cluster.ts'
import type { LoopNode } from './test-cluster.ts'

const running = new Set<LoopNode>()

/** Call after each test. */
export async function stopClusters(): Promise<void> {
  for (const node of running) await node.started.consensus.stop()
  running.clear()
}

/** Nodes on one hub (or on `makeTransport`), each with a disk that outlives it. */
export class LoopCluster {
  readonly hub = new Hub()
  readonly disks = new Map<NodeId, MemoryDisk>()
  readonly files = new Map<NodeId, MemorySnapshots>()
  readonly stores = new Map<NodeId, GatedStore>()
  /** Free disk space per node. Unlimited by default. */
  readonly free = new Map<NodeId, number>()
  nodes: LoopNode[] = []
  readonly #options: Partial<ConsensusOptions>
  readonly #ports: LoopClusterPorts
  readonly #lifetimes = new Map<LoopNode, Lifetime>()

  constructor(options: Partial<ConsensusOptions> = {}, ports: LoopClusterPorts = {}) {
    this.#options = options
    this.#ports = ports
  }

  async start(id: NodeId, change: Partial<ConsensusOptions> = {}): Promise<LoopNode> {
    const disk = this.disks.get(id) ?? new MemoryDisk()
    this.disks.set(id, disk)
    const files = this.files.get(id) ?? new MemorySnapshots()
    this.files.set(id, files)
    const lifetime = new Lifetime()
    const store = new GatedStore(lifetime.mortal(this.#ports.store?.(id, lifetime) ?? new MemoryLogStore(disk)))
    this.stores.set(id, store)
    const snapshots = lifetime.mortal(this.#ports.snapshots?.(id, lifetime) ?? new MemorySnapshotStore(files))
    const make = this.#ports.makeTransport ?? ((_, link) => this.#onHub(id, link))
    const node = await startNode(
      { ...consensusOptions(id, { ...this.#options, ...change }), nodeId: id },
      {
        store,
        snapshots,
        makeTransport: (link) => (lifetime.transport = make(id, link)),
        lifetime,
        freeBytes: () => Promise.resolve(this.free.get(id) ?? Infinity),
        clock: new CountingClock(this.#ports.hurry ?? (() => false)),
      },
    )
    running.add(node)
    this.#lifetimes.set(node, lifetime)
    lifetime.killed = () => {
      disk.held = false
      this.#forget(node)
    }
    this.nodes = [...this.nodes.filter((each) => each.id !== id), node]
    introduce(this.nodes)
    return node
  }

  async startAll(ids: readonly NodeId[]): Promise<LoopNode[]> {
    for (const id of ids) await this.start(id)
    return this.nodes
  }

  async stop(node: LoopNode): Promise<void> {
    await node.started.consensus.stop()
    this.#forget(node)
  }

  /** Like SIGKILL: the node stops running, and its host refuses connections. */
  kill(node: LoopNode): void {
    this.#lifetimes.get(node)?.kill()
  }

  node(id: NodeId): LoopNode {
    const found = this.nodes.find((node) => node.id === id)
    if (found === undefined) throw new Error(`${id} does not run`)
    return found
  }

  store(node: LoopNode): GatedStore {
    const store = this.stores.get(node.id)
    if (store === undefined) throw new Error(`${node.id} has no store`)
    return store
  }

  framesOf(node: LoopNode, kind: keyof typeof frameTypes): number {
    return this.hub.sent.filter((frame) => frame.from === node.id && frame.type === frameTypes[kind]).length
  }

  #onHub(from: NodeId, link: Link): Transport {
    const transport = this.hub.makeTransport(link)
    const { sends } = this.#ports
    if (sends === undefined) return transport
    const send = transport.send.bind(transport)
    transport.send = (to, lane, type, payload) =>
      sends({ from, to, type, payload }, (bytes = payload) => send(to, lane, type, bytes))
    return transport
  }

  #forget(node: LoopNode): void {
    running.delete(node)
    this.nodes = this.nodes.filter((each) => each !== node)
  }
}

export type LoopClusterPorts = {
  readonly store?: (id: NodeId, lifetime: Lifetime) => LogStore | undefined
  readonly snapshots?: (id: NodeId, lifetime: Lifetime) => SnapshotStore | undefined
  /** Selects, by duration, the timers that fire immediately. */
  readonly hurry?: (ms: number) => boolean
  readonly makeTransport?: (id: NodeId, link: Link) => Transport
  /** Intercepts messages on the hub. `pass` forwards the same or other bytes. False means certainly not sent. */
  readonly sends?: (message: Sent, pass: (payload?: Uint8Array) => boolean) => boolean
}

type Link = Parameters<ConsensusPorts['makeTransport']>[0]
type Sent = { readonly from: NodeId; readonly to: NodeId; readonly type: number; readonly payload: Uint8Array }

/** One process. Once it is killed, its timers never fire, its writes never finish, and it sends nothing. */
export class Lifetime {
  isOver = false
  transport: Transport | undefined
  killed: () => void = () => undefined

  kill(): void {
    if (this.isOver) return
    this.isOver = true
    void this.transport?.close()
    this.killed()
  }

  /** Wraps a port so that its calls never complete after the kill. */
  mortal<Port extends object>(port: Port): Port {
    return new Proxy(port, {
      get: (target, name) => {
        const member: unknown = Reflect.get(target, name)
        if (typeof member !== 'function') return member
        return (...parameters: unknown[]): unknown => {
          const answer: unknown = this.isOver ? undefined : Reflect.apply(member, target, parameters)
          if (!(answer instanceof Promise)) return this.isOver ? new Promise(() => undefined) : answer
          return new Promise((resolve, reject) => {
            answer.then(
              (value) => this.isOver || resolve(value),
              (error: unknown) => this.isOver || reject(error as Error),
            )
          })
        }
      },
    })
  }
}

let changes = 0

/** Retries the change until the node's newest configuration is committed and as expected. */
export async function change(
  node: LoopNode,
  wanted: ConfigurationChange,
  isMade: (configuration: NonNullable<LoopNode['recorder']['last']>['raft'] & object) => boolean,
): Promise<void> {
  const propose = (): ProposalId => {
    const id = `${node.id}.${node.started.generation}.c${(changes += 1)}` as ProposalId
    node.started.consensus.propose(id, { kind: 'change', change: wanted })
    return id
  }
  let id = propose()
  await waitFor(`${wanted.kind} ${wanted.node}`, () => {
    const raft = node.recorder.last?.raft
    if (raft?.isConfigurationCommitted === true && raft.configuration.votersOutgoing.length === 0 && isMade(raft))
      return true
    if (node.recorder.refusals.has(id)) id = propose()
    return false
  })
}
