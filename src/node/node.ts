import { randomBytes } from 'node:crypto'
import type { Finding } from '../model/cluster/finding.ts'
import { agreedClock } from '../std/agreed-clock.ts'
import { realClock } from '../std/clock.ts'
import type { Clock } from '../std/clock.ts'
import { Random } from '../std/random.ts'
import type { NodeId } from '../model/ids.ts'
import { OperatingError } from '../model/operating-error.ts'
import type { Model } from '../features/clients/query/model.ts'
import type { Config } from '../config/schema.ts'
import { startConsensusThread } from '../cluster/consensus/thread.ts'
import type { Log } from '../std/log/log.ts'
import { makeLog } from '../std/log/pino-log.ts'
import { listenAddress, openConsensus, type ConsensusHandleOptions } from './cluster/consensus.ts'
import { HttpListener } from '../api/http/http-listener.ts'
import { settleMembership } from '../features/cluster/membership/joining/membership.ts'
import { RefusedFile } from '../features/cluster/membership/joining/refused-file.ts'
import type { ConfigSource, Reloaded } from '../features/cluster/reload/reloader.ts'
import { Stops } from './shutdown.ts'
import type { ServerFeatures } from '../features/servers/local-servers.ts'
import type { NodeParts } from './parts.ts'
import type { Authenticate } from '../features/security/access/hook.ts'
import type { Programs } from '../mcp/upstream/programs.ts'
import { readServerCertificate } from '../config/certificates.ts'
import { realLoad, type Load } from '../std/os/load.ts'
import { realNetwork, type Network } from './network.ts'
import { realDisk, type Disk } from './disk.ts'

/**
 * Starts a node's parts in order; `stop` stops them in reverse. This folder only wires and holds no domain rules.
 *
 * HTTP is bound first, so that its address can be advertised and a node that is waiting to join can say so. Consensus
 * starts next because it locks the data directory. Before that, only a join writes there.
 */
export async function startNode(
  config: Config,
  options: NodeOptions,
  ports = realPorts(config, options),
): Promise<RunningNode> {
  const stops = new Stops(ports.log)
  const refused = new RefusedFile(config, ports.disk.files, ports.log)
  await refused.check()
  stops.add('refused-file', () => refused.sync())
  try {
    return await startParts(config, options, { ...ports, stops, refused })
  } catch (error) {
    const reported = error instanceof OperatingError ? refused.record(error) : error
    await stops.run()
    throw reported
  }
}

export type RunningNode = {
  readonly id: NodeId
  readonly urls: { readonly http: string; readonly mcp: string }
  /** Whether work is in flight or expected, so that stopping without a drain would interrupt it. */
  readonly isBusy: boolean
  /**
   * Stops accepting work, and resolves when nothing is in flight or `node.drainTimeoutMs` has passed. A pod that its
   * StatefulSet no longer has leaves the cluster first, which ends in `onLeft`.
   */
  drain(): Promise<void>
  /** Reloads the configuration file and logs the result. Throws unless the whole file is in force afterwards. */
  reload(): Reloaded
  stop(): Promise<void>
}

export type NodeOptions = {
  readonly version: string
  /** The cluster's name is configured, rather than the default. */
  readonly isNameGiven: boolean
  /** No other program runs in this process, so the node may pause it to release memory. */
  readonly ownsProcess?: boolean
  /** Finds that the program's files have changed since the start. It is given the node's id. */
  readonly checkProgram?: (node: string) => Finding | null
  /** Only errors reach stderr. `node logs` still shows every line. */
  readonly isQuiet?: boolean
  /** Without it the node cannot reload its configuration. */
  readonly configSource?: ConfigSource
  /** Lets the library connect to the node's parts, before features and servers start. */
  readonly attach?: (
    parts: NodeParts,
    http: Pick<HttpListener, 'handle'>,
  ) => Pick<ServerFeatures, 'rootsOf'> | undefined
  /** Admits requests that carry no known key or token. It turns authentication on. */
  readonly authenticate?: Authenticate | undefined
  /** Answers queries in place of the `llm` endpoint. */
  readonly model?: Model | undefined
  /** Aborts, with `stopped`, a start that is waiting to join a cluster. Use `stop` for a node that has started. */
  readonly stopAsked: AbortSignal
  /** The node has caught up with the cluster, which completes its start. Called at most once. */
  readonly onCaughtUp?: () => void
  /** The node cannot continue and must be stopped. Called at most once. */
  readonly onFatal: (error: OperatingError) => void
  /** The node has left the cluster at an operator's request and must be stopped. Called at most once. */
  readonly onLeft: () => void
}

