/** The secrets that a server gets for a caller, as far as this node knows them. The server need not run here. */
import { makeMask, type Mask } from '../../mcp/upstream/mask.ts'
import type { ServerName } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Principal } from '../../model/identity/principal.ts'
import type { KnownSecrets } from '../../std/log/known-secrets.ts'
import type { Parts } from '../parts.ts'

type SecretParts = Parts<'servers' | 'storedCredentials'>

export function serverSecrets(parts: SecretParts, server: string, principal: Principal | null): KnownSecrets[] {
  const running = parts.servers.upstreams.masksOf(server as ServerName, principal?.id ?? null) ?? []
  return [...running, maskOfDefinition(parts, server, principal)].flatMap((mask) => mask?.inProse?.() ?? [])
}

function maskOfDefinition(parts: SecretParts, server: string, principal: Principal | null): Mask | undefined {
  const { registry, connections } = parts.servers
  const resolved = registry.entries.get(server)?.resolve()
  if (resolved === undefined || !('server' in resolved)) return undefined
  const { link, api, endpoints, secrets = {}, credentials } = resolved.server
  const own = (credentials?.personal ?? []).flatMap((name) => personalValue(parts, principal, name) ?? [])
  return makeMask(link, connections.programs.env, { endpoints, api, credentials: [...Object.values(secrets), ...own] })
}

function personalValue(parts: SecretParts, principal: Principal | null, name: string): string | undefined {
  const { personal } = parts.storedCredentials
  const account = personal.owners.accountOf(principal)
  if (account === null) return undefined
  const stored = personal.state.tables.credentials.get(`${account}/${name}`)
  try {
    return stored && personal.open(account, name, stored)
  } catch (error) {
    // No server gets a value that cannot be decrypted.
    if (error instanceof OperatingError) return undefined
    throw error
  }
}
