import type { SessionRecord } from '../../model/client-session.ts'
import type { SessionId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { NodeParts } from '../../node/parts.ts'
import { pause } from '../../std/pause.ts'
import { within } from '../../std/within.ts'
import type { JsonObject } from '../content.ts'
import { Emitter, toError } from '../emitter.ts'
import { SessionError, UserError } from '../errors.ts'
import {
  clientRequestTimeoutMs,
  pingTimeoutMs,
  type RequestOptions,
  type ServerEvents,
  type Session,
  type SessionEvents,
} from '../session.ts'
import type { Mounts } from './mounts.ts'
import { OwnServers } from './own-servers.ts'

/**
 * Presents the cluster's sessions to the program. The node that opened a session emits its events, so a program that
 * runs on several nodes sees each event once.
 */
export class NodeSessions {
  readonly #parts: NodeParts
  readonly #options: NodeSessionsOptions
  readonly #tracked = new Map<string, Tracked>()

  constructor(parts: NodeParts, options: NodeSessionsOptions) {
    this.#parts = parts
    this.#options = options
    parts.sessions.onOpened((id, context) => this.#opened(id, structuredClone(context?.principal?.data)))
    parts.sessions.onEnded((ids) => ids.forEach((id) => void this.#ended(id)))
    parts.sessionSettings.onRootsChanged((id) => this.#rootsChanged(id))
    if (options.pingMs !== null) void this.#pingClients(options.pingMs)
  }

  get openedHere(): Session[] {
    return [...this.#tracked.values()].filter(({ isOpenedHere }) => isOpenedHere).map(({ session }) => session)
  }

  /** A forwarded call can arrive before this node has applied the opening of its session. */
  async find(id: SessionId, data: JsonObject | undefined): Promise<Session | undefined> {
    if (!this.#tracked.has(id)) await this.#parts.sessions.seek(id)
    return this.#track(id, data)?.session
  }

  failed(error: Error, session: Session | undefined): void {
    void this.#tracked.get(session?.sessionId ?? '')?.events.emit('error', { error })
    void this.#options.emit('error', { error, session })
  }

  /** The sessions continue on other nodes, but this program sees no more of them. */
  async stop(): Promise<void> {
    const own = Array.from(this.#tracked.values(), async (tracked) => tracked.own?.close())
    for (const id of this.#tracked.keys()) void this.#ended(id)
    await Promise.all(own)
  }

  async #opened(id: SessionId, data: JsonObject | undefined): Promise<void> {
    const { clock, sessionSettings } = this.#parts
    const { emit, asksForRoots, closed } = this.#options
    const tracked = this.#track(id, data)
    if (tracked === undefined) return
    tracked.isOpenedHere = true
    const { session } = tracked
    // A listener may unmount servers before the client can list them.
    await within(emit('connect', { session }), { clock, ms: connectListenersMs, cancelled: closed })
    if (asksForRoots && session.clientCapabilities['roots'] !== undefined) sessionSettings.refreshRoots(id)
  }

  async #ended(id: string): Promise<void> {
    const tracked = this.#tracked.get(id)
    this.#tracked.delete(id)
    if (tracked !== undefined) tracked.hasEnded = true
    void tracked?.own?.close()
    // A proxy on any node may hold a connection for the session.
    if (tracked !== undefined) this.#options.ended(tracked.session)
    if (tracked?.isOpenedHere === true) await this.#options.emit('disconnect', { session: tracked.session })
  }

  #rootsChanged(id: string): void {
    const tracked = this.#tracked.get(id)
    if (tracked === undefined) return
    const { session, events, isOpenedHere } = tracked
    void events.emit('rootsChanged', { roots: session.roots })
    if (isOpenedHere) void this.#options.emit('rootsChanged', { session, roots: session.roots })
  }

  /** Only a client with an open stream can receive a ping. Each has at most one unanswered. */
  async #pingClients(intervalMs: number): Promise<void> {
    const { gateway, sessionSettings } = this.#parts
    const signal = this.#options.closed
    const waiting = new Set<SessionId>()
    const ping = async (id: SessionId): Promise<void> => {
      waiting.add(id)
      await sessionSettings.clients
        .request(id, { method: 'ping', timeoutMs: pingTimeoutMs })
        .catch((error: unknown) => {
          const tracked = signal.aborted ? undefined : this.#track(id, undefined)
          if (tracked !== undefined) this.failed(toError(error), tracked.session)
        })
      waiting.delete(id)
    }
    while (!signal.aborted) {
      for (const id of gateway.listeningSessions()) if (!waiting.has(id)) void ping(id)
      await pause(intervalMs, { signal })
    }
  }

  #track(id: SessionId, data: JsonObject | undefined): Tracked | undefined {
    const record = this.#parts.sessions.find(id)
    if (record === undefined) return undefined
    const tracked = this.#tracked.get(id) ?? track(this.#parts, record, this.#options.prepare)
    tracked.data = data ?? tracked.data
    this.#tracked.set(id, tracked)
    return tracked
  }
}

export type NodeSessionsOptions = {
  readonly emit: <Name extends keyof ServerEvents>(name: Name, event: ServerEvents[Name]) => Promise<unknown>
  readonly prepare: Mounts['prepareForSession']
  readonly ended: (session: Session) => void
  readonly asksForRoots: boolean
  readonly pingMs: number | null
  readonly closed: AbortSignal
}

type Tracked = {
  readonly session: Session
  readonly events: Emitter<SessionEvents>
  data?: JsonObject | undefined
  isOpenedHere: boolean
  hasEnded?: true
  own?: OwnServers
}

const connectListenersMs = 5000

function track(
  parts: NodeParts,
  { id, path, clientInfo, capabilities }: SessionRecord,
  prepare: NodeSessionsOptions['prepare'],
): Tracked {
  const { sessions, sessionSettings, log } = parts
  const events = new Emitter<SessionEvents>((error) => log.error('listener-failed', { error }))
  const ask = async (
    capability: string,
    method: string,
    params: JsonObject,
    options?: RequestOptions,
  ): Promise<never> => {
    if (session.clientCapabilities[capability] === undefined)
      throw new UserError(`the client does not support ${capability}`)
    const { signal, timeout: timeoutMs = clientRequestTimeoutMs } = options ?? {}
    signal?.throwIfAborted()
    const aborted = Promise.withResolvers<never>()
    const abort = (): void => aborted.reject(signal?.reason)
    signal?.addEventListener('abort', abort)
    const answer = Promise.race([sessionSettings.clients.request(id, { method, params, timeoutMs }), aborted.promise])
    return JSON.parse(await answer.finally(() => signal?.removeEventListener('abort', abort))) as never
  }
  const session: Session = {
    ...events.listenable,
    sessionId: id,
    id,
    clientInfo: JSON.parse(clientInfo) as JsonObject,
    clientCapabilities: JSON.parse(capabilities) as JsonObject,
    get data() {
      return tracked.data
    },
    get roots() {
      return sessionSettings.roots(id)
    },
    get loggingLevel() {
      return sessions.find(id)?.level ?? 'info'
    },
    get unmounted() {
      return sessionSettings.unmounted(id)
    },
    async mount(name, server) {
      if (server === undefined) return tracked.own?.has(name) ? undefined : sessionSettings.setMounted(id, name, true)
      if (tracked.hasEnded) throw new SessionError('the session has ended')
      const refuse = (reason: string): Error => new OperatingError('bad-request', `cannot mount "${name}": ${reason}`)
      if (path !== '/mcp')
        throw refuse(`the session is limited to ${path}; only one at /mcp can have servers of its own`)
      if (!tracked.isOpenedHere) throw refuse('another node opened the session; mount it in a "connect" listener there')
      const prepared = prepare(name, server)
      await (tracked.own ??= new OwnServers(parts, session)).mount(...prepared)
    },
    unmount: (name) =>
      tracked.own?.has(name) ? tracked.own.unmount(name) : sessionSettings.setMounted(id, name, false),
    requestSampling: (params, options) => ask('sampling', 'sampling/createMessage', params, options),
    requestElicitation: (params, options) => ask('elicitation', 'elicitation/create', params, options),
    waitForReady: () => Promise.resolve(),
    close: async () => {
      await sessions.close(id)
    },
  }
  const tracked: Tracked = { session, events, isOpenedHere: false }
  return tracked
}
