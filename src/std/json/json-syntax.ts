/**
 * Validates JSON as JSON.parse does (RFC 8259), without building the value. JSON.parse takes seconds on a few MiB of
 * small objects; this takes at most a fifth of that time.
 */
export function isJson(text: string): boolean {
  /** The closing characters of the open objects and arrays, innermost last. */
  let open = shallowStack
  let depth = 0
  let at = skipSpace(text, 0)
  for (;;) {
    const code = text.charCodeAt(at)
    const closer = code === openBrace ? closeBrace : code === openBracket ? closeBracket : none
    if (closer !== none) {
      at = skipSpace(text, at + 1)
      if (text.charCodeAt(at) !== closer) {
        if (depth === open.length) open = doubled(open)
        open[depth++] = closer
        if (closer === closeBrace) at = skipName(text, at)
        if (at === none) return false
        continue
      }
      at += 1
    } else {
      at = code === quote ? skipString(text, at) : skipLiteral(text, at)
      if (at === none) return false
    }
    at = skipSpace(text, at)
    while (depth > 0 && text.charCodeAt(at) === open[depth - 1]) {
      depth -= 1
      at = skipSpace(text, at + 1)
    }
    if (depth === 0) return at === text.length
    if (text.charCodeAt(at) !== comma) return false
    at = skipSpace(text, at + 1)
    if (open[depth - 1] === closeBrace) at = skipName(text, at)
    if (at === none) return false
  }
}

/** One byte a level, since a text may be nested as deep as it is long. */
const shallowStack: Uint8Array = new Uint8Array(64)

function doubled(stack: Uint8Array): Uint8Array {
  const larger = new Uint8Array(2 * stack.length)
  larger.set(stack)
  return larger
}

export const quote = 0x22
export const comma = 0x2c
export const backslash = 0x5c
export const openBracket = 0x5b
export const closeBracket = 0x5d
export const openBrace = 0x7b
export const closeBrace = 0x7d
const colon = 0x3a
const letterU = 0x75
/** Stands for an invalid position. */
const none = -1

/** Skips JSON whitespace: spaces, tabs and line breaks. */
export function skipSpace(text: string, from: number): number {
  let at = from
  for (;;) {
    const code = text.charCodeAt(at)
    if (code !== 0x20 && code !== 0x0a && code !== 0x0d && code !== 0x09) return at
    at += 1
  }
}

/** Skips a member's name and colon, and returns the position of its value. */
function skipName(text: string, from: number): number {
  if (text.charCodeAt(from) !== quote) return none
  const end = skipString(text, from)
  if (end === none) return none
  const at = skipSpace(text, end)
  return text.charCodeAt(at) === colon ? skipSpace(text, at + 1) : none
}

/** `from` is at the opening quote. */
function skipString(text: string, from: number): number {
  for (let at = from + 1; at < text.length; at += 1) {
    const code = text.charCodeAt(at)
    if (code === quote) return at + 1
    if (code < 0x20) return none
    if (code !== backslash) continue
    at += 1
    if (text.charCodeAt(at) === letterU) {
      if (!isHexDigit(text, at + 1) || !isHexDigit(text, at + 2)) return none
      if (!isHexDigit(text, at + 3) || !isHexDigit(text, at + 4)) return none
      at += 4
    } else if (at === text.length || !escaped.includes(text.charAt(at))) return none
  }
  return none
}

const escaped = '"\\/bfnrt'

function isHexDigit(text: string, at: number): boolean {
  const code = text.charCodeAt(at)
  const letter = code | 0x20
  return (code >= 0x30 && code <= 0x39) || (letter >= 0x61 && letter <= 0x66)
}

/** Skips a number, `true`, `false` or `null`. */
function skipLiteral(text: string, from: number): number {
  // Most numbers are short integers, for which the pattern is several times slower.
  let end = from
  while (text.charCodeAt(end) >= 0x30 && text.charCodeAt(end) <= 0x39) end += 1
  const isInteger = end === from + 1 || (end > from && text.charCodeAt(from) !== 0x30)
  if (isInteger && text.charCodeAt(end) === comma) return end
  literal.lastIndex = from
  return literal.test(text) ? literal.lastIndex : none
}

const literal = /(?:-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null)/y

/** The position of the quote that ends the string whose content starts at `from`. */
export function closingQuote(text: string, from: number): number {
  const first = text.indexOf('"', from)
  if (first === -1) return text.length
  if (text.charCodeAt(first - 1) !== backslash) return first
  for (let at = from; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (code === quote) return at
    if (code === backslash) at++
  }
  return text.length
}
