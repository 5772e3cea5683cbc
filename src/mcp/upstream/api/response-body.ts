/** Turns the bytes of a response into a JSON value without the server's secrets. It also runs on the body thread. */
import { isUtf8 } from 'node:buffer'
import { isObject } from '../../../std/is-object.ts'
import { JsonLimitError, parseJson } from '../../../std/json/json-budget.ts'
import { closingQuote, skipSpace } from '../../../std/json/json-syntax.ts'
import { SearchLimitError } from '../../../std/log/known-secrets.ts'
import { spansMax } from '../../../std/text/text-search.ts'
import { mediaType, textOf } from '../http/http-body.ts'
import { maskedBytes, maskedJson, maskedText, type BodyValue, type Masking } from './masked-values.ts'

export type BodyFacts = {
  readonly contentType: string
  /** Nothing in HTTP proves that the body is complete. */
  readonly mayBeCut: boolean
}

/** A text that may lead to the next page. An OData key always does, while other keys may link to the next item. */
export type BodyLink = { readonly text: string; readonly isOData: boolean }

/** `links` are not masked. */
export type ReadBody = BodyValue & { readonly links?: readonly BodyLink[] }

/** Why a successful response gives no result. `clause` ends a sentence that begins with "its body". */
export type BodyProblem = { readonly problem: 'cut' | 'too-large' | 'unusable'; readonly clause: string }

/** Returns the whole body with every secret masked, or a problem if that is not possible. */
export function readBody(bytes: Buffer, facts: BodyFacts, masking: Masking): ReadBody | BodyProblem {
  try {
    return parseBody(bytes, facts, { ...masking, secrets: masking.secrets.exact })
  } catch (error) {
    if (!(error instanceof SearchLimitError)) throw error
    const clause = `cannot be masked: it repeats a value of the server's settings more than ${spansMax} times, or exceeds another limit of the search for secrets; ask for less data, or list a value that is no secret in api.public`
    return { problem: 'too-large', clause }
  }
}

/** JSON keeps its text, and so its digits. */
function parseBody(bytes: Buffer, { contentType, mayBeCut }: BodyFacts, masking: Masking): ReadBody | BodyProblem {
  if (bytes.length === 0) return { json: 'null', isMasked: false }
  const type = mediaType({ 'content-type': contentType })
  const text = decodeBody(bytes, type, contentType)
  try {
    if (text !== null && (type === '' ? /^\s*[[{]/.test(text) : isJsonType(type)))
      return { links: linksIn(parseJson(text)), ...maskedJson(text.trim(), masking) }
  } catch (error) {
    if (error instanceof JsonLimitError) return { problem: 'too-large', clause: error.message }
    if (!(error instanceof SyntaxError)) throw error
  }
  if (mayBeCut && isJsonType(type) && endsWithinJson(text ?? textOf(bytes)))
    return { problem: 'cut', clause: 'broke off (its JSON does not end)' }
  return text === null ? maskedBytes(bytes, masking) : maskedText(text, masking)
}

/** An error keeps whatever has arrived. */
export function readErrorBody(bytes: Buffer, contentType: string, isWhole: boolean, masking: Masking): BodyValue {
  const read = isWhole || bytes.length === 0 ? readBody(bytes, { contentType, mayBeCut: false }, masking) : null
  if (read !== null && !('problem' in read)) return read
  const start = textOf(bytes)
  return maskedText(start.slice(0, masking.secrets.findUnfinished(start) ?? undefined), masking)
}

export const isJsonType = (type: string): boolean => /[/+-]json(?:-[\d.]+)?$/.test(type)

const linkPlaces = [
  ['next'],
  ['links', 'next'],
  ['links', 'next', 'href'],
  ['links', 'pages', 'next'],
  ['_links', 'next'],
  ['_links', 'next', 'href'],
  ['paging', 'next'],
  ['nextLink'],
  ['@odata.nextLink'],
  ['next_page'],
]

function linksIn(body: unknown): BodyLink[] {
  return linkPlaces.flatMap((keys) => {
    const text = keys.reduce((value, key) => (isObject(value) ? value[key] : undefined), body)
    return typeof text === 'string' ? { text, isOData: keys.some((key) => key.endsWith('nextLink')) } : []
  })
}

/** The only characters that JSON has outside its strings, plus those of Python's NaN and Infinity. */
const jsonCharacters = new Set('[]{},:\t\r\n 0123456789+-.eE true false null NaN Infinity')

/**
 * Whether the text is JSON that stops before its last bracket. False for malformed JSON, such as with a comment or an
 * unescaped quote, because counting brackets proves nothing there.
 */
function endsWithinJson(text: string): boolean {
  if (!/^\s*[[{]/.test(text)) return false
  let depth = 0
  for (let at = 0; at < text.length; at += 1) {
    const character = text.charAt(at)
    if (character === '"') {
      at = closingQuote(text, at + 1)
      if (!',:]}'.includes(text.charAt(skipSpace(text, at + 1)))) return false
    } else if (!jsonCharacters.has(character)) return false
    else if (character === '[' || character === '{') depth += 1
    else if (character === ']' || character === '}') depth -= 1
  }
  return depth > 0
}

/**
 * Null if the bytes are not text in their charset. For binary types the declared charset is ignored, because Tomcat
 * names one for every type, and any bytes are valid Latin-1.
 */
function decodeBody(bytes: Buffer, type: string, contentType: string): string | null {
  const isText = textTypes.test(type)
  const charset = !isText && binaryTypes.test(type) ? 'utf-8' : charsetOf(bytes, contentType)
  if (/^utf-?8$/i.test(charset)) return isUtf8(bytes) && !bytes.includes(0) ? textOf(bytes) : null
  try {
    const text = new TextDecoder(charset, { fatal: true }).decode(bytes)
    return (isText ? text.includes('\0') : /[^\P{Cc}\s]/u.test(text)) ? null : text
  } catch {
    return null
  }
}

const textTypes = /^text\/|[/+-](?:json|xml|yaml|csv)$/
const binaryTypes = /^(?:image|audio|video|font)\/|(?:pdf|zip)$/

/** By the byte order mark, the header or the XML declaration. */
export function charsetOf(bytes: Buffer, contentType: string): string {
  const start = bytes.toString('latin1', 0, 100)
  return (
    byteOrderMarks.find(([mark]) => start.startsWith(mark))?.[1] ??
    /charset="?([\w:.-]+)/i.exec(contentType)?.[1] ??
    /^<\?xml[^>]*encoding=["']([\w:.-]+)/.exec(start)?.[1] ??
    'utf-8'
  )
}

const byteOrderMarks = [
  ['\xEF\xBB\xBF', 'utf-8'],
  ['\xFF\xFE', 'utf-16le'],
  ['\xFE\xFF', 'utf-16be'],
] as const
