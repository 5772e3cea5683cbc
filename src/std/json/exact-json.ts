/**
 * JSON whose numbers keep their digits. A number that a double would change is parsed as an ExactNumber, and printed as
 * it came.
 */
import { closingQuote, quote } from './json-syntax.ts'

/** While it is parsed, such a number is a string with this prefix. It is secret, so no real string has it. */
const marker = `exact-${crypto.getRandomValues(new Uint32Array(3)).join('-')}:`
let isPrintingExactly = false

export class ExactNumber {
  /** A JSON number. */
  readonly text: string
  #computable: number | bigint | undefined

  constructor(text: string) {
    this.text = text
  }

  /**
   * An integer of up to 256 bits stays exact, and any other number becomes a double. Converting is slow, so it is done
   * once.
   */
  get computable(): number | bigint {
    return (this.#computable ??= /^-?\d{1,78}$/.test(this.text) ? BigInt(this.text) : Number(this.text))
  }

  /** The nearest finite double. */
  get approximation(): number {
    return Math.max(-Number.MAX_VALUE, Math.min(Number.MAX_VALUE, Number(this.computable)))
  }

  toString(): string {
    return this.text
  }

  toJSON(): unknown {
    return isPrintingExactly ? JSON.rawJSON(this.text) : this.approximation
  }
}

/** JSON.stringify that keeps the digits of each ExactNumber. */
export function stringifyExact(value: unknown, indent?: number): string {
  return printExact(() => JSON.stringify(value, null, indent))
}

/** Makes a printer that passes each ExactNumber to JSON.stringify keep the digits. */
export function printExact(print: () => string): string {
  const outer = isPrintingExactly
  isPrintingExactly = true
  try {
    return print()
  } finally {
    isPrintingExactly = outer
  }
}

/** A double holds 15 digits, at exponents below 300. */
const longNumber = /[\d.]{16}|\d[eE][+-]?\d{3}/
/** The pattern is slow on long strings that hold many digits, which the scan for tokens skips. */
const pretestedLengthMax = 1024 * 1024

/**
 * JSON.parse that keeps digits. Throws SyntaxError. Measure outside text first, and pass `exactNumberLimit()` as
 * `onExact`, which is called for each ExactNumber before any is built.
 */
export function parseExact(text: string, onExact?: () => void): unknown {
  const plain: unknown = JSON.parse(text)
  if (text.length <= pretestedLengthMax && !longNumber.test(text)) return plain
  const parts: string[] = []
  const token = /"|-?\d[\d.eE+-]*/g
  let copied = 0
  let numbers = 0
  for (let match = token.exec(text); match !== null; match = token.exec(text)) {
    if (text.charCodeAt(match.index) === quote) token.lastIndex = closingQuote(text, token.lastIndex) + 1
    else if (++numbers === manyNumbers && copied === 0 && isAsPrinted(text, plain, match.index)) return plain
    else if (!fitsDouble(match[0])) {
      onExact?.()
      parts.push(text.slice(copied, match.index), `"${marker}${match[0]}"`)
      copied = token.lastIndex
    }
  }
  return copied === 0 ? plain : revive(JSON.parse(parts.join('') + text.slice(copied)))
}

/** For more numbers than this, printing the whole value is faster than checking each. */
const manyNumbers = 10_000
/** Such an integer may be unsafe to compute with, although it prints as it came. */
const longInteger = /[[:,]-?\d{16}/

/**
 * Whether the text is what JSON.stringify makes of the value, so that no number has changed. `at` is where a number
 * begins.
 */
function isAsPrinted(text: string, value: unknown, at: number): boolean {
  const isSpaced = text.charCodeAt(at - 1) <= 32
  return !isSpaced && !longInteger.test(text) && JSON.stringify(value) === text
}

/**
 * Whether a JSON number survives being read as a double and printed again. An integer must also be safe to compute
 * with.
 */
export function fitsDouble(text: string): boolean {
  if (!longNumber.test(text)) return true
  if (text.length > 64) return false
  const value = Number(text)
  if (/^-?\d+$/.test(text)) return Number.isSafeInteger(value)
  const printed = String(value)
  return printed === text || (Number.isFinite(value) && significantDigits(printed) === significantDigits(text))
}

/**
 * The digits of a number without its point, exponent and outer zeros. This runs for every long number, so it avoids
 * patterns.
 */
function significantDigits(text: string): string {
  let end = Math.max(text.indexOf('e'), text.indexOf('E'))
  if (end === -1) end = text.length
  let start = 0
  while (start < end && text.charCodeAt(start) <= zero) start += 1
  while (end > start && text.charCodeAt(end - 1) <= zero) end -= 1
  const point = text.indexOf('.', start)
  return point === -1 || point >= end ? text.slice(start, end) : text.slice(start, point) + text.slice(point + 1, end)
}

/** The code of "0". Those of "-" and "." are smaller. */
const zero = 48

function revive(value: unknown): unknown {
  if (typeof value === 'string') return value.startsWith(marker) ? new ExactNumber(value.slice(marker.length)) : value
  if (Array.isArray(value)) return value.map(revive)
  if (typeof value !== 'object' || value === null) return value
  const members = value as Record<string, unknown>
  for (const name of Object.keys(members)) members[name] = revive(members[name])
  return members
}

export function hasExactNumber(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false
  return value instanceof ExactNumber || (Array.isArray(value) ? value : Object.values(value)).some(hasExactNumber)
}

/** Puts the exact numbers of `original` back into a copy that was made with JSON.stringify. */
export function restoreExactNumbers(copy: unknown, original: unknown): unknown {
  if (original instanceof ExactNumber) return original
  if (typeof original !== 'object' || original === null) return copy
  const members = copy as Record<string, unknown>
  for (const [name, member] of Object.entries(original))
    if (typeof member === 'object') members[name] = restoreExactNumbers(members[name], member)
  return copy
}
