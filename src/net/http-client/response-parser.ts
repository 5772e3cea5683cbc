/**
 * Parses one HTTP/1.1 response (RFC 9112) as its bytes arrive. It is strict about framing, because a connection is
 * reused for the calls of other principals: a response whose end is ambiguous is an error, and any byte after the end
 * forbids reuse.
 */
import { maxHeaderSize, type IncomingHttpHeaders } from 'node:http'
import { clientError } from './client-error.ts'

export type ResponseEvents = {
  /** Not called for interim responses. Names are in lower case, and a repeated header is an array. */
  onHead(status: number, headers: IncomingHttpHeaders): void
  onBody(bytes: Buffer): void
}

type State = 'head' | 'sized' | 'until-close' | 'chunk-size' | 'chunk' | 'chunk-end' | 'trailer' | 'complete'

export class ResponseParser {
  readonly #events: ResponseEvents
  #state: State = 'head'
  /** The start of a head or line whose end has not arrived. */
  #partial: Buffer | null = null
  /** The bytes that are left of the body or chunk, or that the trailers may still take. */
  #remaining = 0
  #keepAliveMs = 0
  readonly #unstatedKeepAliveMs: number

  constructor(events: ResponseEvents, unstatedKeepAliveMs = keepAliveDefaultMs) {
    this.#unstatedKeepAliveMs = unstatedKeepAliveMs
    this.#events = events
  }

  get isComplete(): boolean {
    return this.#state === 'complete'
  }

  /** Whether the end of the connection is the regular end of the body. */
  get endsWithConnection(): boolean {
    return this.#state === 'until-close'
  }

  /** How long the connection may stay idle after this response. 0 if it must not be reused. */
  get keepAliveMs(): number {
    return this.#keepAliveMs
  }

  /** Throws if the response is invalid. */
  feed(bytes: Buffer): void {
    const data = this.#partial === null ? bytes : Buffer.concat([this.#partial, bytes])
    this.#partial = null
    for (let at = 0; at < data.length;) {
      const next = this.#read(data, at)
      if (next === incomplete) {
        if (data.length - at > maxHeaderSize) throw clientError('response headers too large')
        this.#partial = data.subarray(at)
        return
      }
      at = next
    }
  }