/** Everything through which a node reaches the outside world. The cluster simulator replaces all of it. */
export type NodePorts = {
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
  readonly load: Load
  readonly network: Network
  /** Called once. It is a function so that the real programs load after consensus has started. */
  readonly programs: () => Promise<Programs>
  readonly disk: Disk
  /** Consensus with its own thread, log and links. */
  readonly startConsensus: ConsensusHandleOptions['startConsensus']
}

export function realPorts(config: Config, { isQuiet = false }: Pick<NodeOptions, 'isQuiet'> = {}): NodePorts {
  const random = new Random(randomBytes(4).readUInt32LE())
  return {
    clock: realClock,
    random,
    log: makeLog({ level: config.log.level, isQuiet }),
    load: realLoad,
    network: realNetwork,
    programs: async () => (await import('../mcp/upstream/real-programs.ts')).realPrograms(config.node.dataDir),
    disk: realDisk,
    startConsensus: startConsensusThread,
  }
}

async function startParts(
  configured: Config,
  options: NodeOptions,
  {
    clock: systemClock,
    random,
    log,
    load,
    network,
    disk,
    programs,
    startConsensus,
    stops,
    refused,
  }: NodePorts & { readonly stops: Stops; readonly refused: RefusedFile },
): Promise<RunningNode> {
  const { version, isNameGiven, stopAsked, onFatal } = options
  let epochMs = (): number | null => null
  const clock = agreedClock(systemClock, () => epochMs())
  const startedAt = clock.now()
  let isExpected: (error: OperatingError) => boolean = () => false
  let isStateLost = false
  const failure = new AbortController()
  const failed = onceOnly((error) => {
    if (isExpected(error)) return
    const reported = refused.record(error)
    failure.abort(reported)
    onFatal(reported)
  })

  const certificate = readServerCertificate(configured.tls)
  const http = new HttpListener({ ...configured.http, certificate, createServer: network.createServer, clock, log })
  stops.add('http', () => http.close(httpGraceMs))
  const httpAddress = await http.open(listenAddress(configured.listen.http), configured.advertise.http)
  const config = await settleMembership(configured, {
    isNameGiven,
    version,
    signal: stopAsked,
    waiting: (why) => http.refuse(why),
    postJoin: network.postJoin,
    files: disk.files,
    clock,
    random,
    log,
  })

  const consensus = await openConsensus({
    config,
    version,
    startConsensus(settings, events) {
      const starting = startConsensus(settings, events)
      // The thread opens the log and finds a leader while the rest loads. The second import reports a failure.
      import('./services.ts').catch(() => undefined)
      return starting
    },
    files: disk.files,
    clock,
    random,
    log,
    lost(why) {
      isStateLost = true
      http.refuse(why.message)
    },
    failed,
  })
  stops.add('consensus', () => consensus.stop())
  epochMs = () => consensus.status().time?.epochMs ?? null
  const { startServices } = await import('./services.ts')
  const ownPrograms = await programs()
  failure.signal.throwIfAborted()
  return startServices(
    {
      config,
      startedAt,
      load,
      network,
      clock,
      random,
      disk,
      log,
      programs: ownPrograms,
      stops,
      failed,
      consensus,
      http,
      httpAddress,
      certificate,
      failure: failure.signal,
      isStateLost: () => isStateLost,
      expectFailures: (matches) => void (isExpected = matches),
    },
    options,
  )
}

/** How long requests in flight may take to finish when the node stops. */
const httpGraceMs = 1000

function onceOnly(onFatal: NodeOptions['onFatal']): NodeOptions['onFatal'] {
  let told = false
  return (error) => {
    if (told) return
    told = true
    onFatal(error)
  }
}
