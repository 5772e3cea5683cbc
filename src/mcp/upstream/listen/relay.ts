/**
 * Passes the node's stdio messages to an HTTP server, and the server's messages back. It uses the same links as a node
 * that has a server's URL, so messages keep every byte, and both transports behave as they do there.
 */
import type { AdapterSettings } from '../../../model/server/listen.ts'
import type { Clock } from '../../../std/clock.ts'
import { jsonLine, jsonScalarAt, toJsonText } from '../../../std/json/json-text.ts'
import { wholeText, type RawMessage } from '../../../std/json/large-json.ts'
import { errorText } from '../../protocol/json-rpc.ts'
import { readServerMessages } from '../../protocol/server-messages.ts'
import type { Link, LinkEvents, LinkFailure, LinkSource, RequestTransport } from '../connection/link.ts'
import { defaultLimits } from '../limits.ts'
import { failureLine, takeHeaders, type RequestFailure } from './adapter-lines.ts'

export type RelayOptions = {
  readonly settings: AdapterSettings
  readonly links: LinkSource
  readonly clock: Clock
  /** Sends one line to the node. */
  readonly write: (line: string) => void
  /** The server cannot be used any more. `reason` is one clause. */
  readonly ended: (reason: string) => void
}

export class Relay {
  readonly #options: RelayOptions
  readonly #session: Link
  readonly #stateless: RequestTransport
  /** The requests that wait for a response, each with the transport that carries it. */
  readonly #running = new Map<number, RequestTransport>()
  #initializeId: number | null = null
  /** A server that speaks only the stateless era refuses `initialize`, and then needs no session. */
  #hasRefusedSession = false
  #endReason: string | null = null

  constructor(options: RelayOptions) {
    this.#options = options
    const events: LinkEvents = {
      message: (message, streamId) => this.#onMessage(message, streamId),
      failed: (id, failure) => this.#onFailed(id, failure),
      missed: () => undefined,
      ended: ({ reason }) => this.#end(reason),
    }
    this.#session = options.links.open({
      ...events,
      ended: (end) => (this.#hasRefusedSession ? undefined : events.ended(end)),
    })
    this.#stateless = options.links.openModern?.(events) ?? this.#session
  }

  /** Takes one line from the node. The next line must wait until this resolves. */
  async send(line: string): Promise<void> {
    const method = jsonScalarAt(line, 'method')
    const id = jsonScalarAt(line, 'id')
    if (method === undefined) return this.#session.answer(line)
    if (typeof id === 'number') return this.#request(id, method === 'initialize', line)
    if (method === 'notifications/cancelled') return this.#cancel(line)
    const sent = this.#session.notify(line)
    if (method !== 'notifications/initialized') return
    // A request on another connection could overtake the notification, and the server would refuse it.
    await sent
    await this.#session.listen()
  }

  /** Ends the session, as a client does when it leaves. */
  async close(): Promise<void> {
    this.#endReason ??= 'was stopped'
    await Promise.all([this.#session.close(), this.#stateless.close()])
  }

  #request(id: number, isInitialize: boolean, line: string): void {
    if (this.#endReason !== null) return this.#report({ id, kind: 'not-sent', clause: this.#endReason })
    if (isInitialize) this.#initializeId = id
    const stateless = takeHeaders(line)
    this.#running.set(id, stateless === null ? this.#session : this.#stateless)
    if (stateless === null) this.#session.request(id, line)
    else this.#stateless.request(id, stateless.request, { modernHeaders: stateless.headers })
  }

  #cancel(line: string): void {
    const id = Number(jsonScalarAt(line, 'params', 'requestId'))
    this.#running.get(id)?.abandon(id, line)
    this.#running.delete(id)
  }

  #onMessage(received: RawMessage, streamId: number | null): void {
    for (const message of readServerMessages(received, streamId !== null)) {
      if (message.kind === 'request' || !('id' in message)) continue
      this.#running.get(message.id)?.release(message.id)
      this.#running.delete(message.id)
      if (message.id !== this.#initializeId) continue
      this.#hasRefusedSession = message.kind === 'error'
      if (message.kind === 'result') this.#session.negotiated(String(jsonScalarAt(message.result, 'protocolVersion')))
    }
    this.#options.write(jsonLine(wholeText(received)))
  }

  #onFailed(id: number, failure: LinkFailure): void {
    const { settings, clock } = this.#options
    if (failure.kind === 'rejected' && failure.error.said !== undefined)
      return this.#onMessage(errorText(toJsonText(id), failure.error.said), id)
    this.#running.delete(id)
    if (failure.kind === 'session-lost')
      return this.#report({ id, kind: 'not-sent', clause: 'no longer recognizes the session' })
    const advice = id === this.#initializeId ? this.#handshakeAdvice(failure.status) : ''
    const clause = failure.error.message.replace(`server ${settings.server} `, '') + advice
    const isBroken = failure.kind === 'unknown' && failure.status === undefined
    const report = (): void => this.#report({ id, kind: failure.kind, clause, ...(isBroken && { isBroken }) })
    // If the server has crashed, its exit code and its last output tell the caller more. So wait briefly for the exit.
    if (failure.kind === 'unknown') clock.after(defaultLimits.drainMs, report)
    else report()
  }

  #handshakeAdvice(status: number | undefined): string {
    const { port, path } = this.#options.settings
    if (status === 401 || status === 403) return "; only the node can reach it, so turn off the server's own sign-in"
    return `; if its endpoint is not ${path}, name the right one, as in --listen ${port}${path === '/sse' ? '/mcp' : '/sse'}`
  }

  #report(failure: RequestFailure): void {
    this.#options.write(failureLine(failure))
  }

  #end(reason: string): void {
    if (this.#endReason !== null) return
    this.#endReason = reason
    this.#options.ended(reason)
  }
}
