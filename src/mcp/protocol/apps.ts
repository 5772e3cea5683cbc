/** The vocabulary of MCP Apps: tools that come with a view, an HTML resource that the client renders. */
import {
  jsonAt,
  jsonElements,
  jsonScalar,
  toJsonText,
  type JsonRange,
  type JsonText,
} from '../../std/json/json-text.ts'
import { objectAt } from './modern.ts'

export const appsExtension = 'io.modelcontextprotocol/ui'

/** What Quorate declares in its own name. Servers offer their views only to clients that declare this. */
export const appsClientCapabilities = toJsonText({
  extensions: { [appsExtension]: { mimeTypes: ['text/html;profile=mcp-app'] } },
})

export function supportsApps(capabilities: JsonText): boolean {
  return objectAt(capabilities, 'extensions', appsExtension) !== undefined
}

/** The standard place, its earlier form, and that of the OpenAI Apps SDK. */
const viewPaths = [
  ['_meta', 'ui', 'resourceUri'],
  ['_meta', 'ui/resourceUri'],
  ['_meta', 'openai/outputTemplate'],
]

/** The URIs of the view that a tool or its result names, with their places in the text. */
export function viewUrisOf(text: JsonText): { readonly range: JsonRange; readonly uri: string }[] {
  if (!text.includes('resourceUri') && !text.includes('outputTemplate')) return []
  return viewPaths.flatMap((path) => {
    const range = jsonAt(text, path)
    const uri = jsonScalar(text, range)
    return range !== undefined && typeof uri === 'string' ? [{ range, uri }] : []
  })
}

/** Whether only a view may call the tool, so that a model must not see it. */
export function isAppOnly(tool: JsonText): boolean {
  const range = tool.includes('visibility') ? jsonAt(tool, ['_meta', 'ui', 'visibility']) : undefined
  if (range === undefined || tool[range.start] !== '[') return false
  return !jsonElements(tool, range.start).some((each) => jsonScalar(tool, each) === 'model')
}
