/**
 * Removes a call's arguments from its error before that reaches the disk. An error often quotes only a part of a value,
 * or cuts or escapes it, so the two are compared word by word.
 */
import type { CallEnd } from '../../../../mcp/calls/stages.ts'
import { withoutGuardReason } from '../../../../model/withheld-result.ts'
import { asJsonText, type JsonText } from '../../../../std/json/json-text.ts'
import { argumentsOf, errorLengthMax, shortened } from '../call-texts.ts'
import type { CallRecord } from '../recent-calls.ts'

/** Longer arguments would take too long to compare. */
const comparedLengthMax = 32_768
/** Words that begin or end with so many equal characters count as equal, because one may have been cut. */
const edgeLength = 8
const omitted = '[omitted]'

/** In a script without spaces, each character counts as a word. */
const unspaced = String.raw`[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Thai}]`
const wordPattern = new RegExp(String.raw`${unspaced}|\p{N}+|(?:(?!${unspaced})[\p{L}\p{M}])+`, 'gu')
/** A string, with the colon that makes it a name, or a number. */
const scalarPattern = /("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|\d+/g

/** Without these, an argument that holds prose would make its error unreadable. */
const commonWords: ReadonlySet<string> = new Set(
  `a after already an and answer are as at be before but by call cancelled cannot client could denied did does error
  exist exists expected failed file for found from has have in invalid is it its large limit may missing must no not of
  on or out permission policy redacted request required result server such that the this timed timeout to too tool
  unknown was with withheld within`.split(/\s+/),
)

/** The record as it may be stored. */
export function withoutQuotes(record: CallRecord, { call, outcome }: CallEnd): CallRecord {
  // The node's own limits quote nothing, and their refusals must stay cheap.
  const isOverLimit = record.code === 'rate-limited' || record.code === 'overloaded'
  if (isOverLimit && outcome.kind === 'rejected' && outcome.error.said === undefined && record.attempts === null)
    return record
  const quotable = call.largeParams === undefined ? (argumentsOf(call.params) ?? asJsonText('{}')) : null
  const remove = quoteRemover(quotable, `${record.server} ${record.name ?? ''}`)
  const stored = (error: string | null): string | null =>
    error && shortened(remove(withoutGuardReason(error)), errorLengthMax)
  const attempts = record.attempts?.map((attempt) => ({ ...attempt, error: stored(attempt.error) })) ?? null
  return { ...record, error: stored(record.error), attempts }
}

/**
 * Returns a function that omits the words of the values in `quotable` from a text. If that is null or too long, any
 * word may be a quote. Common words stay, and so do those of `names`.
 */
export function quoteRemover(quotable: JsonText | null, names: string): (text: string) => string {
  const edges = quotable === null || quotable.length > comparedLengthMax ? null : edgesIn(quotable)
  if (edges?.size === 0) return (text) => text
  const named = new Set(wordsOf(names))
  const isQuote = (word: string): boolean =>
    !commonWords.has(word) && !named.has(word) && edgesOf(word).some((edge) => edges?.has(edge) ?? true)
  return (text) => {
    const plain = unescaped(text)
    const kept = plain.replaceAll(wordPattern, (word) => (isQuote(word.toLowerCase()) ? omitted : word))
    return kept === plain ? text : kept.replaceAll(/\[omitted\](?:[^\p{L}\p{N}]*\[omitted\])+/gu, omitted)
  }
}

function edgesIn(json: JsonText): Set<string> {
  const values: string[] = []
  for (const [scalar, string, colon] of json.matchAll(scalarPattern))
    if (colon === undefined) values.push(string === undefined ? scalar : (JSON.parse(string) as string))
  const text = values.join(' ')
  const forms = [...new Set([text, unescaped(text)])]
  return new Set([...new Set(forms.flatMap(wordsOf))].flatMap(edgesOf))
}

const wordsOf = (text: string): string[] => text.toLowerCase().match(wordPattern) ?? []
const edgesOf = (word: string): string[] => [word.slice(0, edgeLength), word.slice(-edgeLength)]

/** Undoes the escapes of URLs and of string literals. */
function unescaped(text: string): string {
  return text
    .replaceAll(/(?:%[\da-f]{2})+/gi, (bytes) => Buffer.from(bytes.replaceAll('%', ''), 'hex').toString())
    .replaceAll(/\\u([\da-f]{4})/gi, (_, code: string) => String.fromCharCode(Number.parseInt(code, 16)))
    .replaceAll(/\\[nrt]/g, ' ')
}
