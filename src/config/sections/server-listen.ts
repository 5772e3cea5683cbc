/** The `listen` key of a command. */
import { z } from 'zod'
import { listenPathDefault } from '../../model/server/listen.ts'
import { requiredWholeNumber, structure, text } from '../keys.ts'
import type { ServerConfig } from '../server-schema.ts'
import type { Source } from '../source.ts'

const settings = z.strictObject({
  port: requiredWholeNumber({
    min: 1,
    max: 65_535,
    about: 'TCP port that the command opens, also given to it as PORT',
  }),
  path: text({
    default: listenPathDefault,
    about: 'path of its MCP endpoint, with streamable HTTP or SSE',
    expected: 'a path that starts with /, for example /mcp or /sse',
    test: (value) => /^\/[^\s#\\\p{Cc}]{0,1000}$/u.test(value),
  }),
})

export const listenKey = structure(settings.nullable().default(null), {
  about: 'command speaks MCP over HTTP instead of stdio; implies a sandbox',
  expected: 'a port such as 8000 or 8000/sse, or a map such as {port: 8000, path: /mcp}',
})

/** On the node's network, anybody could call the server directly, and two of its processes could not share the port. */
export function checkListen(path: readonly string[], { listen, command, sandbox }: ServerConfig, source: Source): void {
  if (listen === null || command === null || sandbox?.network === 'proxy') return
  const setting = sandbox === null ? 'sandbox: false' : 'sandbox.network: host'
  source.reject(
    [...path, 'listen'],
    `needs a sandbox with its own network, so that only the node can reach the port; remove ${setting}, or run the server yourself and add its URL`,
  )
}
