/**
 * Passes a call through the middleware of its server. If the tool, resource or prompt belongs to a mounted server (its
 * owner), the call also passes the middleware of each server on the way there. Each `Hop` is one such mount.
 */
import { isObject } from '../../std/is-object.ts'
import type { Content, JsonObject } from '../content.ts'
import type { Hop } from './composition.ts'
import type { Definition } from './definition.ts'
import type { MiddlewareCall, MiddlewareResult } from './middleware.ts'

/** `call.name` is the owner's own name for the entry. */
export type Handler = (call: MiddlewareCall) => Promise<MiddlewareResult>

export function runChain(
  server: Definition,
  hops: readonly Hop[] | undefined,
  call: MiddlewareCall,
  handler: Handler,
): Promise<MiddlewareResult> {
  const { middleware } = server
  const hop = hops?.[0]
  if (middleware.length === 0 && hop === undefined) return handler(call)
  const from = async (index: number, given: MiddlewareCall): Promise<MiddlewareResult> => {
    const current = middleware[index]
    if (current !== undefined) {
      const next = (changes?: { readonly arguments?: JsonObject }): Promise<MiddlewareResult> => {
        const rest = from(index + 1, { ...given, arguments: changes?.arguments ?? given.arguments })
        // A middleware that does not await it must not let a failing tool end the process.
        rest.catch(() => undefined)
        return rest
      }
      return checked(given, await current(given, next))
    }
    if (hop === undefined) return handler(given)
    const name = hop.inner(given.name)
    const result = await runChain(hop.server, hops?.slice(1), { ...given, name }, handler)
    return withLinks(result, (uri) => (given.method === 'resources/read' && uri === name ? given.name : hop.link(uri)))
  }
  return from(0, call)
}

const resultMembers = { 'tools/call': 'content', 'resources/read': 'contents', 'prompts/get': 'messages' } as const

/** A middleware that forgets to return must not look like a call without output. */
function checked({ method }: MiddlewareCall, result: unknown): MiddlewareResult {
  const member = resultMembers[method]
  if (isObject(result) && Array.isArray(result[member])) return result
  throw new TypeError(
    `a middleware must return the result of next(), or for ${method} an object with a "${member}" list`,
  )
}

/** A URI in a mounted server's result must not lead the client to another server's resource. */
function withLinks(result: MiddlewareResult, link: (uri: string) => string): MiddlewareResult {
  const { content, contents, messages } = result
  const linked = (block: Content): Content => {
    if (block.type === 'resource_link') return { ...block, uri: link(block.uri) }
    return block.type === 'resource'
      ? { ...block, resource: { ...block.resource, uri: link(block.resource.uri) } }
      : block
  }
  return {
    ...result,
    ...(content && { content: content.map(linked) }),
    ...(contents && { contents: contents.map((body) => (body.uri ? { ...body, uri: link(body.uri) } : body)) }),
    ...(messages && { messages: messages.map((message) => ({ ...message, content: linked(message.content) })) }),
  }
}