  /** Returns the position after what it has read. */
  #read(data: Buffer, at: number): number {
    const state = this.#state
    if (state === 'head') return this.#readHead(data, at)
    if (state === 'complete') {
      this.#keepAliveMs = 0
      return data.length
    }
    if (state === 'sized' || state === 'chunk' || state === 'until-close') {
      const end = Math.min(data.length, at + this.#remaining)
      this.#remaining -= end - at
      if (this.#remaining === 0) this.#state = state === 'chunk' ? 'chunk-end' : 'complete'
      this.#events.onBody(data.subarray(at, end))
      return end
    }
    const end = data.indexOf(lineFeed, at) + 1
    if (end === 0) return incomplete
    if (end - at > maxHeaderSize) throw clientError('response headers too large')
    if (end - at < 2 || data[end - 2] !== carriageReturn) throw clientError('invalid response')
    this.#readLine(end - at === 2 ? '' : data.toString('latin1', at, end - 2))
    return end
  }

  #readLine(line: string): void {
    if (this.#state === 'chunk-size') {
      const size = chunkSize.test(line) ? Number.parseInt(line, 16) : Number.NaN
      if (!Number.isSafeInteger(size)) throw clientError('invalid response')
      this.#state = size === 0 ? 'trailer' : 'chunk'
      this.#remaining = size === 0 ? maxHeaderSize : size
    } else if (line === '') this.#state = this.#state === 'trailer' ? 'complete' : 'chunk-size'
    else if (this.#state === 'chunk-end' || !trailer.test(line)) throw clientError('invalid response')
    else if ((this.#remaining -= line.length) < 0) throw clientError('response headers too large')
  }

  #readHead(data: Buffer, at: number): number {
    // Some servers send a line break after a body.
    if (data[at] === carriageReturn || data[at] === lineFeed) return at + 1
    const end = data.indexOf(headEnd, at)
    if (end === -1) {
      // Another protocol, or lines that end in a bare line feed, would otherwise fail only with the call's timeout.
      const start = data.toString('latin1', at)
      if (!'HTTP/'.startsWith(start.slice(0, 5)) || /[^\r]\n/.test(start)) throw clientError('invalid response')
      return incomplete
    }
    if (end - at > maxHeaderSize) throw clientError('response headers too large')
    const head = validated(data.toString('latin1', at, end + 2))
    const status = Number(head.slice(9, 12))
    const isPersistent = head.startsWith('HTTP/1.1')
    // Nobody asked for an upgrade, and HTTP/1.0 has no interim responses.
    if (status === 101 || (status < 200 && !isPersistent)) throw clientError('invalid response')
    if (status >= 200) {
      const headers = parseHeaders(head)
      this.#frame(status, headers)
      this.#keepAliveMs = this.endsWithConnection
        ? 0
        : (keepAliveMsOf(isPersistent, headers) ?? this.#unstatedKeepAliveMs)
      this.#events.onHead(status, headers)
    }
    return end + headEnd.length
  }

  #frame(status: number, { 'content-length': length, 'transfer-encoding': coding }: IncomingHttpHeaders): void {
    if (length !== undefined && (coding !== undefined || !contentLength.test(length)))
      throw clientError('invalid response')
    this.#remaining = length === undefined ? Infinity : Number(length)
    if (status === 204 || status === 304 || this.#remaining === 0) this.#state = 'complete'
    else if (length !== undefined) this.#state = 'sized'
    else this.#state = coding !== undefined && endsChunked.test(coding) ? 'chunk-size' : 'until-close'
  }
}

/** A header that is folded over several lines becomes one line, unless it decides where the response ends. */
function validated(head: string): string {
  if (validHead.test(head)) return head
  const unfolded = head.replaceAll(/\r\n[\t ]+/g, ' ')
  if (foldedFraming.test(head) || !validHead.test(unfolded)) throw clientError('invalid response')
  return unfolded
}

/** `head` is valid. */
function parseHeaders(head: string): IncomingHttpHeaders {
  const headers = Object.create(noProperties) as IncomingHttpHeaders
  for (let at = head.indexOf('\n') + 1; at < head.length;) {
    const colon = head.indexOf(':', at)
    const end = head.indexOf('\r', colon)
    const name = head.slice(at, colon).toLowerCase()
    const value = withoutBlanks(head, colon + 1, end)
    const earlier = headers[name]
    if (typeof earlier === 'object') earlier.push(value)
    else headers[name] = earlier === undefined ? value : [earlier, value]
    at = end + 2
  }
  return headers
}

/** `trim` would also remove a no-break space, which other parsers keep. */
function withoutBlanks(text: string, from: number, to: number): string {
  let start = from
  let end = to
  while (start < end && text.charCodeAt(start) <= space) start += 1
  while (start < end && text.charCodeAt(end - 1) <= space) end -= 1
  return text.slice(start, end)
}

/**
 * A connection is closed well before the server would close it, because a request that meets the close has an unknown
 * outcome.
 */
function keepAliveMsOf(
  isPersistent: boolean,
  { connection = '', 'keep-alive': hint }: IncomingHttpHeaders,
): number | undefined {
  if (closeOption.test(connection) || !(isPersistent || keepAliveOption.test(connection))) return 0
  const seconds = hint === undefined ? undefined : /timeout=(\d+)/.exec(String(hint))?.[1]
  if (seconds === undefined) return undefined
  return Math.max(0, Math.min(Number(seconds) * 1000 - keepAliveMarginMs, keepAliveMaxMs))
}

const keepAliveDefaultMs = 4000
const keepAliveMarginMs = 2000
const keepAliveMaxMs = 600_000

const incomplete = -1
const lineFeed = 0x0a
const carriageReturn = 0x0d
const space = 0x20
const headEnd = Buffer.from('\r\n\r\n')
/** Objects with this prototype inherit no name, and are faster than those without a prototype. */
const noProperties = Object.create(null) as object

// A pattern sees a repeated header as its values joined by commas.
const validHead = /^HTTP\/1\.[01] [1-9]\d\d(?: [^\r\n]*)?\r\n(?:[\w!#$%&'*+.^`|~-]+:[\t -~\x80-\xff]*\r\n)*$/
const foldedFraming = /(?:^HTTP|\n(?:content-length|transfer-encoding):)[^\r]*\r\n[\t ]/i
const trailer = /^(?!content-length:|transfer-encoding:)[\w!#$%&'*+.^`|~-]+:[\t -~\x80-\xff]*$/i
const chunkSize = /^[\da-f]+(?:;[\t -~\x80-\xff]*)?$/i
const contentLength = /^\d{1,15}$/
const endsChunked = /(?:^|,)[\t ]*chunked$/i
const closeOption = /(?:^|,)[\t ]*close[\t ]*(?:,|$)/i
const keepAliveOption = /(?:^|,)[\t ]*keep-alive[\t ]*(?:,|$)/i
