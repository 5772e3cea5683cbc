import {
  asJsonText,
  jsonElements,
  jsonScalarAt,
  sliceJson,
  mayContain,
  type JsonText,
} from '../../std/json/json-text.ts'
import { objectText, patched, textAt } from './modern.ts'

/**
 * A modern tool may return any JSON value, but a legacy tool must return an object. Servers of both eras therefore give
 * legacy clients other values, and their schemas, wrapped as `{"result": ...}`.
 */

export function hasWrappedSchema(tool: JsonText): boolean {
  return /^\[\s*"result"\s*\]$/.test(textAt(tool, 'outputSchema', 'required') ?? '')
}

/** Makes a modern result match a wrapped schema, unless it has that shape already. */
export function withWrappedOutput(result: JsonText): JsonText {
  const output = textAt(result, 'structuredContent')
  if (output === undefined || textAt(output, 'result') !== undefined) return result
  return patched(result, { structuredContent: objectText([['result', output]]) })
}

/** A legacy client rejects a whole page of tools if one output schema does not describe an object. */
export function withObjectSchemasOnly(page: JsonText): JsonText {
  const list = textAt(page, 'tools')
  if (list === undefined || !mayContain(list, '"outputSchema"')) return page
  const tools = jsonElements(list)
    .map((range) => sliceJson(list, range))
    .map((tool) =>
      jsonScalarAt(tool, 'outputSchema', 'type') === 'object' ? tool : patched(tool, { outputSchema: undefined }),
    )
  return patched(page, { tools: asJsonText(`[${tools.join(',')}]`) })
}
