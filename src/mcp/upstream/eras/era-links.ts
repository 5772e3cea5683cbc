import { jsonScalarAt, type JsonText } from '../../../std/json/json-text.ts'
import { within } from '../../../std/within.ts'
import type { Call } from '../../calls/call.ts'
import { modernCodes } from '../../protocol/modern.ts'
import { latestSessionRevision, modernRevision } from '../../protocol/revisions.ts'
import { errorCodeOf, errorWithoutId, readServerMessages } from '../../protocol/server-messages.ts'
import type { Link, LinkEnd, LinkEvents, LinkFailure, LinkSource, RequestTransport } from '../connection/link.ts'
import { errorStatusIn, notSent } from '../connection/unanswered.ts'
import { InternalRequests, type InternalOutcome } from './own-requests.ts'
import {
  deliver,
  discoveryIn,
  eraChanged,
  initializeResultOf,
  provesLegacy,
  SessionEmulator,
  type EraOptions,
} from './session-emulator.ts'
import { outlineOf, wholeText, type RawMessage } from '../../../std/json/large-json.ts'
import { startTimeoutsMax } from '../../../process/start-turns.ts'
import { RepeatDelays } from '../connection/repeat-delays.ts'
import { declares } from '../connection/handshake.ts'
import { pause } from '../../../std/pause.ts'
import { asksToWait, describeStatus } from '../../../model/requested-wait.ts'
import type { VolumeContent } from '../../../model/server/volume-access.ts'

/**
 * Detects a server's era: legacy (MCP with sessions), modern (stateless) or both. `initialize` always goes first,
 * because some legacy servers exit or hang on anything else. `server/discover` follows if the server refuses it. An
 * HTTP server that accepts it may speak both eras: one without sessions is probed in the background, and one with
 * sessions only when a stateless client calls it.
 */
export class EraLinks implements LinkSource {
  /** `both`: sessions use the legacy era and stateless clients the modern one. */
  era: 'unknown' | 'legacy' | 'both' | 'modern' = 'unknown'
  /** No background probe starts before this monotonic time. */
  probeAfterMs = -Infinity
  /** Resolves when a running probe has ended or has delayed calls long enough. */
  probing: Promise<unknown> | null = null
  readonly open: LinkSource['open']
  readonly close: LinkSource['close']
  readonly check?: NonNullable<LinkSource['check']>
  readonly sharedTools: LinkSource['sharedTools']
  /** Links that have completed their handshake, oldest first. */
  readonly established = new Set<{ probe(): void }>()
  readonly #options: EraOptions

  constructor(source: LinkSource, options: EraOptions) {
    this.#options = options
    const links = this.over(source)
    this.open = (events) => links.open(events)
    this.close = () => source.close()
    if (source.check !== undefined) this.check = source.check.bind(source)
    this.sharedTools = source.sharedTools
  }

