import type { LookupFunction } from 'node:net'
import { OperatingError } from '../../model/operating-error.ts'
import type { Offer } from '../../model/offer.ts'
import type { NodeId, ServerName, SessionId } from '../../model/ids.ts'
import { assert, unreachable } from '../../std/assert.ts'
import type { Clock } from '../../std/clock.ts'
import { asJsonText, type JsonText } from '../../std/json-text.ts'
import type { Random } from '../../std/random.ts'
import type { ControlMessage, ControlSink, Upstreams } from '../calls/call.ts'
import { makeServerRequestIds } from '../calls/server-request-ids.ts'
import type { Log } from '../../std/log/log.ts'
import { ChildRecords } from './stdio/child-records.ts'
import { ClientTasks } from './connection/client-tasks.ts'
import { Clients } from './connection/clients.ts'
import { EndpointSet, type EndpointState } from './server/endpoint-set.ts'
import { defaultLimits, type UpstreamLimits } from './limits.ts'
import type { KnownSecrets } from '../../std/log/known-secrets.ts'
import type { Accounts, ConnectionCredentials } from './server/accounts.ts'
import { connectionOptions, type ConnectionOptions } from './server/connection-options.ts'
import type { ServerOptions } from './server/server-upstreams.ts'
import { signalGroup } from './stdio/process-group.ts'
import { ServerRequests } from './connection/server-requests.ts'
import type { LinkSource } from './connection/link.ts'
import { ServerInstance, type InstanceRole } from './server/server-instance.ts'
import { ServerSlot, type DrainTimes } from './server/server-slot.ts'
import { StderrTail, type StderrLine } from './stdio/stderr-tail.ts'
import { StartQueue } from './server/start-queue.ts'
import type { VolumeProvider } from './stdio/volume-link.ts'
import type { ClientSessions, UpstreamStatus } from './server/upstream.ts'
import type { ConfiguredServer } from '../../model/configured-server.ts'
import { isPersonal, withCredentialValues } from '../../model/credential-references.ts'
import type { RootsSource } from './connection/roots.ts'
import type { TokenSource } from './http/token-source.ts'
import type { ToolPins } from './listings/pin-filter.ts'
import type { StreamAddress } from '../calls/stateless.ts'
import type { SandboxHost } from './sandbox/host.ts'

/**
 * The servers that run on this node. The set can change at any time. A server that fails affects no other, and `stop`
 * leaves no process, socket or timer behind.
 */
export type UpstreamsOptions = {
  /** This node's id and generation. The ids of server-initiated requests contain both. */
  readonly node: NodeId
  readonly generation: number
  readonly servers: readonly ConfiguredServer[]
  /** The directory that holds the records of running child processes. */
  readonly dataDir: string
  /** Without it, a server with `sandbox` fails to start. */
  readonly sandboxHost?: SandboxHost
  readonly log: Log
  readonly clock: Clock
  readonly random: Random
  /** Quorate's version, sent in `initialize`. */
  readonly version: string
  readonly limits?: Partial<UpstreamLimits>
  readonly sessions: ClientSessions
  /** Delivers a server message that belongs to a session but not to a call. */
  notifySession(session: SessionId, notification: { readonly server: ServerName; readonly message: JsonText }): void
  /** Called for every change, from `start` on until `stop` is called. */
  onStatus(server: ServerName, status: UpstreamStatus): void
  readonly onStartFailed?: (server: ServerName) => void
}

