import type { Server } from '@modelcontextprotocol/sdk/server/index.js'
import type { Transport } from '@modelcontextprotocol/sdk/shared/transport.js'
import * as mcp from '@modelcontextprotocol/sdk/types.js'
import { metaKeys } from '../../mcp/protocol/modern.ts'
import type { LogLevel } from '../../model/log-level.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { isObject } from '../../std/is-object.ts'
import { clusterOver } from '../cluster/cluster.ts'
import type { Cluster } from '../cluster/types.ts'
import type { ElicitationResult, JsonObject, Root, SamplingResult } from '../content.ts'
import { Emitter } from '../emitter.ts'
import { callerErrors, SessionError } from '../errors.ts'
import { clientRequestTimeoutMs, pingInterval, pingTimeoutMs } from '../session.ts'
import type { ServerEvents, Session, SessionEvents } from '../session.ts'
import { emittersOf, type Definition, type Watcher } from './definition.ts'
import { sdkServerFor } from './sdk-server.ts'
import { SessionMounts } from './session-mounts.ts'

/** Serves one client of a standalone server, and tracks its session. */
export async function connectSession(server: StandaloneServer, options: ConnectionOptions): Promise<Connection> {
  const { definition, sessions } = server
  const { events, log, dialect } = definition
  const { local, isStateless = false } = options
  const isLocal = local !== undefined
  const pingMs = pingIntervalOf(definition, isLocal)
  const own = new Emitter<SessionEvents>((error) => log.error('listener-failed', { error }))
  /** False if the session ends first. */
  const initialized = Promise.withResolvers<boolean>()
  let roots: readonly Root[] = []
  let areRootsStale = true
  let level: LogLevel = 'info'
  let isListening = options.isListening ?? true
  let pingTimer: NodeJS.Timeout | undefined
  let mounts: SessionMounts | undefined
  let hasEnded = false
  const ownMounts = (): SessionMounts => {
    if (hasEnded) throw new SessionError('the session has ended')
    return (mounts ??= new SessionMounts(definition, session, sdk.watcher))
  }

  const announce = <Name extends keyof ServerEvents>(name: Name, event: ServerEvents[Name]): void => {
    for (const emitter of emittersOf(mounts ? [definition, mounts.view] : [definition])) void emitter.emit(name, event)
  }
  const failed = (error: Error): void => {
    void own.emit('error', { error })
    void events.emit('error', { error, session })
  }
  const requestFailed = (method: string) => (cause: unknown) => {
    if (!sessions.has(session)) return
    const error = new Error(`the client did not answer ${method}`, { cause })
    const isPing = method === 'ping'
    log[isPing ? ownLevelOf(definition.options.ping?.logLevel) : 'debug']('client-request-failed', { error })
    if (!(isPing && dialect.pingsByDefault)) failed(error)
  }
  const end = (): void => {
    clearTimeout(pingTimer)
    initialized.resolve(false)
    if (sessions.delete(session)) announce('disconnect', { session })
    if (!hasEnded) void mounts?.close()
    hasEnded = true
  }
  const sdk = sdkServerFor(definition, {
    log,
    failed,
    hidesTools: true,
    view: () => mounts?.view ?? definition,
    callerOf: ({ authInfo }) => ({
      client: isStateless ? undefined : session,
      data: options.fixedData ?? authInfo?.extra,
      isLocal,
      isTrusted: local === 'trusted',
      cluster: noCluster,
    }),
    closed() {
      end()
      options.closed?.()
    },
  })
  const session: Session = {
    ...own.listenable,
    sessionId: options.sessionId,
    id: options.sessionId,
    data: options.data,
    get clientInfo() {
      return sdk.getClientVersion() ?? {}
    },
    get clientCapabilities() {
      return sdk.getClientCapabilities() ?? {}
    },
    get roots() {
      return roots
    },
    get loggingLevel() {
      return level
    },
    get unmounted() {
      return [...(mounts?.unmounted ?? [])].sort()
    },
    mount: async (name, other) => ownMounts().mount(name, other),
    unmount: async (name) => ownMounts().unmount(name),
    requestSampling: async (request, given) =>
      (await sdk.createMessage(request as never, { timeout: clientRequestTimeoutMs, ...given })) as SamplingResult,
    requestElicitation: async (request, given) =>
      (await sdk.elicitInput(request as never, { timeout: clientRequestTimeoutMs, ...given })) as ElicitationResult,
    async waitForReady() {
      if (!(await initialized.promise)) throw new SessionError('the session ended before the client initialized')
    },
    close: () => sdk.close(),
  }
  standaloneSessions.set(session, { sdk, watcher: sdk.watcher, transport: options.transport, isLocal })

  const refreshRoots = (): void => {
    const hasRoots = definition.options.roots?.enabled !== false && session.clientCapabilities['roots'] !== undefined
    if (!hasRoots || !areRootsStale || !isListening || !sessions.has(session)) return
    areRootsStale = false
    sdk.listRoots().then((result) => {
      roots = result.roots
      void own.emit('rootsChanged', { roots })
      announce('rootsChanged', { session, roots })
    }, requestFailed('roots/list'))
  }
  const schedulePing = (): void => {
    if (pingMs === null || !sessions.has(session)) return
    pingTimer = setTimeout(() => {
      if (!isListening) return schedulePing()
      const ping = sdk.request({ method: 'ping' }, mcp.EmptyResultSchema, { timeout: pingTimeoutMs })
      void ping.catch(requestFailed('ping')).then(schedulePing)
    }, pingMs)
  }

  sdk.setRequestHandler(mcp.SetLevelRequestSchema, ({ params }) => {
    level = params.level
    return {}
  })
  sdk.setNotificationHandler(mcp.RootsListChangedNotificationSchema, () => {
    areRootsStale = true
    refreshRoots()
  })
  if (!server.eras.includes('legacy'))
    sdk.setRequestHandler(mcp.InitializeRequestSchema, () => {
      throw new mcp.McpError(mcp.ErrorCode.InvalidRequest, 'this server serves only MCP 2026-07-28')
    })
  sdk.oninitialized = () => {
    if (isStateless || sessions.has(session)) return
    sessions.add(session)
    initialized.resolve(true)
    announce('connect', { session })
    refreshRoots()
    schedulePing()
  }
  await sdk.connect(options.transport)
  return {
    session,
    setListening(value) {
      isListening = value
      refreshRoots()
    },
    end,
    close: () => sdk.close(),
  }
}

