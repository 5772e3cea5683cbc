/**
 * One machine of the simulated cluster. Its disk and clock outlive the runs of its node, which `start` makes with
 * `startNode`.
 */
import { withCompleteEntries } from '../../../scripts/lib/complete-entries.ts'
import { loadConfigObject } from '../../../src/config/load.ts'
import { formatAddress } from '../../../src/model/addresses.ts'
import { readLauncherCommand } from '../../../src/model/server/launcher-command.ts'
import { describeError } from '../../../src/model/operating-error.ts'
import { startNode, type NodePorts, type RunningNode } from '../../../src/node/node.ts'
import { memoryDisk } from '../../doubles/memory-disk.ts'
import { MemoryDisk as LogDisk } from '../../doubles/memory-log-store.ts'
import { MemorySnapshots } from '../../doubles/memory-snapshot-store.ts'
import type { Cluster } from './cluster.ts'
import { consensusOn } from './consensus.ts'
import { SimulatedServer } from './http.ts'
import { workingIssuer } from './issuer.ts'
import type { Network } from './network.ts'
import { NodeProcess } from './node-process.ts'
import { programsOf } from './programs.ts'
import type { Script, ScriptedProcess } from './scripted-server.ts'
import type { SeededRandom, Time } from './time.ts'
import { SimulatedTransport } from './transport.ts'

/** A process must exit this soon after its node has stopped. */
const exitMsMax = 2500
const ampleBytes = 2 ** 40

export class Machine {
  readonly id: string
  /** No real directory can be made here, so code that bypasses the disk port fails. */
  readonly dataDir: string
  readonly address: string
  readonly time: Time
  readonly network: Network
  readonly scripts: Record<string, Script>
  readonly disk: ReturnType<typeof memoryDisk>
  readonly children = new Set<ScriptedProcess>()
  /** The node's file. A change takes effect at the next start or reload. */
  config
  log: LogDisk
  snapshots: MemorySnapshots
  process: NodeProcess | null = null
  node: RunningNode | null = null
  /** The parts of the running node, for a test that looks inside. */
  parts = null
  /** Why the last run stopped by itself: `left`, or a fatal error. */
  ending = null
  isPowered = true
  clockOffsetMs = 0
  freeBytes = ampleBytes
  syncMsMax = 3
  /** What a slow disk adds to each sync. */
  slowSyncMs = () => 0
  /** The main thread is so busy that it reads each frame from another node this late, and reports that. */
  loopDelayMs = 0
  /** After a start, the main thread gets its snapshot and its entries this late, as if they took long to load. */
  stateLoadMs = 0
  /** How long an operation on a file may take. */
  fileMsMax = 0
  /** Machines of different kinds need different builds of a package. */
  kind = 'x64'
  memoryBytes = 16 * 2 ** 30
  cpuWaitMs = () => 0
  heapBytes = 2 ** 31
  /** What this machine gets when it asks a token issuer for a document. */
  issuerAnswer = workingIssuer
  readonly #cluster: Cluster
  readonly #random: SeededRandom
  #stopAsked = new AbortController()
  #pids = 0