export type RunningUpstreams = Upstreams &
  ControlSink & {
    /** Terminates the orphans of an earlier run of this node, then starts every server without waiting for it. */
    start(): Promise<void>
    stop(): Promise<void>
    /** Adds a server, or replaces the one of that name. Does not wait for it to become ready. */
    set(server: ConfiguredServer, options?: SetOptions): void
    /** Starts a definition on trial: beside the current one, or with `stopsFirst` in its place. */
    trial(server: ConfiguredServer, options: SetOptions): Trial
    /** Returns to a replaced definition that still serves sessions. Null if none matches. */
    reinstate(name: ServerName, matches: (server: ConfiguredServer) => boolean, times: DrainTimes): Promise<void> | null
    /** Whether a replaced definition still serves sessions. */
    isDraining(server: ServerName): boolean
    /** Whether sessions would lose state if the server stopped. Null if no live session has used it. */
    hasSessions(server: ServerName): boolean | null
    status(server: ServerName): UpstreamStatus | undefined
    /** Stops the server, ending its calls in flight, and starts it again. */
    restart(server: ServerName): void
    /** Lets the server's running instances sleep after that long without a call. Null wakes them for good. */
    sleepAfter(server: ServerName, idleMs: number | null): void
    /** Refuses new calls at once and gives those in flight `graceMs`. Resolves when the server has stopped. */
    remove(server: ServerName, graceMs?: number): Promise<void>
    /** Sends SIGKILL to the server's processes, for a removal that must not wait any longer. */
    kill(server: ServerName): void
    /** The server of each child process, by pid. */
    processes(): ReadonlyMap<number, string>
    has(server: ServerName): boolean
    definition(server: ServerName): ConfiguredServer | undefined
    /** The secrets that the server's connections hold for that principal. Null if the server does not run here. */
    secretsOf(server: ServerName, principal: string | null): readonly KnownSecrets[] | null
    /** Why the server's lists are incomplete or out of date, masked. */
    listProblems(server: ServerName): readonly string[]
    /** Recent stderr lines, masked, with a sequence number above `after`. */
    stderr(server: ServerName, after?: number): readonly StderrLine[]
    /** Filters a server's listings down to what clients may see. The server must run on this node. */
    allowed(server: ServerName, offer: Offer): Offer
    /** Empty unless the server runs here with several endpoints. */
    endpoints(server: ServerName): readonly EndpointState[]
    /** Calls the listener when an endpoint's health or breaker changes. */
    onEndpoint(listener: EndpointListener): void
    /** Gives roots to the servers that start from now on. */
    provideRoots(lookup: RootsLookup): void
    provideTokens(lookup: TokensLookup): void
    provideAccounts(accounts: Accounts): void
    providePins(pins: ToolPins): void
    provideVolumes(volumes: VolumeProvider): void
    /** Also passes the listener the clients' responses and notifications that reach this node. */
    onClientMessage(listener: ControlSink['sendControl']): void
    /** Sets where resource updates for stateless clients go. */
    onStreamMessage(listener: StreamListener): void
    readonly respond: ServerRequests['respond']
    statuses(): ReadonlyMap<ServerName, UpstreamStatus>
    /** Releases all state of these sessions. */
    sessionsEnded(ids: readonly SessionId[]): void
    /**
     * Applies a change of a session's pin. If it names this node, the session's subscriptions are restored here.
     * Otherwise its local state is released once no call uses it.
     */
    pinned(pin: { readonly session: SessionId; readonly server: ServerName; readonly node: NodeId }): void
    /** The number of per-session connections of each server, and the number of pending server-initiated requests. */
    figures(): UpstreamFigures
  }

export type SetOptions = {
  /** Required for an in-process server. */
  readonly links?: LinkSource | undefined
  /** Resolves the host names of an HTTP server. */
  readonly lookup?: LookupFunction | undefined
  /**
   * How long calls in flight may keep the replaced server running beside the new one. With 0, the default, or without
   * such calls, the new server starts after the old one has stopped.
   */
  readonly graceMs?: number
  /** The two never run together: new calls are queued while those in flight get `graceMs`. */
  readonly stopsFirst?: boolean
}

export type Trial = {
  /** Resolves with null once the server has been healthy for `healthyMs`, or else with the cause. */
  verify(healthyMs: number): Promise<string | null>
  /** Its own last lines, masked. */
  readonly stderr: () => readonly string[]
  /** Makes it the replica. Resolves when the previous definition serves no more sessions. */
  accept(times: DrainTimes): Promise<void>
  /** Stops it, unless it has taken the place of the previous definition. */
  discard(): void
}

type InstanceOptions = SetOptions & { readonly role: InstanceRole; readonly tail?: StderrTail }
type TokensLookup = (server: ConfiguredServer) => TokenSource | undefined
type RootsLookup = (server: ServerName) => RootsSource | undefined
type StreamListener = (stream: StreamAddress, message: JsonText) => void
type EndpointListener = (server: ServerName, state: EndpointState) => void

export type UpstreamFigures = { readonly own: ReadonlyMap<ServerName, number>; readonly serverRequests: number }

/** A program that adds a tool expects to call it at once. */
const inProcessLimits = { refreshEveryMs: 0, relistEveryMs: 100 }
const removedTailsMax = 64

