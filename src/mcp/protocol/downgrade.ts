import {
  editJson,
  jsonElements,
  jsonMember,
  jsonScalarAt,
  sliceJson,
  toJsonText,
  withJsonMember,
  mayContain,
} from '../../std/json/json-text.ts'
import type { JsonRange, JsonText } from '../../std/json/json-text.ts'
import { outlineOf, wholeText, type Json } from '../../std/json/large-json.ts'

/**
 * Rewrites the content of a tool or prompt result for a client of an older revision. A shared connection speaks the
 * newest revision, and an older client rejects the whole result if it meets an unknown content type.
 */
export function downgradeResult(result: Json, revision: string): Json {
  const outline = outlineOf(result)
  return downgradeText(outline, revision) === outline ? result : downgradeText(wholeText(result), revision)
}

function downgradeText(result: JsonText, revision: string): JsonText {
  if (revision >= '2025-06-18' || !mayContain(result, /"(?:resource_link|audio|structuredContent)"/)) return result
  const content = elementsOf(result, 'content')
  const structured = jsonMember(result, 'content') === undefined ? jsonMember(result, 'structuredContent') : undefined
  if (structured !== undefined)
    return withJsonMember(result, 'content', toJsonText([{ type: 'text', text: sliceJson(result, structured) }]))
  const inMessages = elementsOf(result, 'messages').flatMap(({ start }) => jsonMember(result, 'content', start) ?? [])
  return editJson(
    result,
    [...content, ...inMessages].map((range) => ({
      ...range,
      text: downgradeBlock(sliceJson(result, range), revision),
    })),
  )
}

function elementsOf(result: JsonText, member: string): readonly JsonRange[] {
  const range = jsonMember(result, member)
  return range === undefined ? [] : jsonElements(result, range.start)
}

function downgradeBlock(block: JsonText, revision: string): JsonText {
  const type = jsonScalarAt(block, 'type')
  if (type === 'resource_link') return annotatedLike(block, { type: 'text', text: block })
  if (type !== 'audio' || revision >= '2025-03-26') return block
  const resource = {
    uri: 'audio://inline',
    mimeType: jsonScalarAt(block, 'mimeType'),
    blob: jsonScalarAt(block, 'data'),
  }
  return annotatedLike(block, { type: 'resource', resource })
}

function annotatedLike(block: JsonText, replacement: object): JsonText {
  const annotations = jsonMember(block, 'annotations')
  const text = toJsonText(replacement)
  return annotations === undefined ? text : withJsonMember(text, 'annotations', sliceJson(block, annotations))
}
