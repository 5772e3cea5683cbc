import type { Transport } from '@modelcontextprotocol/sdk/shared/transport.js'
import * as mcp from '@modelcontextprotocol/sdk/types.js'
import { metaKeys } from '../../mcp/protocol/modern.ts'
import { isObject } from '../../std/is-object.ts'
import type { LogLevel } from '../../model/log-level.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { clusterOver } from '../cluster/cluster.ts'
import type { Cluster } from '../cluster/types.ts'
import type { JsonObject, Root, SamplingResult } from '../content.ts'
import { Emitter, toError } from '../emitter.ts'
import { clientRequestTimeoutMs, pingTimeoutMs, type Session, type SessionEvents } from '../session.ts'
import type { Definition } from './definition.ts'
import { sdkServerFor, type Host } from './sdk-server.ts'

/** Serves one client of a standalone server, and tracks its session. */
export async function connectSession(server: StandaloneServer, options: ConnectionOptions): Promise<Connection> {
  const { definition, sessions, pingMs } = server
  const { events, log } = definition
  const own = new Emitter<SessionEvents>((error) => log.error('listener-failed', { error }))
  let roots: readonly Root[] = []
  let areRootsStale = true
  let level: LogLevel = 'info'
  let isListening = options.isListening ?? true
  let pingTimer: NodeJS.Timeout | undefined

  const failed = (error: Error): void => {
    void own.emit('error', { error })
    void events.emit('error', { error, session })
  }
  const requestFailed = (method: string) => (cause: unknown) => {
    if (sessions.has(session)) failed(new Error(`the client did not answer ${method}`, { cause }))
  }
  const end = (): void => {
    clearTimeout(pingTimer)
    if (sessions.delete(session)) void events.emit('disconnect', { session })
  }
  const sdk = sdkServerFor(definition, {
    log,
    failed,
    callerOf: ({ authInfo }) => ({
      client: options.isStateless ? undefined : session,
      data: authInfo?.extra,
      cluster: noCluster,
    }),
    lists: listsPermitted(failed),
    closed() {
      end()
      options.closed()
    },
  })
  const session: Session = {
    ...own.listenable,
    sessionId: options.sessionId,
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
    unmounted: [],
    mount: async () => needsNode(),
    unmount: async () => needsNode(),
    requestSampling: async (request) =>
      (await sdk.createMessage(request as never, { timeout: clientRequestTimeoutMs })) as SamplingResult,
    close: () => sdk.close(),
  }

  const refreshRoots = (): void => {
    const hasRoots = definition.options.roots?.enabled !== false && session.clientCapabilities['roots'] !== undefined
    if (!hasRoots || !areRootsStale || !isListening || !sessions.has(session)) return
    areRootsStale = false
    sdk.listRoots().then((result) => {
      roots = result.roots
      void own.emit('rootsChanged', { roots })
      void events.emit('rootsChanged', { session, roots })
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
  sdk.oninitialized = () => {
    if (options.isStateless || sessions.has(session)) return
    sessions.add(session)
    void events.emit('connect', { session })
    refreshRoots()
    schedulePing()
  }
  await sdk.connect(options.transport)
  return {
    setListening(value) {
      isListening = value
      refreshRoots()
    },
    end,
    close: () => sdk.close(),
  }
}

/** An MCP 2026-07-28 message names its revision, and belongs to no session. */
export function isModernMessage(message: unknown): boolean {
  const meta = isObject(message) && isObject(message['params']) && message['params']['_meta']
  return isObject(meta) && metaKeys.protocolVersion in meta
}

export type StandaloneServer = {
  readonly definition: Definition
  readonly sessions: Set<Session>
  readonly pingMs: number | null
}

export type ConnectionOptions = {
  readonly transport: Transport
  readonly sessionId: string
  readonly data: JsonObject | undefined
  readonly isListening?: boolean
  readonly isStateless?: boolean
  closed(): void
}

export type Connection = {
  /** Over HTTP, a request reaches the client only while its GET stream is open. */
  setListening(isListening: boolean): void
  /** Ends the session but leaves the transport open. */
  end(): void
  close(): Promise<void>
}

/** Lists the tools whose `canAccess` admits the caller. */
export function listsPermitted(failed: (error: Error) => void): NonNullable<Host['lists']> {
  return async (tool, { authInfo }) => {
    try {
      return tool.canAccess === undefined || (await tool.canAccess(authInfo?.extra))
    } catch (error) {
      failed(toError(error))
      return false
    }
  }
}

function needsNode(): never {
  throw new OperatingError('not-configured', 'this server runs alone; mount it on a node to use the cluster')
}

export function noCluster(): Cluster {
  return clusterOver({
    call: async () => needsNode(),
    stream: needsNode,
    failed: needsNode,
    closed: new AbortController().signal,
  })
}
