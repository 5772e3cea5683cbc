import type { ServerResponse } from 'node:http'
import type { SessionRecord } from '../../../model/client-session.ts'
import { isServerName } from '../../../model/ids.ts'
import type { SessionId } from '../../../model/ids.ts'
import { controlMessageOf } from './client-notifications.ts'
import type { FeedEventId } from '../shared/event-ids.ts'
import type { EraOptions } from '../shared/gateway-options.ts'
import { SessionInitializer } from './initializing.ts'
import type { Initialize, Opened } from './initializing.ts'
import type { Notification, Response } from '../../protocol/client-messages.ts'
import { LegacyRequests } from './legacy-requests.ts'
import type { RequestInSession } from './legacy-requests.ts'
import type { LocalSession } from './local-session.ts'
import { LocalSessions } from './local-sessions.ts'
import { refuse } from '../shared/refusal.ts'
import type { Refusal } from '../shared/refusal.ts'
import { BodyReader } from '../shared/request-body.ts'
import { SessionFeed } from './session-feed.ts'
import type { FeedSink } from './session-feed.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { ListWatcher } from '../shared/list-changes.ts'
import { ShownLists } from './shown-lists.ts'
import { withUpdatedLink } from '../shared/result-links.ts'
import { endpointOf } from '../shared/scope.ts'
import { messageToClient } from '../shared/translation.ts'

/**
 * The transport-independent part of MCP's legacy era (revisions 2024-11-05 to 2025-11-25): sessions and the meaning of
 * each client message. A transport looks up the session (`known`, `seek`), passes requests with a `Reply` to `answer`
 * and other messages to `receive`, and builds the session's notification stream with `makeFeed`.
 */
export class LegacyEra {
  readonly counters: EraCounters = { sessionsOpened: 0, sessionsClosed: 0, messages: 0, refused: 0 }
  readonly locals: LocalSessions
  readonly requests: LegacyRequests
  /** Shared by all transports, so that one limit covers their bodies. */
  readonly bodies: BodyReader
  #isStopped = false
  readonly #options: EraOptions
  readonly #initializer: SessionInitializer
  readonly #shown: ShownLists

  constructor(options: EraOptions) {
    this.#options = options
    this.requests = new LegacyRequests(options)
    this.bodies = new BodyReader(options.clock, options.limits)
    this.#initializer = new SessionInitializer(options)
    this.#shown = new ShownLists(options)
    this.locals = new LocalSessions({
      sessions: options.sessions,
      clock: options.clock,
      limits: options.limits,
      ended: (session) => this.#log('mcp-session-ended', session.id),
    })
  }

  /** Resolves once the session is committed. */
  async open(initialize: Initialize): Promise<Opened | { readonly kind: 'refused'; readonly refusal: Refusal }> {
    const opened = await this.#initializer.open(initialize)
    if (opened.kind === 'refused') return opened
    this.counters.sessionsOpened += 1
    const { id, path, protocolVersion, transport } = opened.opening
    this.#log('mcp-session-opened', id, { path, protocolVersion, transport })
    return opened
  }

  known(id: string): SessionRecord | undefined {
    return this.#options.sessions.find(id as SessionId)
  }

  /** Catches up with the leader once if the session is unknown here. Rejects if that fails. */
  seek(id: string): Promise<SessionRecord | undefined> {
    return this.#options.sessions.seek(id as SessionId)
  }

  /** Marks the session as active and returns its local state. */
  use(record: SessionRecord): LocalSession {
    this.#options.sessions.touch(record.id)
    return this.locals.of(record)
  }

  /** Whether the node currently accepts requests of this class. */
  accepts(needed: 'everything' | 'known-sessions'): boolean {
    const accepts = this.#options.accepts()
    return accepts === 'everything' || accepts === needed
  }

  /** Sends and counts a refusal. */
  refuse(res: ServerResponse, refusal: Refusal): void {
    this.counters.refused += 1
    refuse(res, refusal)
  }

  answer(request: RequestInSession): Promise<void> {
    return this.requests.answer(request)
  }

  /** Handles a client's notification or response. */
  receive(session: LocalSession, message: Notification | Response): void {
    const catalog = this.#options.catalog()
    const control = controlMessageOf(session, message, (name) => isServerName(name) && catalog.servers.has(name))
    if (control !== undefined) this.#options.control.sendControl(session.id, control)
  }

  /** The transport attaches the feed once its stream exists, and opens it once the session is initialized. */
  makeFeed(session: LocalSession, context: RequestContext, from: FeedEventId | null, sink: FeedSink): SessionFeed {
    const { access, notifications, sessions } = this.#options
    return new SessionFeed({
      session,
      context,
      access,
      notifications,
      shown: this.#shown,
      catchUp: () => sessions.catchUp(),
      translate: ({ server, message }) =>
        session.scope.server !== null
          ? message
          : withUpdatedLink(server, messageToClient(server, message), () =>
              endpointOf(access.catalog(context), session.scope),
            ),
      sink,
      from,
    })
  }

  /** Closes a session at the client's request. Returns false if it did not exist. */
  async close(id: SessionId): Promise<boolean> {
    const closed = await this.#options.sessions.close(id)
    if (closed) this.counters.sessionsClosed += 1
    return closed
  }

  catalogChanged(): void {
    this.#shown.refresh()
  }

  watchers(): ListWatcher[] {
    return [...this.locals.all()].flatMap(({ stream }) => stream ?? [])
  }

  get isStopped(): boolean {
    return this.#isStopped
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.locals.stop()
    await this.requests.calls.stop()
  }

  /** Logs only a prefix of the id, because the full id would let a reader take over the session. */
  #log(event: string, id: SessionId, fields: Readonly<Record<string, unknown>> = {}): void {
    this.#options.log.info(event, { session: id.slice(0, 8), ...fields })
  }
}

/** Counters since the node started. */
export type EraCounters = {
  sessionsOpened: number
  sessionsClosed: number
  messages: number
  refused: number
}
