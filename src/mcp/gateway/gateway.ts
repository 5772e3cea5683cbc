import type { IncomingMessage, ServerResponse } from 'node:http'
import { InvariantError } from '../../std/assert.ts'
import { rpcCodes } from '../protocol/json-rpc.ts'
import type { CallCounters } from './legacy/client-calls.ts'
import { Cors } from './cors.ts'
import type { GatewayOptions } from './shared/gateway-options.ts'
import { LegacyEra } from './legacy/legacy-era.ts'
import type { EraCounters } from './legacy/legacy-era.ts'
import { defaultLimits } from './shared/limits.ts'
import type { GatewayLimits } from './shared/limits.ts'
import { answerOf, drainingRefusal, refuse, stoppedRefusal } from './shared/refusal.ts'
import type { Refusal } from './shared/refusal.ts'
import { allServers, scopeOfPath } from './shared/scope.ts'
import { refusalOfEra } from './shared/served-eras.ts'
import { SseTransport } from './legacy/sse-transport.ts'
import { ListChanges } from './shared/list-changes.ts'
import { StreamableHttp } from './streamable-http.ts'
import { anonymousContext, type RequestContext } from '../../model/identity/principal.ts'
import { openAccess } from './shared/access-port.ts'
import type { SessionId } from '../../model/ids.ts'
import { ModernEra } from './modern/modern-era.ts'
import { choiceHeader, choiceIn } from '../../model/server/tool-choice.ts'
import { withChoice, withChoices } from './shared/choosing.ts'

/**
 * The client-facing MCP endpoints: `/mcp` (all servers), `/mcp/group/{group}`, `/mcp/{server}` (one server, original
 * names), and `/sse` and `/messages` for older clients. The HTTP server has already checked Host and Origin. The
 * gateway passes each request to its transport and protocol era, and turns internal errors into responses. The legacy
 * era is the MCP revisions with sessions, and the modern era is the stateless revision 2026-07-28.
 */
export type Gateway = {
  /** Whether the path belongs to the gateway. */
  serves(pathname: string): boolean
  handle(req: IncomingMessage, res: ServerResponse, context?: RequestContext): void
  /** Answers a request that the HTTP front did not admit. */
  refuse(res: ServerResponse, refusal: Refusal): void
  /**
   * Ends the requests and streams that sessions have open here, as on shutdown. Sessions and resumable calls continue
   * through other nodes. Other calls get an error.
   */
  abandonSessions(): void
  /** The sessions that have an open stream on this node. */
  listeningSessions(): SessionId[]
  /** What the session does on this node. */
  useOf(session: SessionId): 'idle' | 'listening' | 'calling'
  /** Notifies the client of the lists that changed when its session mounted or unmounted a server. */
  mountsChanged(session: SessionId): void
  readonly modern: Pick<ModernEra, 'counters' | 'resourceUpdated' | 'ownListsChanged'>
  counters(): GatewayCounters
  /** Like `abandonSessions`, and also refuses new requests. Leaves no timer or listener behind. */
  stop(): Promise<void>
}

export type GatewayCounters = Readonly<EraCounters & CallCounters> & {
  /** Gauges: calls in flight and notification streams on this node. */
  readonly activeCalls: number
  readonly streams: number
}