/** What a standalone session has beyond a node's. */
export const standaloneSessions = new WeakMap<
  Session,
  { readonly sdk: Server; readonly watcher: Watcher; readonly transport: Transport; readonly isLocal: boolean }
>()

/** Null if pings are off. */
export function pingIntervalOf({ options: { ping }, dialect }: Definition, isLocal: boolean): number | null {
  return pingInterval(dialect.pingsByDefault ? { ...ping, enabled: ping?.enabled ?? !isLocal } : ping)
}

/** An MCP 2026-07-28 message names its revision, and belongs to no session. */
export function isModernMessage(message: unknown): boolean {
  const meta = isObject(message) && isObject(message['params']) && message['params']['_meta']
  return isObject(meta) && metaKeys.protocolVersion in meta
}

export type StandaloneServer = {
  readonly definition: Definition
  readonly sessions: Set<Session>
  readonly eras: readonly ('legacy' | 'modern')[]
}

export type ConnectionOptions = {
  readonly transport: Transport
  readonly sessionId: string
  readonly data: JsonObject | undefined
  /** The session data of every request, on a transport that does not authenticate each. */
  readonly fixedData?: JsonObject | undefined
  /** See `isLocal` and `isTrusted` of `Requester`. */
  readonly local?: 'trusted' | 'authenticated'
  readonly isListening?: boolean
  readonly isStateless?: boolean
  closed?(): void
}

export type Connection = {
  readonly session: Session
  /** Over HTTP, pings and requests for roots wait until the client's GET stream is open. */
  setListening(isListening: boolean): void
  /** Ends the session but leaves the transport open. */
  end(): void
  close(): Promise<void>
}

function ownLevelOf(level: LogLevel = 'debug'): 'debug' | 'info' | 'warn' | 'error' {
  if (level === 'debug' || level === 'info') return level
  return level === 'notice' ? 'info' : level === 'warning' ? 'warn' : 'error'
}

function needsNode(): never {
  const error = new OperatingError('not-configured', 'this server runs alone; mount it on a node to use the cluster')
  callerErrors.add(error)
  throw error
}

export function noCluster(): Cluster {
  return clusterOver({
    call: async () => needsNode(),
    stream: needsNode,
    failed: needsNode,
    closed: new AbortController().signal,
  })
}
