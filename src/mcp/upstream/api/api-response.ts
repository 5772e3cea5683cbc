/** Collects the body of a response in memory. */
import type { IncomingHttpHeaders } from 'node:http'
import { ChunkBuffer } from '../../../std/chunk-buffer.ts'
import { firstValue, mediaType, type Body } from '../http/http-body.ts'
import { undecodedEncoding } from '../../../net/http-client/decompressor.ts'
import { readOffThread } from './body-thread.ts'
import type { LargeBody } from './large-body.ts'
import type { BodyValue, Masking } from './masked-values.ts'
import { isJsonType, readBody, readErrorBody, type BodyProblem, type ReadBody } from './response-body.ts'
import type { Meaning } from './statuses.ts'

export type ResponseHead = {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly meaning: Meaning
  readonly masking: Masking
}

/** A shorter body takes the main thread a few milliseconds. */
const offThreadBytesMin = 128 * 1024

export class ApiResponse implements Body {
  readonly head: ResponseHead
  readonly needsWholeEncoding: boolean
  isWhole = false
  /** Set when the body of a success has been read. */
  body: ReadBody | LargeBody | BodyProblem | undefined
  readonly #contentType: string
  readonly #bytesMax: number
  readonly #buffer = new ChunkBuffer()

  constructor(head: ResponseHead, bytesMax: number) {
    const { headers } = head
    this.head = head
    this.#bytesMax = bytesMax
    this.#contentType = firstValue(headers['content-type']) ?? ''
    // Some servers omit the end of gzip. That is harmless if both the length and the JSON show a complete body.
    this.needsWholeEncoding = headers['content-length'] === undefined || !isJsonType(mediaType(headers))
  }

  get heldBytes(): number {
    return this.#buffer.length
  }

  feed(chunk: Buffer): boolean {
    const bytesLeft = this.#bytesMax - this.#buffer.length
    this.#buffer.add(chunk.length > bytesLeft ? chunk.subarray(0, bytesLeft) : chunk)
    return chunk.length <= bytesLeft
  }

  finish(): void | Promise<void> {
    const { status, headers, meaning, masking } = this.head
    this.isWhole = true
    if (meaning !== 'ok') return
    this.body = this.#buffer.length === 0 ? undefined : encodingProblem(headers)
    if (this.body !== undefined) return
    // A proxy may end a chunked response normally even if the server behind it has just closed the connection.
    const hasLength = headers['content-length'] !== undefined && headers['content-encoding'] === undefined
    const facts = { contentType: this.#contentType, mayBeCut: !hasLength && status !== 206 }
    if (this.#buffer.length < offThreadBytesMin) {
      this.body = readBody(this.#buffer.take(), facts, masking)
      return
    }
    const { secrets, guesses, settings } = masking
    const job = { ...facts, secrets: secrets.values, guesses: guesses.values, settings }
    return readOffThread(() => ({ ...job, bytes: this.#buffer.take() })).then((body) => {
      this.body = body
    })
  }

  discard(): void {
    if (this.head.meaning === 'ok') this.#buffer.clear()
  }

  takeErrorBody(): BodyValue {
    const { headers, masking } = this.head
    // Secrets cannot be masked in a body that cannot be decoded, so drop it.
    if (encodingProblem(headers) !== undefined) this.#buffer.clear()
    return readErrorBody(this.#buffer.take(), this.#contentType, this.isWhole, masking)
  }
}

export function encodingProblem({ 'content-encoding': header }: IncomingHttpHeaders): BodyProblem | undefined {
  const encoding = header === undefined ? undefined : undecodedEncoding(header)
  if (encoding === undefined) return undefined
  const clause = `is compressed with ${encoding}, which the node cannot decode; add "Accept-Encoding: gzip" to the server's headers`
  return { problem: 'unusable', clause }
}
