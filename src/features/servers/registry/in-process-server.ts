import type { OrchestrationConfig } from '../../../config/sections/orchestration.ts'
import { serverSchema } from '../../../config/server-schema.ts'
import { resolveServer } from '../../../config/servers.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'

/** The definition of a server that runs inside the node. `settings` are keys of an `mcpServers` entry. */
export function inProcessServer(name: string, defaults: OrchestrationConfig, settings: object = {}): ConfiguredServer {
  const entry = serverSchema.parse({ ...settings, command: name })
  return { ...resolveServer(name, entry, defaults), link: { kind: 'in-process' } }
}
