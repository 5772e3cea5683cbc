/** The `listen` key of a command that speaks MCP over HTTP instead of stdio. */

export type ListenSettings = { readonly port: number; readonly path: string }

export const listenPathDefault = '/mcp'

/** The short form `8000` or `8000/sse`, of `--listen` and of an entry. Null for any other value. */
export function readShortListen(value: unknown): ListenSettings | null {
  const text = typeof value === 'string' || typeof value === 'number' ? String(value) : ''
  const [, port, path = listenPathDefault] = /^(\d+)(\/.*)?$/.exec(text) ?? []
  return port === undefined ? null : { port: Number(port), path }
}

/** The first argument of the adapter that runs such a command in its sandbox, as JSON. The command follows it. */
export type AdapterSettings = ListenSettings & { readonly server: string }

/**
 * The adapter gets the command's variables under this prefix. Otherwise some of them, such as NODE_OPTIONS and
 * HTTP_PROXY, would apply to the adapter too.
 */
export const commandVariablePrefix = 'QUORATE_COMMAND_'
