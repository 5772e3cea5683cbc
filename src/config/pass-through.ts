/**
 * `NAME: ${env:NAME:-}` in a server's `env` passes the node's variable on, and leaves it unset if the node lacks it.
 * Programs treat an empty `SSL_CERT_FILE`, for example, differently from none. Earlier releases read the same text as
 * an empty value.
 */
import type { ServerConfig } from './server-schema.ts'
import { valueAt } from './values.ts'
import type { Environment } from './variables.ts'

export function passThrough(name: string): string {
  return `\${env:${name}:-}`
}

/** `written` is the server's entry with its references unexpanded. */
export function omitUnsetVariables(server: ServerConfig, written: unknown, env: Environment): void {
  for (const name of Object.keys(server.env))
    if (env[name] === undefined && server.env[name] === '' && valueAt(written, ['env', name]) === passThrough(name))
      delete server.env[name]
}