export function makeGateway(options: GatewayOptions, limits: Partial<GatewayLimits> = {}): Gateway {
  const cors = new Cors(options.allowedOrigins, options.forwardedHeaderNames)
  const eraOptions = {
    ...options,
    access: withChoices(options.access ?? openAccess(() => options.catalog())),
    limits: { ...defaultLimits, ...limits },
  }
  const era = new LegacyEra(eraOptions)
  const modern = new ModernEra(era, eraOptions)
  const streamable = new StreamableHttp(era, modern, eraOptions)
  const sse = new SseTransport(era, eraOptions)
  const sseRefusal = refusalOfEra(options, 'legacy')
  const changes = new ListChanges(options.clock)
  const unsubscribe = options.onCatalogChanged((concerns) => {
    era.catalogChanged()
    changes.tell([...era.watchers(), ...modern.watchers()], concerns)
  })
  let refusedBeforeRouting = 0
  let internalErrors = 0

  const refusalOfInternalError = (error: unknown): Refusal => {
    if (error instanceof InvariantError) throw error
    internalErrors += 1
    const traceId = options.nextCallId()
    options.log.error('mcp-request-accident', { traceId, error })
    return { status: 500, message: `internal error (trace ${traceId})`, code: rpcCodes.internalError }
  }
  const stopHandoffs = options.handoffs.onHandoff(
    (session, message, context = anonymousContext) =>
      new Promise((resolve) => {
        sse
          .acceptHandoff(session, message, context, resolve)
          .catch((error: unknown) => resolve(answerOf(refusalOfInternalError(error))))
      }),
  )
  const serve = (req: IncomingMessage, res: ServerResponse, context: RequestContext): Promise<void> | undefined => {
    const path = pathOf(req)
    const scope = scopeOfPath(path)
    const isDrained = options.accepts() === 'nothing'
    cors.allow(req, res)
    if (cors.answersPreflight(req, res)) return undefined
    if (!era.isStopped && !isDrained) {
      if (scope !== undefined) {
        const entered = scope.group === null ? context : eraOptions.access.enter(context, scope.group)
        const query = req.url?.slice(path.length) ?? ''
        const choice = query === '' ? undefined : choiceIn(query)
        if (choice === undefined) return streamable.serve({ scope, context: entered }, req, res)
        if (typeof choice === 'string' || (scope !== allServers && scope.group === null)) {
          const message = typeof choice === 'string' ? choice : 'servers and discovery apply only to /mcp and to groups'
          era.refuse(res, { status: 400, message })
          return undefined
        }
        res.setHeader(choiceHeader, 'applied')
        return streamable.serve({ scope, context: withChoice(entered, choice) }, req, res)
      }
      if (sse.serves(path)) {
        if (!sseRefusal) return sse.serve(path, req, res, context)
        refuse(res, sseRefusal)
        return undefined
      }
    }
    refusedBeforeRouting += 1
    if (era.isStopped) refuse(res, stoppedRefusal)
    else if (isDrained) refuse(res, drainingRefusal)
    else refuse(res, { status: 404, message: 'unknown MCP endpoint; use /mcp, /mcp/{server} or /mcp/group/{group}' })
    return undefined
  }

  return {
    serves: (pathname) => pathname === '/mcp' || sse.serves(pathname) || /^\/mcp\/(?:group\/)?[^/]*\/?$/.test(pathname),
    refuse(res, refusal) {
      cors.allow(res.req, res)
      era.refuse(res, refusal)
    },
    handle(req, res, context = anonymousContext) {
      // `close` reports a broken connection. Without these listeners, its `error` event would crash the process.
      req.on('error', () => undefined)
      res.on('error', () => undefined)
      const failed = (error: unknown): void => {
        const refusal = refusalOfInternalError(error)
        if (res.headersSent) res.destroy()
        else refuse(res, refusal)
      }
      try {
        serve(req, res, context)?.catch(failed)
      } catch (error) {
        failed(error)
      }
    },
    modern,
    abandonSessions() {
      era.locals.abandon()
      modern.abandon()
    },
    listeningSessions: () => [...era.locals.all()].filter((session) => session.isListening).map(({ id }) => id),
    mountsChanged: (session) => era.locals.find(session)?.stream?.catalogChanged(),
    useOf(id) {
      const session = era.locals.find(id)
      if (session === undefined) return 'idle'
      if (session.requests > 0) return 'calling'
      return session.isListening ? 'listening' : 'idle'
    },
    counters() {
      const { calls } = era.requests
      return {
        ...era.counters,
        ...calls.counters,
        refused: era.counters.refused + refusedBeforeRouting,
        internalErrors: calls.counters.internalErrors + internalErrors,
        activeCalls: calls.active + modern.counters.active,
        streams: era.locals.listening + modern.counters.streams,
      }
    },
    async stop() {
      if (era.isStopped) return
      unsubscribe()
      stopHandoffs()
      modern.abandon()
      await era.stop()
    },
  }
}

function pathOf(req: IncomingMessage): string {
  const { url = '' } = req
  const query = url.indexOf('?')
  return query === -1 ? url : url.slice(0, query)
}
