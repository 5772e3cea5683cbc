import type { ConfiguredServer, ServerEndpoint } from './configured-server.ts'
import type { ServerName } from '../ids.ts'
import { withoutUnsetNewKeys } from './key-levels.ts'
import { isSecretName, redacted, redactText } from '../secrets.ts'
import { sha256Hex } from '../../std/hash.ts'
import type { ApiSettings } from './http-api.ts'

/** A server's definition without its command, URLs and credentials. It is plain JSON that every node may know. */
export type ServerPolicy = Omit<
  ConfiguredServer,
  'link' | 'endpoints' | 'secrets' | 'asksForProgress' | 'hasOwnIsolatedMax'
> & {
  readonly transport: ConfiguredServer['link']['kind']
  readonly endpoints: readonly Pick<ServerEndpoint, 'weight' | 'tier'>[]
}

/**
 * Takes constant time and returns the same object until the registry changes. Undefined for an unknown server.
 */
export type PolicyLookup = (server: ServerName) => ServerPolicy | undefined

export function toPolicy(server: ConfiguredServer): ServerPolicy {
  // Stored policies have no `asksForProgress`, and that of the same entry must stay equal.
  const {
    link,
    endpoints,
    secrets: _secrets,
    asksForProgress: _asks,
    hasOwnIsolatedMax: _isolated,
    ...settings
  } = server
  return {
    ...withoutUnsetNewKeys({ ...settings, ...(settings.api && { api: withHashes(settings.api) }) }),
    transport: link.kind,
    endpoints: endpoints.map(({ weight, tier }) => ({ weight, tier })),
    metadata: withoutSecrets(settings.metadata),
    capabilities: withoutSecrets(settings.capabilities),
    healthCheck: withoutSecrets(settings.healthCheck),
  }
}

/** These settings may come from variables, whose values only the node may know. */
function withHashes(api: ApiSettings): ApiSettings {
  const listed = api.public?.map((value) => sha256Hex(value)) ?? null
  return { ...api, openapi: api.openapi && sha256Hex(api.openapi), public: listed }
}

function withoutSecrets<Value>(value: Value): Value {
  const mask = (name: string, member: unknown): unknown => {
    if (typeof member !== 'string') return member
    return isSecretName(name) ? redacted : redactText(member)
  }
  return JSON.parse(JSON.stringify(value), mask) as Value
}
