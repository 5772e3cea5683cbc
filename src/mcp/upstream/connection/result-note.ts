/** Adds a message from the node to a server's result, for example that the server's state was lost. */
import { asJsonText, jsonElements, jsonKind, jsonMember, replaceJson } from '../../../std/json/json-text.ts'
import { sliceJson, toJsonText, withJsonMember, type JsonText } from '../../../std/json/json-text.ts'
import type { Call } from '../../calls/call.ts'

/** `member` is set to true in `_meta`, for programs. `text` follows the server's own content, for the model. */
export type Note = { readonly member: string; readonly text: string }

/**
 * Adds the node's note to a result. Only a tool's content reaches the model, so for any other result only `_meta` is
 * set, and `isTold` is false.
 */
export function withNote(
  result: JsonText,
  { method }: Call,
  { member, text }: Note,
): { result: JsonText; isTold: boolean } {
  if (jsonKind(result) !== 'object') return { result, isTold: false }
  const given = jsonMember(result, '_meta')
  const meta = given && jsonKind(result, given.start) === 'object' ? sliceJson(result, given) : asJsonText('{}')
  const marked = withJsonMember(result, '_meta', withJsonMember(meta, member, toJsonText(true)))
  const content = method === 'tools/call' || method === 'tasks/result' ? jsonMember(marked, 'content') : undefined
  if (content === undefined || jsonKind(marked, content.start) !== 'array') return { result: marked, isTold: false }
  const comma = jsonElements(marked, content.start, 1).length > 0 ? ',' : ''
  const end = { start: content.end - 1, end: content.end }
  return { result: replaceJson(marked, end, `${comma}${toJsonText({ type: 'text', text })}]`), isTold: true }
}
