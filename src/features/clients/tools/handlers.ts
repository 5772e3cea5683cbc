import { effectOfBlocked } from '../../../mcp/calls/blocked-secret.ts'
import { asJsonText, jsonScalarAt } from '../../../std/json/json-text.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { withLinks } from '../../../mcp/gateway/shared/result-links.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import type { Listing } from '../../../mcp/routing/listing.ts'
import { RawJson } from '../../../operations/raw-json.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { promptList, resourceList, toolCall, toolList } from './operations.ts'
import type { ToolCalls } from './tool-calls.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { editOutline } from '../../../std/json/large-json.ts'

/**
 * Handles the catalog lists and tool calls. Definitions, arguments and results pass through byte for byte, except
 * ambiguous links.
 */
export function handleTools(operations: OperationRegistry, { catalog, toolCalls }: ToolParts): void {
  operations.register(toolList, (_, { request }) => ({ tools: entriesOf(catalog(request).all.tools) }))
  operations.register(promptList, (_, { request }) => ({ prompts: entriesOf(catalog(request).all.prompts) }))
  operations.register(resourceList, (_, { request }) => {
    const { resources, resourceTemplates } = catalog(request).all
    return {
      resources: entriesOf(resources).map(({ name, ...entry }) => ({ uri: name, ...entry })),
      resourceTemplates: entriesOf(resourceTemplates).map(({ name, ...entry }) => ({ uriTemplate: name, ...entry })),
    }
  })
  operations.register(toolCall, async (input, { signal, request, mcp, onRoute, idempotencyKey: header }) => {
    const idempotencyKey = input.idempotencyKey ?? header ?? undefined
    if (header !== null && header !== idempotencyKey)
      throw new OperatingError('bad-request', 'idempotencyKey differs from the Idempotency-Key header; send only one')
    const answer = await toolCalls.call({
      ...input,
      arguments: input.arguments?.text ?? asJsonText('{}'),
      idempotencyKey,
      signal,
      context: request,
      mcp,
      onRoute,
    })
    if (answer.kind === 'error') throw serverError(answer.error)
    const seen = catalog(request)
    const server = seen.all.tools.find(input.name)?.server
    const endpoint = { catalog: seen, lists: seen.all }
    const linked = (result: JsonText): JsonText =>
      server === undefined ? result : withLinks(server, result, () => endpoint)
    return { result: new RawJson(editOutline(answer.result, linked)) }
  })
}

export type ToolParts = {
  readonly catalog: (context: RequestContext) => Catalog
  readonly toolCalls: Pick<ToolCalls, 'call'>
}

function entriesOf(listing: Listing): { name: string; server: string; definition: RawJson }[] {
  return listing.entries.map(({ name, server, text }) => ({ name, server, definition: new RawJson(text) }))
}

/** Keeps the end too, where the node says what a sandbox has refused. */
function withinLength(message: string): string {
  return message.length <= 1000 ? message : `${message.slice(0, 500)}...${message.slice(-500)}`
}

/** The server wrote its JSON-RPC error for the caller, so the caller receives all of it. */
function serverError(said: JsonText): OperatingError {
  const code = jsonScalarAt(said, 'code')
  const message = jsonScalarAt(said, 'message')
  if (effectOfBlocked(said) !== null) return new OperatingError('server-failed', String(message), { said })
  const what = typeof code === 'number' ? `error ${code}` : 'an error'
  const detail = typeof message === 'string' ? `: ${JSON.stringify(withinLength(message))}` : ''
  return new OperatingError('server-failed', `the server returned ${what}${detail}`, { said })
}
