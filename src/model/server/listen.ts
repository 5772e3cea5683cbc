/** The `listen` key of a command that speaks MCP over HTTP instead of stdio. */

export type ListenSettings = { readonly port: number; readonly path: string }

export const listenPathDefault = '/mcp'

/** The first argument of the adapter that runs such a command in its sandbox, as JSON. The command follows it. */
export type AdapterSettings = ListenSettings & { readonly server: string }

/**
 * The adapter gets the command's variables under this prefix. Otherwise some of them, such as NODE_OPTIONS and
 * HTTP_PROXY, would apply to the adapter too.
 */
export const commandVariablePrefix = 'QUORATE_COMMAND_'
