/**
 * Connections to MCP servers. This module builds the connections of a prepared launch, and holds what those of all
 * servers share: the node's programs, its pool and the requests that servers have sent to clients. When a server
 * starts, sleeps or stops is decided above it, by the server's replica.
 */
import type { LookupFunction } from 'node:net'
import { forwardedNames } from '../../model/identity/caller-headers.ts'
import { isPersonal } from '../../model/server/credential-references.ts'
import type { NodeId, ServerName, SessionId } from '../../model/ids.ts'
import { Pool } from '../../process/pool.ts'
import { assert } from '../../std/assert.ts'
import type { Clock } from '../../std/clock.ts'
import { asJsonText } from '../../std/json/json-text.ts'
import type { Log } from '../../std/log/log.ts'
import type { Random } from '../../std/random.ts'
import type { ControlMessage } from '../calls/call.ts'
import { makeServerRequestIds } from '../calls/server-request-ids.ts'
import { ClientTasks } from './connection/client-tasks.ts'
import { Clients } from './connection/clients.ts'
import { rootsFor, type RootsProviders } from './connection/roots.ts'
import { ServerRequests } from './connection/server-requests.ts'
import { secretFinders } from './secret-finder.ts'
import { defaultLimits, type UpstreamLimits } from './limits.ts'
import type { Programs } from './programs.ts'
import type { Accounts, ConnectionCredentials } from './server/accounts.ts'
import { connectionOptions, type ConnectionHost, type ConnectionOptions } from './server/connection-options.ts'
import type { Connections } from './server/connections.ts'
import { connectEndpoints } from './server/endpoint-set.ts'
import { HeaderConnections } from './server/header-connections.ts'
import { PersonalConnections } from './server/personal-connections.ts'
import type { ServerOptions } from './server/server-upstreams.ts'
import type { ClientSessions } from './server/upstream.ts'
import type { Transit } from '../../net/flow/transit.ts'

export type UpstreamsOptions = {
  /** This node's id and generation. The ids of server-initiated requests contain both. */
  readonly node: NodeId
  readonly generation: number
  readonly clusterId?: ServerOptions['clusterId']
  readonly programs: Programs
  /** `node.processMemory`, if it is written. */
  readonly processMemory?: number | null
  /** Without it, arriving messages are limited only one by one. */
  readonly transit?: Transit
  readonly log: Log
  readonly clock: Clock
  readonly random: Random
  /** Quorate's version, sent in `initialize`. */
  readonly version: string
  readonly limits?: Partial<UpstreamLimits>
  readonly sessions: ClientSessions
}

/** A definition after the steps of its start, with everything that its processes need. */
export type Launch = ConnectionCredentials &
  Pick<ConnectionHost, 'links' | 'apiLinks' | 'volume' | 'confine' | 'locate'> & {
    /** Resolves the host names of an HTTP server. */
    readonly lookup: LookupFunction | undefined
  }

/** What the connections need from the node's features. */
export type ConnectionProviders = Pick<
  ServerOptions,
  'toolPins' | 'notifyStream' | 'announceOwnLists' | 'processes' | 'rights'
> &
  RootsProviders & { readonly accounts?: Accounts; readonly blocksSecrets?: (server: string) => boolean }

/** Where the connections get their settings, and report to. */
export type ConnectionOwner = Pick<
  ServerOptions,
  'latest' | 'table' | 'onStatus' | 'onEndpoint' | 'notifySession' | 'refusals' | 'onUnauthenticated'
> &
  Pick<ConnectionHost, 'stderr'>

/** A program that adds a tool expects to call it at once. */
const inProcessLimits = { refreshEveryMs: 0, relistEveryMs: 100 }

export class Upstreams {
  readonly limits: UpstreamLimits
  readonly clients: Clients
  readonly serverRequests: ServerRequests
  readonly programs: Programs
  readonly pool: Pool
  readonly #options: UpstreamsOptions

