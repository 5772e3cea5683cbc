/** The public types of `server.use`. */
import type { JsonObject, Message, ResourceBody, ToolResult } from '../content.ts'
import type { Awaitable } from '../session.ts'
import type { Context } from './types.ts'

export type MiddlewareCall<Data = JsonObject> = {
  readonly method: 'tools/call' | 'resources/read' | 'prompts/get'
  /** The name of the tool or prompt, or the URI, as the server with this middleware lists it. */
  readonly name: string
  /** Not validated yet. Empty for a resource. */
  readonly arguments: JsonObject
  readonly context: Context<Data>
}

/** An MCP result: `content` for a tool, `contents` for a resource, and `messages` for a prompt. */
export type MiddlewareResult = Partial<ToolResult> & { contents?: ResourceBody[]; messages?: Message[] }

/** `next` runs the rest of the call, and rejects with what the handler threw. It may be called again, or not at all. */
export type Middleware<Data = JsonObject> = (
  call: MiddlewareCall<Data>,
  next: (changes?: { readonly arguments?: JsonObject }) => Promise<MiddlewareResult>,
) => Awaitable<MiddlewareResult>
