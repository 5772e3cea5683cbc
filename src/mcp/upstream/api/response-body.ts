/** Collects the body of an API's response, and turns it into a JSON value without the server's secrets. */
import { isUtf8 } from 'node:buffer'
import type { IncomingHttpHeaders } from 'node:http'
import { ChunkBuffer } from '../../../std/chunk-buffer.ts'
import { parseJson } from '../../../std/json-budget.ts'
import { asJsonText } from '../../../std/json-text.ts'
import type { KnownSecrets } from '../../../std/log/known-secrets.ts'
import { maskJson } from '../connection/mask-message.ts'
import { firstValue, mediaType, textOf, type Body } from '../http/http-body.ts'

/** `json` is JSON text. */
export type BodyValue = { readonly json: string; readonly isMasked: boolean; readonly isBase64?: true }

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
  takeBody(secrets: KnownSecrets): BodyValue {
    const bytes = this.#buffer.take()
    if (bytes.length === 0) return { json: 'null', isMasked: false }
    if (!this.isWhole) {
      const start = textOf(bytes)
      return maskedText(start.slice(0, secrets.findUnfinished(start) ?? undefined), secrets)
    }
    const text = decodeBody(bytes, firstValue(this.headers['content-type']) ?? '')
    if (text === null) return maskedBytes(bytes, secrets)
    return this.#isJson(text) ? maskedJson(text.trim(), secrets) : maskedText(text, secrets)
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

/** Masks within strings, and keeps every other byte. If that leaves a secret, the whole value becomes text. */
export function maskedJson(json: string, secrets: KnownSecrets): BodyValue {
  if (!secrets.mayBeIn(json) || secrets.find(json).length === 0) return { json, isMasked: false }
  const masked = maskJson(asJsonText(json), secrets, Infinity) ?? json
  return secrets.find(masked).length === 0 ? { json: masked, isMasked: true } : maskedText(masked, secrets)
}

function maskedText(text: string, secrets: KnownSecrets): BodyValue {
  const masked = secrets.mayBeIn(text) ? secrets.mask(text) : text
  return { json: JSON.stringify(masked), isMasked: masked !== text }
}

function maskedBytes(bytes: Buffer, secrets: KnownSecrets): BodyValue {
  const text = bytes.toString('latin1')
  const masked = secrets.mask(text)
  return { json: `"${Buffer.from(masked, 'latin1').toString('base64')}"`, isMasked: masked !== text, isBase64: true }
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
