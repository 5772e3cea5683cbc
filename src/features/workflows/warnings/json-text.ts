/**
 * Finds JSON text where a tool takes the value itself. An HTTP API's `body` is encoded as JSON when it is sent, so the
 * API would get one quoted string. But many MCP tools have a `body` that is text, so the argument's name is not enough.
 */
import { outlineOfValue } from '../../../expressions/outline.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Path, Problem } from '../definition/problems.ts'
import type { Use } from '../definition/uses.ts'
import { propertyOf, typesOf, type Schema } from './shape.ts'

const methodWithBody = /__(?:post|put|patch|delete)$/
const methodArguments = new Set(['path', 'query', 'headers', 'body', 'saveAs'])
const startsAsJson = /^\s*(?:\{\s*"[^"]*"\s*:|\[\s*[{"])/
const sentAsString = 'body is encoded as JSON when it is sent, so the API would get this JSON text as one quoted string'
const asText = 'to send JSON text as it is, use "text" with a content-type header'
const ofMcpTool = 'if it is an MCP tool that takes text, write ${{ string(toJson(...)) }}'

/** `schema` is the tool's input schema, if it is known. */
export function* checkJsonText({ path, call }: Use, schema: unknown): Generator<Problem> {
  if (call.tool === undefined) return
  const known = isObject(schema) ? schema : undefined
  const isApiMethod = methodWithBody.test(call.tool) && fitsApiMethod(call.arguments, known)
  const places: [Path, unknown][] = [
    [['arguments'], call.arguments],
    [['pages', 'next'], call.pages?.next],
  ]
  for (const [place, given] of places)
    for (const [key, value] of Object.entries(isObject(given) ? given : {})) {
      if (typeof value !== 'string') continue
      const message =
        isApiMethod && key === 'body'
          ? problemInBody(value, known === undefined)
          : problemInArgument(value, propertyOf(known ?? {}, key))
      if (message !== null) yield { path: [...path, ...place, key], message }
    }
}

/** Without a schema, as in `workflow lint`, the names of the arguments tell an API from an MCP tool such as `post`. */
function fitsApiMethod(given: unknown, schema: Schema | undefined): boolean {
  if (schema === undefined) return isObject(given) && Object.keys(given).every((key) => methodArguments.has(key))
  const body = propertyOf(schema, 'body')
  return body !== undefined && typesOf(body).length === 0 && ['form', 'text'].every((key) => propertyOf(schema, key))
}

function problemInBody(value: string, isGuess: boolean): string | null {
  const advice = withoutToJson(value) ?? (startsAsJson.test(value) ? 'write it as a map or list, without quotes' : null)
  if (advice === null) return null
  const problem = `${sentAsString}; ${advice}; ${asText}`
  return isGuess ? `if this tool belongs to an HTTP API, ${problem}; ${ofMcpTool}` : problem
}

function problemInArgument(value: string, schema: Schema = {}): string | null {
  const types = typesOf(schema)
  const advice = types.length === 0 || types.includes('string') ? null : withoutToJson(value)
  return advice && `expected ${types.join(' or ')}, but toJson() returns a string; ${advice}`
}

/** What to write instead, if the value is one call of `toJson`. */
function withoutToJson(value: string): string | null {
  const outline = outlineOfValue(value)
  if (outline?.kind !== 'call' || outline.name !== 'toJson') return null
  const inner = /^\$\{\{\s*toJson\((.{1,100})\)\s*\}\}\n?$/.exec(value)?.[1]
  return inner === undefined ? 'remove toJson()' : `write \${{ ${inner.trim()} }}`
}