  /** Other links to the same server, which share what is known of its era. */
  over(source: LinkSource): LinkSource {
    const isEraFixed = this.#options.server.protocol === 'legacy'
    return {
      open: (events) => (isEraFixed ? source.open(events) : new EraLink(this, source, this.#options, events)),
      close: () => source.close(),
    }
  }

  /** Starts a background probe if the last verdict has expired. */
  refresh(nowMs: number): void {
    if (nowMs < this.probeAfterMs || this.era === 'modern') return
    const [link] = this.established
    link?.probe()
  }
}

/** The error codes with which legacy servers refuse an unknown revision or a missing session. */
const refusalPattern = /-32(?:000|022|600)/
const verdictMs = 3_600_000
const undecidedMs = 60_000
const probeTimeoutMs = 5000
const probeWaitMs = 1000

class EraLink implements Link {
  readonly #links: EraLinks
  readonly #options: EraOptions
  readonly #events: LinkEvents
  readonly #legacy: Link
  /** On a pipe, this is the legacy link itself. */
  readonly #modern: RequestTransport
  readonly #internal: InternalRequests
  readonly #modernIds = new Set<number>()
  #emulator: SessionEmulator | null = null
  #initializeId: number | null = null
  #isEstablished = false
  /** The server's own result of `initialize`; null if it speaks only the modern era. */
  #initializeResult: JsonText | null = null
  /** The refusal of `initialize` and what followed it, reported only if discovery fails too. */
  #withheld: (() => void)[] | null = null
  readonly #stopped = new AbortController()

  constructor(links: EraLinks, source: LinkSource, options: EraOptions, events: LinkEvents) {
    this.#links = links
    this.#options = options
    this.#events = { ...events, ended: (end) => this.#end(end, events) }
    const common: Omit<LinkEvents, 'ended'> = {
      message: (text, id, retryAfterMs) => this.#onMessage(text, id, retryAfterMs),
      failed: (id, failure) => this.#onFailed(id, failure),
      putOff: events.putOff,
      missed: () => events.missed(),
      spawned: (pid) => events.spawned?.(pid),
      confined: (sandbox) => events.confined?.(sandbox),
    }
    this.#legacy = source.open({ ...common, ended: (end) => this.#onLegacyEnded(end) })
    const ended = (end: LinkEnd): void => {
      if (this.#emulator) this.#events.ended(end)
    }
    this.#modern = source.openModern?.({ ...common, ended }) ?? this.#legacy
    this.#internal = new InternalRequests(this.#modern, options.version)
  }

  get hasSession(): boolean {
    return this.#emulator === null && this.#legacy.hasSession
  }

  get hasStreams(): boolean {
    return (this.#emulator !== null && this.#isHttp) || this.#legacy.hasStreams
  }

  request(id: number, text: RawMessage, call?: Call): void {
    const headers = call?.modernHeaders
    // Until the link is established, every request is an `initialize`, which may be repeated after a wait.
    if (!this.#isEstablished) this.#initializeId = id
    if (id === this.#initializeId && this.#options.server.protocol === 'modern') return void this.#discover(id, [])
    if (headers === undefined && this.#staysLegacy(outlineOf(text))) return this.#legacy.request(id, text, call)
    this.#modernIds.add(id)
    if (headers === undefined) this.#emulator?.request(id, wholeText(text))
    else this.#modern.request(id, text, call)
  }

  notify(text: string): Promise<void> {
    return this.#emulator === null ? this.#legacy.notify(text) : Promise.resolve()
  }

  answer(text: string): void {
    this.#legacy.answer(text)
  }

  abandon(id: number, cancelText: string): 'withdrawn' | 'sent' {
    return (this.#modernIds.delete(id) ? this.#modern : this.#legacy).abandon(id, cancelText)
  }

  withdraw(id: number): boolean {
    const isWithdrawn = (this.#modernIds.has(id) ? this.#modern : this.#legacy).withdraw(id)
    if (isWithdrawn) this.#modernIds.delete(id)
    return isWithdrawn
  }

  setHeld(id: number, isHeld: boolean): void {
    const transport = this.#modernIds.has(id) ? this.#modern : this.#legacy
    transport.setHeld(id, isHeld)
  }

  release(id: number): void {
    const transport = this.#modernIds.delete(id) ? this.#modern : this.#legacy
    transport.release(id)
  }

  negotiated(revision: string): void {
    const links = this.#links
    this.#isEstablished = true
    if (this.#emulator !== null) return
    this.#legacy.negotiated(revision)
    const isFirst = links.established.size === 0
    if (isFirst && links.era !== 'legacy') {
      links.era = 'legacy'
      links.probeAfterMs = -Infinity
    }
    // A server that lacks the last legacy revision does not have the one after it.
    if (!this.#isHttp || !this.#legacy.hasStreams || revision !== latestSessionRevision) return
    links.established.add(this)
    if (!this.hasSession && (links.era === 'modern' || this.#options.clock.monotonic() >= links.probeAfterMs))
      this.probe()
  }

  listen(): Promise<void> {
    return this.#emulator === null ? this.#legacy.listen() : Promise.resolve()
  }

  ready(): void {
    this.#legacy.ready?.()
  }

  get volumeContent(): VolumeContent | undefined {
    return this.#legacy.volumeContent
  }

  lastWords(): string {
    return this.#legacy.lastWords?.() ?? ''
  }

  async close(): Promise<void> {
    const closed = [this.#legacy.close(), this.#isHttp ? this.#modern.close() : Promise.resolve()]
    this.#stop()
    await Promise.all(closed)
  }

  probe(): void {
    const { clock } = this.#options
    const links = this.#links
    const isFirst = links.probeAfterMs === -Infinity
    links.probeAfterMs = clock.monotonic() + undecidedMs
    const probed = this.#askDiscovery(probeTimeoutMs).then((outcome) => {
      const discovery = discoveryIn(outcome)
      // If the server dropped the connection, the probe may have crashed it. So probe it as rarely as a legacy one.
      if (discovery !== null || provesLegacy(outcome) || outcome.kind === 'unknown')
        links.probeAfterMs = clock.monotonic() + verdictMs
      if (provesLegacy(outcome)) links.era = 'legacy'
      if (discovery === null || this.#hasEnded) return
      // Tasks are not translated between eras, so clients with sessions must keep using the legacy era.
      if (this.hasSession || declares(this.#initializeResult, 'tasks')) links.era = 'both'
      else this.#becomeModern(discovery)
    })
    if (isFirst)
      links.probing = within(probed, { clock, ms: probeWaitMs, cancelled: new AbortController().signal }).then(
        () => (links.probing = null),
      )
  }

  get #hasEnded(): boolean {
    return this.#stopped.signal.aborted
  }

  get #isHttp(): boolean {
    return this.#modern !== this.#legacy
  }

  get #hasLegacyEra(): boolean {
    return this.#emulator === null || this.#initializeResult !== null
  }

  /** Tool definitions differ between the eras, and only the legacy form suits every client. */
  #staysLegacy(request: string): boolean {
    return this.#emulator === null || (this.#hasLegacyEra && jsonScalarAt(request, 'method') === 'tools/list')
  }

  #becomeModern(discovery: JsonText): void {
    if (this.#links.era !== 'modern') this.#options.log.info('upstream-era', { revision: modernRevision })
    this.#links.era = 'modern'
    this.#links.established.add(this)
    this.#emulator ??= new SessionEmulator(this.#options, this.#internal, discovery, this.#events)
  }

  /** Answers `initialize` from `server/discover`. */
  async #discover(id: number, withheld: (() => void)[]): Promise<void> {
    const { limits, server } = this.#options
    const isEraFixed = server.protocol === 'modern'
    this.#withheld = withheld
    // The caller's deadline for `initialize` is the one that counts. It may be extended, so allow for its maximum.
    const outcome = await this.#askDiscovery(isEraFixed ? limits.handshakeTimeoutMs * startTimeoutsMax : probeTimeoutMs)
    const discovery = discoveryIn(outcome)
    this.#withheld = null
    if (discovery !== null && !this.#hasEnded) {
      this.#becomeModern(discovery)
      return deliver(this.#events, id, { kind: 'result', result: initializeResultOf(discovery) })
    }
    const mismatch = notSent(server.name, `does not support MCP ${modernRevision}; remove "protocol: modern"`)
    const refusal = errorStatusIn(outcome)
    if (refusal !== null && asksToWait(refusal))
      this.#events.ended({ kind: 'dead', reason: `refused server/discover with ${describeStatus(refusal)}` })
    else if (isEraFixed) deliver(this.#events, id, provesLegacy(outcome) ? mismatch : outcome)
    for (const report of withheld) report()
  }

  /** Repeats the request while the server asks to wait. */
  async #askDiscovery(timeoutMs: number): Promise<InternalOutcome> {
    const { clock, random } = this.#options
    const delays = new RepeatDelays(random, this.#events.putOff)
    for (;;) {
      const outcome = await this.#internal.discover(clock, timeoutMs)
      const delayMs = delays.next(errorStatusIn(outcome))
      if (delayMs !== null) await pause(delayMs, { clock, signal: this.#stopped.signal })
      if (delayMs === null || this.#hasEnded) return outcome
    }
  }

  #onMessage(received: RawMessage, streamId: number | null, retryAfterMs?: number): void {
    if (this.#internal.receive(received, streamId)) return
    if (typeof received !== 'string' && this.#isEstablished) return this.#events.message(received, streamId)
    const text = wholeText(received)
    if (streamId !== null && this.#modernIds.has(streamId) && text.length < 1024 && refusalPattern.test(text))
      this.#doubtModern()
    const mayRefuseEra = !this.#isEstablished || (text.length < 1024 && text.includes('-32022'))
    if (!mayRefuseEra) return this.#events.message(text, streamId, retryAfterMs)
    const report = (): void => this.#events.message(text, streamId)
    const [message] = readServerMessages(text, streamId !== null)
    if (message?.kind === 'result' && message.id === this.#initializeId) this.#initializeResult = message.result
    if (message?.kind === 'error') return this.#onRefused(message.id, message.error, report)
    return streamId === null ? report() : this.#onRefused(streamId, errorWithoutId(text), report)
  }

  #onFailed(id: number, failure: LinkFailure): void {
    if (this.#internal.end(id, failure)) return
    if (this.#modernIds.delete(id) && provesLegacy(failure)) this.#doubtModern()
    const error = failure.kind === 'rejected' && provesLegacy(failure) ? failure.error.said : undefined
    this.#onRefused(id, error, () => this.#events.failed(id, failure))
  }

  #onRefused(id: number, error: JsonText | undefined, report: () => void): void {
    if (error === undefined || !this.#hasLegacyEra) return report()
    const isEraError = errorCodeOf(error) === modernCodes.unsupportedVersion
    if (
      id === this.#initializeId &&
      !this.#isEstablished &&
      this.#withheld === null &&
      (isEraError || this.#links.era !== 'legacy')
    ) {
      this.#legacy.release(id)
      return void this.#discover(id, [report])
    }
    report()
    // The server was upgraded behind a connection that has no session to lose.
    if (isEraError && this.#isHttp && jsonScalarAt(error, 'data', 'supported') !== undefined)
      this.#events.ended(eraChanged)
  }

  /** An HTTP server that refuses a modern request may have been rolled back. */
  #doubtModern(): void {
    if (this.#hasEnded) return
    if (this.#emulator === null) this.#links.probeAfterMs = this.#options.clock.monotonic()
    else this.#emulator.verify()
  }

  #onLegacyEnded(end: LinkEnd): void {
    if (this.#withheld !== null) {
      this.#withheld.push(() => this.#events.ended(end))
      if (!this.#isHttp) this.#internal.close()
    } else if (this.#hasLegacyEra || !this.#isHttp) this.#events.ended(end)
  }

  #end(end: LinkEnd, events: LinkEvents): void {
    if (this.#hasEnded) return
    this.#stop()
    events.ended(end)
  }

  #stop(): void {
    this.#stopped.abort()
    this.#links.established.delete(this)
    this.#emulator?.close()
    this.#internal.close()
  }
}
