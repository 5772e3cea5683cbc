/** A text that cannot be decoded has only the fields that it names, with or without escapes. */
import type { FieldUse } from './field-use.ts'
import { isCsv } from './records.ts'

/** Why the text may have a field that the condition reads, or null. `type` is its content type. */
export function whyFieldsMayBeIn(text: string, type: string, use: FieldUse): string | null {
  const isText = /^(?:text\/|$)/.test(type)
  const isUnresolved = type.includes('xml') && unresolvedXml.test(text)
  if (assemblesNames.test(text) || isUnresolved || (!isText && isEncoded.test(text)))
    return 'it may have their names in another encoding'
  const unescaped = [...new Set([text, withoutEscapes(text, 'utf8'), withoutEscapes(text, 'latin1')])]
  const joined = unescaped.flatMap((view) => [view, view.replaceAll(fillers, '')])
  // A name in a table may have spaces.
  const views = new Set(isCsv(type) ? joined.flatMap((view) => [view, view.replaceAll(' ', '-')]) : joined)
  const harmless = new Set<string>()
  for (const view of [...views].filter((each) => use.mayOccurIn(each)))
    for (const { 0: word, index } of view.matchAll(/[\p{L}\p{N}_][\p{L}\p{N}_-]*/gu)) {
      if (harmless.has(word) || isWithinSentence(view, index, index + word.length)) continue
      if (use.mayRead(word)) return `it has the word ${JSON.stringify(word.slice(0, 100))}`
      harmless.add(word)
    }
  return null
}

/** The declarations of a DTD, and the extended names and encoded words of MIME. */
const assemblesNames = /<!ENTITY|<!ATTLIST|\bname\*[\d=]|=\?[\w-]{1,40}\?[bq]\?/i
/** An entity of an external DTD, or what could split a name. */
const unresolvedXml = /&(?!amp;|lt;|gt;|quot;|apos;)[\p{L}_:][^\s&;]{0,100};|<!--|<\?(?!xml\s)/u
/** Binary data, or one token of base64. */
const isEncoded = /[^\P{Cc}\s]|^\s*[\w+/.=-]{16,}\s*$/u
/** What a parser may skip within a name. */
const fillers = /[\0"\\]|<!\[CDATA\[|\]\]>|<!--[^<>]*-->/g

/** No format for fields has a name between two words, or between a word and a full stop. */
function isWithinSentence(text: string, start: number, end: number): boolean {
  const before = text.slice(Math.max(0, start - 2), start)
  return /^[\p{L}\p{N}] $/u.test(before) && /^(?: [\p{L}\p{N}]|[.!?](?:\s|$))/u.test(text.slice(end, end + 2))
}

/** Undoes the escapes of URLs, of string literals and of XML. */
function withoutEscapes(text: string, charset: BufferEncoding): string {
  const character = (digits: string, base: number): string =>
    String.fromCodePoint(Math.min(Number.parseInt(digits, base), 0x10_ff_ff))
  return text
    .replaceAll(/(?:%[\da-f]{2})+/gi, (bytes) => Buffer.from(bytes.replaceAll('%', ''), 'hex').toString(charset))
    .replaceAll(hexEscapes, (escape) => character(escape.replaceAll(/[^\da-f]/gi, ''), 16))
    .replaceAll(/&#(\d+);/g, (_, digits: string) => character(digits, 10))
    .replaceAll(/\\\r?\n[ \t]*/g, '')
}

const hexEscapes =
  /\\(?:x[\da-fA-F]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8}|u\{[\da-fA-F]{1,8}\})|%u[\da-fA-F]{4}|&#x[\da-fA-F]+;/g
