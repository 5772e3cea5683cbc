/** Collects the body of an API's response, and turns it into a JSON value without the server's secrets. */
import { isUtf8 } from 'node:buffer'
import type { IncomingHttpHeaders } from 'node:http'
import { ChunkBuffer } from '../../../std/chunk-buffer.ts'
import { parseJson } from '../../../std/json-budget.ts'
import { firstValue, mediaType, textOf, type Body } from '../http/http-body.ts'
import { maskedBytes, maskedJson, maskedText, type BodyValue, type Masking } from './masked-values.ts'

export class ApiResponse implements Body {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  isWhole = false
  readonly #bytesMax: number
  readonly #buffer = new ChunkBuffer()

  constructor(status: number, headers: IncomingHttpHeaders, bytesMax: number) {
    this.status = status
    this.headers = headers
    this.#bytesMax = bytesMax
  }

  get heldBytes(): number {
    return this.#buffer.length
  }

  feed(chunk: Buffer): boolean {
    const room = this.#bytesMax - this.#buffer.length
    this.#buffer.add(chunk.length > room ? chunk.subarray(0, room) : chunk)
    return chunk.length <= room
  }

  finish(): void {
    this.isWhole = true
  }

  /** JSON keeps its text, and so its digits. Throws JsonLimitError for a success. */
  takeBody(masking: Masking): BodyValue {
    const bytes = this.#buffer.take()
    if (bytes.length === 0) return { json: 'null', isMasked: false }
    if (!this.isWhole) {
      const start = textOf(bytes)
      return maskedText(start.slice(0, masking.secrets.findUnfinished(start) ?? undefined), masking)
    }
    const text = decodeBody(bytes, firstValue(this.headers['content-type']) ?? '')
    if (text === null) return maskedBytes(bytes, masking)
    return this.#isJson(text) ? maskedJson(text.trim(), masking) : maskedText(text, masking)
  }

  #isJson(text: string): boolean {
    const type = mediaType(this.headers)
    if (type === '' ? !/^\s*[[{]/.test(text) : !/[/+-]json(?:-[\d.]+)?$/.test(type)) return false
    try {
      parseJson(text)
      return true
    } catch (error) {
      if (error instanceof SyntaxError || this.status >= 300) return false
      throw error
    }
  }
}

/** Null if the bytes are no text in the charset of their byte order mark, header or XML declaration. */
function decodeBody(bytes: Buffer, contentType: string): string | null {
  const start = bytes.toString('latin1', 0, 100)
  const charset =
    byteOrderMarks.find(([mark]) => start.startsWith(mark))?.[1] ??
    /charset="?([\w:.-]+)/i.exec(contentType)?.[1] ??
    /^<\?xml[^>]*encoding=["']([\w:.-]+)/.exec(start)?.[1] ??
    'utf-8'
  if (/^utf-?8$/i.test(charset)) return isUtf8(bytes) && !bytes.includes(0) ? textOf(bytes) : null
  try {
    // Without `stream`, some versions of Node.js read windows-1252 as Latin-1.
    const decoder = new TextDecoder(charset, { fatal: true })
    return decoder.decode(bytes, { stream: true }) + decoder.decode()
  } catch {
    return null
  }
}

const byteOrderMarks = [
  ['\xEF\xBB\xBF', 'utf-8'],
  ['\xFF\xFE', 'utf-16le'],
  ['\xFE\xFF', 'utf-16be'],
] as const
