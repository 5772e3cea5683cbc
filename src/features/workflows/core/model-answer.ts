/** Reads the output of a `model` step from the model's text. A problem goes back to the model as a correction. */
import { ValueError } from '../../../expressions/budget.ts'
import { argumentsMember, whyUnfinished } from '../../../model/model-text.ts'
import { isJson } from '../../../std/json-syntax.ts'
import type { ModelAction } from '../definition/step.ts'
import { ValueReader } from './value-reader.ts'

export type Answer = { readonly value: unknown } | { readonly problem: string }

/** `previous` is the text of the turn before. */
export function answerIn(text: string, previous: string, { checkAnswer, schema = {}, tools }: ModelAction): Answer {
  const found = checkAnswer === null ? undefined : jsonIn(text)
  // A schema may ask for the description of a call.
  const mayDescribeCall = found !== undefined && argumentsMember.test(JSON.stringify(schema))
  const unfinished = whyUnfinished(mayDescribeCall ? text.replace(found.json, '{}') : text, tools)
  if (unfinished !== null) return { problem: unfinished }
  if (checkAnswer === null) return { value: text }
  // Without `type`, these keywords let any text pass.
  if (found === undefined && !('type' in schema) && ['properties', 'required', 'items'].some((key) => key in schema))
    return { problem: notJson }
  try {
    if (found === undefined) return { value: checkAnswer(text.trim()) }
    const value = checkAnswer(new ValueReader().parse(found.json))
    // A remark may take the value back, so the model has to confirm it.
    const isFinal = !found.hasRemark || jsonIn(previous)?.json === found.json
    return isFinal ? { value } : { problem: 'text follows the JSON; give only the final JSON' }
  } catch (error) {
    if (!(error instanceof ValueError)) throw error
    return { problem: found === undefined ? `${notJson}, and as text: ${error.message}` : error.message }
  }
}

const notJson = 'the answer is not JSON alone'
const introductionEnd = /(?:^|[\n:：.!]|\bis|\bare|<\w+>)[ \t*`]*$/
const sentenceStart = /^[*`]*(?:\.?[ \t\r]*(?:\n|$)|\.? +\p{Lu}|<\/)/u
const closing = /^[\s.*`]*(?:<\/\w+>|(?:(?:I hope|Hope|Let me know)\b[^.!\n]*[.!]?\s*){1,2})?$/

/** Finds JSON that stands alone, in one code fence, or between sentences. JSON within a sentence is only a mention. */
function jsonIn(text: string): { readonly json: string; readonly hasRemark: boolean } | undefined {
  if (isJson(text.trim())) return { json: text.trim(), hasRemark: false }
  const fenced = { start: text.indexOf('```'), end: text.lastIndexOf('```') + 3 }
  const bracketed = { start: text.search(/[[{]/), end: Math.max(text.lastIndexOf('}'), text.lastIndexOf(']')) + 1 }
  for (const range of [fenced, bracketed]) {
    if (range.start === -1) continue
    const json = text
      .slice(range.start, range.end)
      .replaceAll(/^```(?:json[c5]?|[a-z]+\n)?|```$/gi, '')
      .trim()
    const before = text.slice(0, range.start)
    const after = text.slice(range.end).trimEnd()
    const isApart = range === fenced || (introductionEnd.test(before.slice(-100)) && sentenceStart.test(after))
    if (isApart && isJson(json) && !/[[{]/.test(after))
      return { json, hasRemark: after.length > 200 || !closing.test(after) }
  }
  return undefined
}
