import { withoutJsonEscapes } from './json-escapes.ts'
import type { Json } from './large-json.ts'

/**
 * Looks for one text in the strings of a JSON document, however those are escaped, and also in JSON that is nested in a
 * string. It is fast enough for every large result, because it decodes nothing but the surroundings of a likely match.
 */
export class JsonSearch {
  /** The longest part of the text that no encoder escapes. Every occurrence contains it as it is. */
  readonly #anchor: string
  readonly #escaped: string
  readonly #unescaped: string
  /** How far from its anchor an occurrence can extend. */
  readonly #reach: number

  constructor(text: string) {
    this.#anchor = text.split(/[^\w.-]+/).reduce((longest, part) => (part.length > longest.length ? part : longest))
    this.#escaped = JSON.stringify(text).slice(1, -1)
    this.#unescaped = withoutJsonEscapes(this.#escaped)
    this.#reach = text.length * escapeLengthMax
  }

  isIn(json: Json): boolean {
    return typeof json === 'string' ? this.#isInPiece(json) : json.pieces().some((piece) => this.#isInPiece(piece))
  }

  #isInPiece(piece: string | Buffer): boolean {
    const reach = this.#reach
    // One window covers all anchors within `reach` of the first, so the work is linear however many there are.
    for (let at = piece.indexOf(this.#anchor); at !== -1 && at < piece.length;) {
      const [start, end] = [Math.max(0, at - reach), at + 2 * reach]
      const window = typeof piece === 'string' ? piece.slice(start, end) : piece.toString('utf8', start, end)
      if (window.includes(this.#escaped) || withoutJsonEscapes(window).includes(this.#unescaped)) return true
      at = piece.indexOf(this.#anchor, at + reach)
    }
    return false
  }
}

/** `\u0022` in JSON that is nested four times. */
const escapeLengthMax = 16
