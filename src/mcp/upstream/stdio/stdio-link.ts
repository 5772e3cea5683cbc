import { jsonLine } from '../../../std/json/json-text.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { assert } from '../../../std/assert.ts'
import { errorText, rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { MessageOutline } from '../../protocol/message-outline.ts'
import { readServerMessages } from '../../protocol/server-messages.ts'
import { Child, type ChildOptions, type Confinement } from '../../../process/child/child-process.ts'
import { LineSplitter } from '../../../process/child/line-splitter.ts'
import type { Link, LinkFailure, LinkEvents, LinkSource, OutgoingCall } from '../connection/link.ts'
import type { StartQueue } from '../../../process/child/start-queue.ts'
import type { UpstreamLimits } from '../limits.ts'
import { withAdapterFailures, withHeaders } from '../listen/adapter-lines.ts'
import { notSent, oversized } from '../connection/unanswered.ts'
import { describeSpawnFailure, describeStartFailure } from '../../../process/child/spawn-failure.ts'
import { ResourceRefusal } from '../../../process/resources/watch.ts'
import { SandboxRefusal } from '../../../process/sandbox/host.ts'
import { toolOf } from '../../../process/site/tools.ts'
import { resultBulk } from '../../protocol/bulk.ts'
import { contentOf, type RawMessage } from '../../../std/json/large-json.ts'
import { byteLengthOf } from '../../../net/flow/response-writer.ts'

/**
 * Newline-delimited JSON-RPC over a child's pipes. While the child is not reading, messages queue here instead of in
 * the stream, so queued messages are provably unsent. Stdio cannot attribute a notification to a request.
 */
export function stdioLinks(options: StdioOptions): LinkSource {
  const { server, mask } = options
  return {
    open: (events) => new StdioLink(options, server.listen ? withAdapterFailures(events, server.name, mask) : events),
    close: () => Promise.resolve(),
  }
}

export type StdioOptions = ChildOptions & {
  readonly limits: UpstreamLimits
  /** Shared by all servers on this node. */
  readonly startQueue: StartQueue
  /** Required for a server with a sandbox. */
  readonly confine?: ((options: ChildOptions) => Confinement) | undefined
  /** Set for a server with a package. Returns the command as it runs in the process's own copy. */
  readonly locate?:
    | ((options: Pick<ChildOptions, 'server' | 'link'>, outcome: StartOutcome) => Promise<ChildOptions['link']>)
    | undefined
}

/** `hasFailed` becomes true if the process cannot be spawned, or ends by itself before it has written to stdout. */
export type StartOutcome = { hasFailed: boolean }

/** `id` is null for a notification or a response. */
type Message = { readonly id: number | null; readonly text: string | Buffer; readonly bytes: number }

class StdioLink implements Link {
  readonly hasSession = false
  readonly hasStreams = false
  #options: StdioOptions
  readonly #events: LinkEvents
  /** Null until the start queue spawns the process. */
  #child: Child | null = null
  #cancelStart: (() => void) | null = null
  #locating: Promise<void> | null = null
  readonly #outcome: StartOutcome = { hasFailed: false }
  #queue: Message[] = []
  #queueBytes = 0
  /** True while the child has not started or is not reading. Nothing is written meanwhile. */
  #isBlocked = true
  #flushing: NodeJS.Immediate | null = null
  #hasEnded = false

  constructor(options: StdioOptions, events: LinkEvents) {
    this.#options = options
    this.#events = events
    assert(!options.server.sandbox || options.confine !== undefined, 'a server with a sandbox is confined')
    if (options.locate === undefined) this.#prepareStart()
    else
      this.#locating = options.locate(options, this.#outcome).then(
        (link) => {
          this.#options = { ...options, link }
          if (!this.#hasEnded) this.#prepareStart()
        },
        (error: unknown) => this.#end(options.mask(describeStartFailure(error))),
      )
  }

  #prepareStart(): void {
    const options = this.#options
    const tool = toolOf((options.link.package?.replaced ?? options.link).command)
    if (tool === null) return this.#queueStart()
    import('../../../process/site/settings.ts')
      .then(({ withSiteSettings }) => withSiteSettings(tool, options))
      .then(
        (prepared) => {
          this.#options = prepared
          if (!this.#hasEnded) this.#queueStart()
        },
        (error: unknown) => this.#end(options.mask(describeStartFailure(error))),
      )
  }

  #queueStart(): void {
    this.#cancelStart = this.#options.startQueue.take(() => this.#start())
  }

  #failStart(error: unknown): void {
    const { link, mask } = this.#options
    if (error instanceof ResourceRefusal) return this.#end(describeStartFailure(error))
    this.#outcome.hasFailed = true
    this.#end(mask(error instanceof SandboxRefusal ? describeStartFailure(error) : describeSpawnFailure(error, link)))
  }

  /** A line over the size limit is skipped, so that only the call it belongs to fails. */
  #splitLines(): LineSplitter {
    const { messageBytesMax, skippedBytesMax } = this.#options.limits
    let outline = new MessageOutline()
    let skippedBytes = 0
    const deliver = (message: Parameters<LinkEvents['message']>[0]): void => {
      if (this.#hasEnded) return
      this.#child?.answered()
      this.#events.message(message, null)
    }
    return new LineSplitter(messageBytesMax, {
      line: (text) => {
        if (text.trim() !== '') deliver(text)
      },
      large: { shape: resultBulk, line: deliver },
      tooLong: (beginning) => {
        outline = new MessageOutline()
        outline.push(Buffer.from(beginning))
        skippedBytes = this.#options.limits.messageBytesMax
      },
      dropped: (piece) => {
        if (this.#hasEnded) return
        if (piece === null) return this.#onOversized(outline.text, skippedBytes)
        outline.push(piece)
        skippedBytes += piece.length
        if (skippedBytes > skippedBytesMax) this.#end(`wrote a line of more than ${skippedBytesMax} bytes`)
      },
    })
  }

  #onOversized(outline: string, bytes: number): void {
    const { server, limits, log } = this.#options
    const reason = `sent a message of ${bytes} bytes, which exceeds messageBytesMax (${limits.messageBytesMax})`
    log.warn('upstream-message-dropped', { reason })
    for (const message of readServerMessages(outline))
      if (message.kind === 'request')
        this.answer(errorText(message.id, rpcError(rpcCodes.invalidRequest, 'Request too large')))
      else if ('id' in message) this.#events.failed(message.id, oversized(server.name, reason))
  }

  #start(): void {
    const lines = this.#splitLines()
    let isSilent = true
    const drained = (): void => {
      this.#isBlocked = false
      this.#flush()
    }
    try {
      const confinement = this.#options.confine?.(this.#options)
      if (confinement !== undefined) this.#events.confined?.(confinement)
      this.#child = new Child(
        this.#options,
        {
          output: (chunk) => {
            isSilent = false
            lines.bytesMax = this.#options.limits.messageBytesMax
            lines.push(chunk)
          },
          drained,
          ended: (reason) => {
            this.#outcome.hasFailed = isSilent && !this.#hasEnded
            this.#end(reason)
          },
        },
        confinement,
      )
    } catch (error) {
      return this.#failStart(error)
    }
    if (this.#child.pid !== undefined) this.#events.spawned?.(this.#child.pid)
    // The handshake has waited in the queue.
    this.#child.asked()
    return drained()
  }

  request(id: number, message: RawMessage, call?: OutgoingCall): void {
    const text = this.#options.server.listen ? withHeaders(message, call?.modernHeaders) : message
    const refusal = this.#hasEnded
      ? notSent(this.#options.server.name, 'stopped before the call was sent')
      : this.#enqueue(id, text)
    if (refusal === null) this.#child?.asked()
    else this.#events.failed(id, refusal)
  }

  notify(text: string): Promise<void> {
    if (!this.#hasEnded && this.#enqueue(null, text) !== null)
      this.#options.log.warn('upstream-message-dropped', { reason: 'its stdin queue is full' })
    return Promise.resolve()
  }

  answer(text: string): void {
    if (this.#hasEnded) return
    const { stdinQueueBytesMax, answersWaitingBytesMax } = this.#options.limits
    const isStuck = this.#isBlocked && this.#queueBytes >= stdinQueueBytesMax + answersWaitingBytesMax
    if (isStuck) this.#end('does not read the responses to its requests')
    else this.#push(null, text)
  }

  abandon(id: number, cancelText: string): 'withdrawn' | 'sent' {
    if (this.withdraw(id)) return 'withdrawn'
    // Cancellations bypass the queue limit: they are small, and each sent request has at most one.
    if (!this.#hasEnded) this.#push(null, cancelText)
    return 'sent'
  }

  withdraw(id: number): boolean {
    const waiting = this.#queue.findIndex((message) => message.id === id)
    if (waiting === -1) return false
    const [message] = this.#queue.splice(waiting, 1)
    this.#queueBytes -= message?.bytes ?? 0
    return true
  }

  setHeld(): void {
    // The pipe cannot be paused, because other calls share it.
  }

  release(): void {
    // Stdio holds no per-request resources.
  }

  negotiated(): void {
    // Stdio sends the version only in `initialize`.
  }

  listen(): Promise<void> {
    // The pipe already carries all messages.
    return Promise.resolve()
  }

  lastWords(): string {
    return this.#child?.lastWords() ?? ''
  }

  async close(): Promise<void> {
    const { limits, server } = this.#options
    // A command with `listen` does not see its input end, so its time to exit begins with SIGTERM.
    const exitGraceMs = server.listen ? Math.min(sessionEndMs, limits.exitGraceMs) : limits.exitGraceMs
    const graceMs = this.#hasEnded ? 0 : exitGraceMs
    this.#flush()
    this.#end('was stopped')
    this.#cancelStart?.()
    // The package's code may still be being copied into the volume. The next process must not get the volume before
    // that has ended.
    if (this.#locating !== null) await this.#locating
    if (this.#child === null) return
    await this.#child.end(graceMs, this.#events.takeStep, limits.termGraceMs + limits.exitGraceMs - exitGraceMs)
    this.#events.exited?.(this.#child.hasCrashed)
  }

  #enqueue(id: number | null, text: RawMessage): LinkFailure | null {
    const { limits, server } = this.#options
    const isWaiting = this.#isBlocked && this.#queue.length > 0
    if (isWaiting && this.#queueBytes + byteLengthOf(contentOf(text)) >= limits.stdinQueueBytesMax)
      return overloaded(server.name)
    this.#push(id, text)
    return null
  }

  #push(id: number | null, text: RawMessage): void {
    const line =
      typeof text === 'string' ? `${jsonLine(text)}\n` : Buffer.concat([...text.linePieces(), Buffer.from('\n')])
    const bytes = Buffer.byteLength(line)
    this.#queue.push({ id, text: line, bytes })
    this.#queueBytes += bytes
    if (this.#queueBytes >= writeBytesMax) this.#flush()
    else if (!this.#isBlocked) this.#flushing ??= setImmediate(() => this.#flush())
  }

  /** Batches the messages of one event loop tick, usually from several callers, into one write. */
  #flush(): void {
    if (this.#flushing !== null) clearImmediate(this.#flushing)
    this.#flushing = null
    while (!this.#isBlocked && !this.#hasEnded && this.#queue.length > 0)
      this.#isBlocked = this.#child?.write(this.#takeLines()) === false
  }

  /** Takes up to `writeBytesMax`, or one larger message. The limit matters because written messages count as sent. */
  #takeLines(): string | Buffer {
    let lines: string | Buffer = ''
    let bytes = 0
    let taken = 0
    for (const message of this.#queue) {
      if (taken > 0 && bytes + message.bytes > writeBytesMax) break
      // A message in bytes is larger than a write, so it is taken alone.
      lines = taken === 0 ? message.text : `${lines.toString()}${message.text.toString()}`
      bytes += message.bytes
      taken += 1
    }
    this.#queue.splice(0, taken)
    this.#queueBytes -= bytes
    return lines
  }

  #end(reason: string): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    if (this.#flushing !== null) clearImmediate(this.#flushing)
    const waiting = this.#queue
    this.#queue = []
    this.#queueBytes = 0
    for (const { id } of waiting)
      if (id !== null) this.#events.failed(id, notSent(this.#options.server.name, 'stopped before the call was sent'))
    this.#events.ended({ kind: 'dead', reason })
  }
}

/** How long the adapter of `listen` gets to end its session. */
const sessionEndMs = 200
/** The high-water mark of a pipe's stream. */
const writeBytesMax = 16 * 1024

function overloaded(server: string): LinkFailure {
  const error = new OperatingError('overloaded', `server ${server} is not reading stdin, and its queue is full`, {
    retry: 'after',
  })
  return { kind: 'rejected', error }
}