  constructor(options: UpstreamsOptions) {
    const { node, generation, clock } = options
    const limits = { ...defaultLimits, ...options.limits }
    this.#options = options
    this.programs = options.programs
    this.limits = limits
    const { programs: machine, processMemory = null, log } = options
    this.pool = new Pool({ processMemory, machine, retryAfterMs: limits.isolatedRetryAfterMs, clock, log })
    this.clients = new Clients(options.sessions)
    this.serverRequests = new ServerRequests({
      nextId: makeServerRequestIds(node, generation),
      openMax: limits.serverRequestsMax,
      tasks: new ClientTasks({ clock, max: limits.taskOwnersMax, keptMs: limits.clientTasksKeptMs }),
    })
  }

  /** Terminates the orphans of an earlier run of this node. */
  reap(): Promise<void> {
    return this.programs.records.reap({ ...this.#options, limits: this.limits })
  }

  hasLeftovers(): boolean {
    return this.programs.records.hasLeftovers()
  }

  /** Nothing is opened yet. */
  connect(launch: Launch, { stderr, ...owner }: ConnectionOwner, providers: ConnectionProviders): Connections {
    const { node, log, clock, random, version } = this.#options
    const { server, lookup, links, apiLinks, volume, confine, locate } = launch
    const { accounts, toolPins, notifyStream, announceOwnLists, processes, rights } = providers
    const { clients, serverRequests } = this
    const limits = this.#limitsOf(server.link.kind === 'in-process', owner.latest)
    const common = {
      log: log.child({ server: server.name }),
      clock,
      random,
      version,
      limits,
      latest: owner.latest,
      programs: this.programs,
      transit: this.#options.transit,
      ...(lookup && { lookup }),
    }
    const host = {
      ...common,
      stderr,
      links,
      apiLinks,
      volume,
      confine,
      locate,
    }
    const finderFor = secretFinders(server, this.programs.env, providers.blocksSecrets)
    const connect = (credentials: ConnectionCredentials): ConnectionOptions => ({
      ...connectionOptions(credentials, { ...host, isOwnAccount: isPersonal(server) }),
      findSecret: finderFor(credentials.tokens),
    })
    const options = {
      ...common,
      ...owner,
      node,
      clusterId: this.#options.clusterId,
      clients,
      serverRequests,
      pool: this.pool,
      toolPins,
      notifyStream,
      announceOwnLists,
      processes,
      rights,
      roots: rootsFor(server, providers),
      server,
      connect,
    }
    if (isPersonal(server)) {
      assert(accounts !== undefined, 'a personal server runs only on a node')
      return new PersonalConnections({ ...options, accounts })
    }
    if (forwardedNames(server.forwardHeaders).length > 0) return new HeaderConnections(options, launch)
    return connectEndpoints({ ...options, ...connect(launch) })
  }

  /** Three limits follow the server's settings, unless the node's options fix them. */
  #limitsOf(isInProcess: boolean, latest: ConnectionOwner['latest']): UpstreamLimits {
    const { limits: fixed } = this.#options
    const { callsInFlightMax } = this.limits
    return {
      ...this.limits,
      ...(isInProcess && inProcessLimits),
      ...fixed,
      get callsInFlightMax() {
        return fixed?.callsInFlightMax ?? Math.max(callsInFlightMax, latest().concurrencyMax)
      },
      get handshakeTimeoutMs() {
        return fixed?.handshakeTimeoutMs ?? latest().startTimeoutMs
      },
      get messageBytesMax() {
        return fixed?.messageBytesMax ?? latest().messageBytesMax
      },
    }
  }

  /**
   * Takes a client's message if it concerns a server-initiated request. Cancellation reaches a call through its signal.
   */
  receive(session: SessionId, message: ControlMessage): boolean {
    const { serverRequests: requests } = this
    if (message.kind === 'answer') requests.answer(session, message.serverRequestId, { result: message.result })
    else if (message.kind === 'refusal') requests.answer(session, message.serverRequestId, { error: message.error })
    else if (message.kind === 'progress') requests.progress(session, message.serverRequestId, message.params)
    else if (message.kind === 'notification' && message.method === 'notifications/tasks/status')
      requests.tasks.forwardStatus(session, message.params ?? asJsonText('{}'))
    else return false
    return true
  }

  /** Sends SIGKILL to the server's processes, for a stop that must not wait any longer. */
  kill(server: ServerName): void {
    this.programs.kill(server)
  }
}