  constructor(cluster: Cluster, id: string, config: object) {
    this.#cluster = cluster
    this.#random = cluster.random.fork()
    ;({ time: this.time, network: this.network, scripts: this.scripts } = cluster)
    this.id = id
    this.dataDir = `/dev/null/${id}`
    this.address = `${id}:6270`
    this.config = config
    this.disk = memoryDisk({
      dataDir: this.dataDir,
      now: () => this.time.wall + this.clockOffsetMs,
      registry: cluster.registry,
      kind: () => this.kind,
      syncDelay: () => (this.slowSyncMs() > 0 ? this.process.sleep(this.slowSyncMs()) : undefined),
      delay: () => (this.fileMsMax > 0 ? this.process.sleep(this.#random.between(1, this.fileMsMax)) : undefined),
    })
    this.wipe()
    this.network.hosts.set(id, this)
  }

  get isRunning(): boolean {
    return this.process !== null && this.process.state !== 'ended'
  }

  /** Resolves when the node has started, or has failed to. */
  async start(): Promise<void> {
    if (this.isRunning) return
    const process = (this.process = new NodeProcess(this.time, this))
    const load = () => {
      const { mcpServers } = this.config
      const file = { ...this.config, ...(mcpServers && { mcpServers: withCompleteEntries(mcpServers) }) }
      return loadConfigObject(file, { env: { MACHINE: this.id } })
    }
    const loaded = load()
    const ended = new Promise<void>((resolve) => void process.onEnd(resolve))
    const end = (why): void => {
      if (process.state === 'ended' || this.ending !== null) return
      this.ending = why
      this.#cluster.onEnding(this, why)
      if (this.node === null) this.kill()
      else void this.#exit()
    }
    Object.assign(this, { isPowered: true, ending: null, node: null })
    this.#stopAsked = new AbortController()
    this.network.changed()
    const options = {
      version: '0.0.0',
      isNameGiven: true,
      configSource: { file: 'cluster.yaml', loaded, load },
      attach: (parts) => {
        if (process.state === 'ended') return
        this.parts = parts
        for (const listener of this.#cluster.onAttach) listener(parts, this)
      },
      stopAsked: this.#stopAsked.signal,
      onFatal: end,
      onLeft: () => end('left'),
    }
    const started = startNode(loaded.config, options, this.#ports(process)).then((node) => {
      if (process.state === 'ended') return
      this.node = node
    }, end)
    await Promise.race([started, ended])
  }

  /** SIGKILL. The kernel closes the sockets, so the others notice at once. */
  kill(): void {
    this.process?.end()
    this.disk.kill()
    this.log.held = false
    this.node = this.parts = null
  }

  /** The machine falls silent, and loses some of what it has not synced. */
  cutPower(): void {
    this.isPowered = false
    this.kill()
    this.disk.powerCut(() => this.#random.below(2) === 0)
    this.network.changed()
  }

  /** SIGTERM: a drain and then a stop. */
  async terminate(): Promise<void> {
    const { process, node } = this
    if (node === null) return this.kill()
    const ended = new Promise<void>((resolve) => void process.onEnd(resolve))
    this.#stopAsked.abort()
    void node.drain().then(() => this.node === node && this.#exit())
    await ended
  }

  /** SIGSTOP. Returns a function that sends SIGCONT. The node's programs go on. */
  freeze(): () => void {
    const { process } = this
    process?.freeze()
    this.network.changed()
    return () => process?.thaw()
  }

  /**
   * Another program fills the disk, and leaves this much. With nothing left, no file can grow. Returns the function that
   * frees the space.
   */
  fillDisk(freeBytes = 0): () => void {
    const leave = (bytes: number): void => {
      this.freeBytes = bytes
      this.disk.system.isFull = bytes === 0
    }
    leave(freeBytes)
    return () => leave(ampleBytes)
  }

  /** Replaces the disk of a machine whose node does not run. */
  wipe(): void {
    this.disk.wipe()
    this.log = new LogDisk()
    this.snapshots = new MemorySnapshots()
  }

  /** A launcher such as npx runs the script that has the name of its package. */
  scriptOf({ command, args }): Script | undefined {
    const launched = readLauncherCommand(command, args)
    return this.scripts[typeof launched === 'string' ? command : launched.specs[0].split(/(?<=.)@|==/)[0]]
  }

  nextPid(): number {
    // Above the kernel's largest, so that it names no real process.
    return 2 ** 23 + (this.#pids += 1)
  }

  /** A real process exits only when nothing keeps it alive. */
  async #exit(): Promise<void> {
    const { process, node } = this
    this.node = null
    await node.stop()
    const isIdle = () => process.state === 'ended' || (process.timers.size === 0 && this.children.size === 0)
    const hasExited = await this.time.until(() => process.state !== 'frozen' && isIdle(), exitMsMax, 50)
    if (!hasExited && process.state === 'running') this.#cluster.onLeftovers(this, leftoversOf(process, this.children))
    if (process.state !== 'ended') this.kill()
  }

  #ports(process: NodeProcess): NodePorts {
    const { network } = this
    const random = this.#random.fork()
    const delayOf = (ms: number) => ({ meanMs: ms, p50Ms: ms, p99Ms: ms, maxMs: ms })
    return {
      clock: process.clock,
      random,
      log: this.#logger(process, {}),
      load: {
        cpuMs: () => process.clock.monotonic() / 100,
        residentBytes: () => 100 * 2 ** 20,
        heap: () => ({ used: this.heapBytes / 64, limit: this.heapBytes }),
        limits: () => ({ cores: 4, bytes: this.memoryBytes }),
        hostPressure: () => ({ cpu: 0.1, memory: 0.1 }),
        loopDelay: () => ({ start() {}, stop() {}, take: () => delayOf(this.loopDelayMs) }),
      },
      network: {
        createServer: (options, listener) => new SimulatedServer(network, this, options, listener),
        peerTransport: async (options) => new SimulatedTransport(network, this, options),
        postJoin: (address, options) => this.#postJoin(process, address, options),
        interfaces: () => null,
        canConnect: async (host) => !network.dialsOnly.has(host),
        fetchJson: async (url, guard) => {
          guard?.check(url)
          return this.issuerAnswer(url)
        },
      },
      disk: this.disk.mount(),
      programs: async () => programsOf(this),
      startConsensus: consensusOn(this, random.fork()) as never,
    }
  }

  async #postJoin(process: NodeProcess, address: string, { body, signal }) {
    const latencyMs = this.network.latencyBetween(this, this.network.hostAt(address))
    await process.sleep(4 * latencyMs)
    const listener = this.network.reach(this, address)
    if (typeof listener === 'string') throw new Error(`the connection was ${listener}`)
    const { answer, answerMs } = listener.options.posts
    const from = formatAddress({ host: this.id, port: 1 })
    const answered = answer({ body: Buffer.from(body), from, isPlaintext: false, signal })
    const { status, text } = await Promise.race([
      answered,
      process.sleep(answerMs).then(() => ({ status: 408, text: '' })),
    ])
    await process.sleep(latencyMs)
    return { status, body: Buffer.from(text) }
  }

  #logger(process: NodeProcess, bound: object) {
    const write = (level: string) => (event: string, fields?) => {
      if (process.state === 'ended') return
      const error = fields?.error instanceof Error ? { error: describeError(fields.error) } : null
      this.#cluster.record({ node: this.id, level, event, fields: { ...bound, ...fields, ...error } })
    }
    const child = (fields) => this.#logger(process, { ...bound, ...fields })
    return { debug() {}, info: write('info'), warn: write('warn'), error: write('error'), child }
  }
}

function leftoversOf({ timers }: NodeProcess, children: Set<ScriptedProcess>): string[] {
  return [
    ...[...timers].map(({ fire }) => `a timer that runs ${String(fire).replaceAll(/\s+/g, ' ').slice(0, 120)}`),
    ...[...children].map(({ server }) => `a process of ${server}`),
  ]
}
