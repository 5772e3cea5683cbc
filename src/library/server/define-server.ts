import type { JsonObject } from '../content.ts'
import { Definition } from './definition.ts'
import { nativeDialect } from './dialect.ts'
import { serverOver } from './server.ts'
import type { Server, ServerOptions } from './types.ts'

/**
 * Defines an MCP server. Mount it on a node, or run it alone with `start`.
 *
 * @example
 * const server = defineServer({ name: 'math', version: '1.0.0' })
 * server.addTool({
 *   name: 'add',
 *   parameters: z.object({ a: z.number(), b: z.number() }),
 *   execute: ({ a, b }) => String(a + b),
 * })
 * await server.start({ transportType: 'stdio' })
 */
export function defineServer<Data extends object = JsonObject>(options: ServerOptions<Data>): Server<Data> {
  return serverOver(new Definition(options as ServerOptions, nativeDialect)) as unknown as Server<Data>
}