export function makeUpstreams(options: UpstreamsOptions): RunningUpstreams {
  const { node, generation, log, clock, random, version, dataDir } = options
  const limits = { ...defaultLimits, ...options.limits }
  const records = new ChildRecords(dataDir)
  const startQueue = new StartQueue()
  const clients = new Clients(options.sessions)
  const serverRequests = new ServerRequests({
    nextId: makeServerRequestIds(node, generation),
    openMax: limits.serverRequestsMax,
    tasks: new ClientTasks({ clock, max: limits.taskOwnersMax, keptMs: limits.clientTasksKeptMs }),
  })
  const slots = new Map<ServerName, ServerSlot>()
  const setOptions = new Map<ServerName, SetOptions>()
  /** Kept after a removal: the lines may explain why the replica was moved. */
  const tails = new Map<ServerName, StderrTail>()
  const endpointListeners: EndpointListener[] = []
  const messageListeners: ControlSink['sendControl'][] = []
  let tokensOf: TokensLookup | undefined
  let accounts: Accounts | undefined
  let pins: ToolPins | undefined
  let volumes: VolumeProvider | undefined
  let rootsOf: RootsLookup | undefined
  let streamListener: StreamListener | undefined
  let phase: 'created' | 'started' | 'stopped' = 'created'

  const tailOf = (name: ServerName): StderrTail => {
    const tail = tails.get(name) ?? new StderrTail()
    for (const other of tails.keys())
      if (tails.size > slots.size + removedTailsMax && !slots.has(other)) tails.delete(other)
    tails.set(name, tail)
    return tail
  }

  const currentOf = (name: ServerName): ServerInstance | undefined => slots.get(name)?.current
  const currents = (): ServerInstance[] => [...slots.values()].flatMap(({ current }) => current ?? [])

  const slotOf = (name: ServerName): ServerSlot => {
    const isPinnedHere = (session: SessionId): boolean => clients.find(session)?.pins.get(name) === node
    const slot = slots.get(name) ?? new ServerSlot({ clock, isPinnedHere, onEmpty: () => slots.delete(name) })
    slots.set(name, slot)
    return slot
  }

  const instantiate = (server: ConfiguredServer, given: InstanceOptions): ServerInstance => {
    const { name } = server
    const { lookup } = given
    const slot = slotOf(name)
    const common = {
      log: log.child({ server: name }),
      clock,
      random,
      version,
      limits: {
        ...limits,
        callsInFlightMax: Math.max(limits.callsInFlightMax, server.concurrencyMax),
        handshakeTimeoutMs: server.startTimeoutMs,
        messageBytesMax: server.messageBytesMax,
        ...(server.link.kind === 'in-process' && inProcessLimits),
        ...options.limits,
      },
      pins,
      ...(lookup && { lookup }),
    }
    const stderr = [tailOf(name), ...(given.tail ? [given.tail] : [])]
    const host = {
      ...common,
      records,
      startQueue,
      volumes,
      stderr,
      sandboxHost: options.sandboxHost,
      links: given.links,
    }
    const connect = (credentials: ConnectionCredentials): ConnectionOptions => connectionOptions(credentials, host)
    const shared: Omit<ServerOptions, keyof ConnectionOptions> = {
      ...common,
      roots: rootsOf?.(name),
      node,
      clients,
      serverRequests,
      notifySession(session, message) {
        if (slot.isAudible(instance, session)) options.notifySession(session, { server: name, message })
      },
      onStatus: (status) => options.onStatus(name, status),
      notifyStream: (stream, message) => streamListener?.(stream, message),
      onEndpoint(state) {
        if (instance === slot.current) for (const listener of endpointListeners) listener(name, state)
      },
      onStartFailed: () => options.onStartFailed?.(name),
    }
    const secrets = Object.values(server.secrets ?? {})
    const own = isPersonal(server)
      ? { server, connect, accounts: requireAccounts() }
      : connect({ server: withCredentialValues(server), secrets, tokens: tokensOf?.(server) })
    const instance: ServerInstance = new ServerInstance({ ...shared, ...own }, given.role, server)
    return instance
  }

  const requireAccounts = (): Accounts => {
    assert(accounts !== undefined, 'a personal server runs only on a node')
    return accounts
  }

  const replace = (instance: ServerInstance, given: SetOptions): void => {
    const { graceMs = 0, stopsFirst = false } = given
    const { name } = instance.server
    setOptions.set(name, given)
    const replaced = slotOf(name).replace(instance, { graceMs, mayOverlap: !stopsFirst })
    if (phase === 'started') void replaced.then(() => instance.start())
  }

  const set = (server: ConfiguredServer, given: SetOptions = {}): void => {
    if (phase !== 'stopped') replace(instantiate(server, { ...given, role: 'serving' }), given)
  }

  const trial = (server: ConfiguredServer, given: SetOptions): Trial => {
    assert(phase === 'started', 'a trial needs started upstreams')
    const slot = slotOf(server.name)
    const tail = new StderrTail()
    const inPlace = slot.current === undefined ? 'serving' : 'provisional'
    const instance = instantiate(server, { ...given, tail, role: given.stopsFirst ? inPlace : 'standby' })
    if (given.stopsFirst) replace(instance, given)
    else {
      slot.stage(instance)
      instance.start()
    }
    return {
      verify: (healthyMs) => instance.verify(healthyMs),
      stderr: () => tail.after(0).map(({ text }) => text),
      async accept(times) {
        setOptions.set(server.name, given)
        await (given.stopsFirst ? instance.setRole('serving') : slot.promote(instance, times))
      },
      discard: () => (instance === slot.current ? instance.setRole('serving') : slot.discard(instance)),
    }
  }
  for (const server of options.servers) set(server)

  const sendControl = (session: SessionId, message: ControlMessage): void => {
    for (const listener of messageListeners) listener(session, message)
    switch (message.kind) {
      case 'answer':
        return serverRequests.answer(session, message.serverRequestId, { result: message.result })
      case 'refusal':
        return serverRequests.answer(session, message.serverRequestId, { error: message.error })
      case 'progress':
        return serverRequests.progress(session, message.serverRequestId, message.params)
      case 'cancel':
        // Cancellation reaches a call through its own signal.
        return
      case 'notification': {
        if (message.method === 'notifications/tasks/status')
          return serverRequests.tasks.forwardStatus(session, message.params ?? asJsonText('{}'))
        for (const [name, slot] of slots)
          if (message.server === null || message.server === name)
            slot.holderOf(session)?.upstream.notify(session, message)
        return
      }
      default:
        return unreachable(message)
    }
  }

  return {
    async start() {
      await records.reap({ log, clock, limits })
      if (phase === 'stopped') return
      phase = 'started'
      for (const instance of currents()) instance.start()
    },
    async stop() {
      phase = 'stopped'
      await Promise.all([...slots.values()].map((slot) => slot.clear(0)))
    },
    set,
    trial,
    reinstate(name, matches, times) {
      const old = slots.get(name)?.findDraining(matches)
      return old === undefined ? null : slotOf(name).promote(old, times)
    },
    secretsOf: (name, principal) =>
      slots
        .get(name)
        ?.all()
        .flatMap((instance) => instance.masksOf(principal))
        .flatMap((mask) => mask.inMessages?.() ?? []) ?? null,
    isDraining: (name) => slots.get(name)?.isDraining === true,
    hasSessions(name) {
      const slot = slots.get(name)
      if (slot?.isDraining === true) return true
      return slot?.current === undefined || slot.current.sessions.size === 0 ? null : slot.hasSessions(slot.current)
    },
    status: (name) => currentOf(name)?.upstream.status,
    sleepAfter: (name, idleMs) =>
      slots
        .get(name)
        ?.all()
        .forEach((instance) => instance.sleepAfter(idleMs)),
    restart(name) {
      const instance = currentOf(name)
      if (instance !== undefined) set(instance.server, { ...setOptions.get(name), graceMs: 0 })
    },
    remove(name, graceMs = 0) {
      setOptions.delete(name)
      return slots.get(name)?.clear(graceMs) ?? Promise.resolve()
    },
    processes: () => records.running,
    kill: (name) => records.groupsOf(name).forEach((group) => signalGroup(group, 'SIGKILL')),
    has: (server) => currentOf(server) !== undefined,
    definition: (server) => currentOf(server)?.server,
    listProblems: (server) => currentOf(server)?.upstream.listProblems ?? [],
    stderr: (server, after = 0) => tails.get(server)?.after(after) ?? [],
    allowed: (server, offer) => currentOf(server)?.upstream.allowed(offer) ?? offer,
    endpoints(server) {
      const upstream = currentOf(server)?.upstream
      return upstream instanceof EndpointSet ? upstream.states() : []
    },
    onEndpoint: (listener) => void endpointListeners.push(listener),
    provideTokens: (lookup) => void (tokensOf = lookup),
    provideAccounts: (given) => void (accounts = given),
    provideVolumes: (given) => void (volumes = given),
    providePins: (given) => void (pins = given),
    provideRoots: (lookup) => void (rootsOf = lookup),
    onClientMessage: (listener) => void messageListeners.push(listener),
    onStreamMessage: (listener) => (streamListener = listener),
    respond: (id, answer) => serverRequests.respond(id, answer),
    statuses: () => new Map(currents().map(({ server, upstream }) => [server.name, upstream.status])),
    call(call, listener, cancelled) {
      const instance = slots.get(call.server)?.instanceFor(call)
      if (instance !== undefined) return instance.call(call, listener, cancelled)
      const error = new OperatingError('not-here', `server ${call.server} does not run on this node`, {
        retry: 'elsewhere',
      })
      return Promise.resolve({ kind: 'not-sent', error })
    },
    sendControl,
    sessionsEnded(ids) {
      const ended = new Set(ids)
      serverRequests.sessionsEnded(ended)
      for (const slot of slots.values()) for (const instance of slot.all()) instance.sessionsEnded(ended)
    },
    pinned({ session, server, node: pin }) {
      const slot = slots.get(server)
      if (pin === node) slot?.holderOf(session)?.adopt(session)
      else for (const instance of slot?.all() ?? []) instance.release(session)
    },
    figures: () => ({
      own: new Map(currents().map(({ server, upstream }) => [server.name, upstream.perSessionCount])),
      serverRequests: serverRequests.count,
    }),
  }
}
