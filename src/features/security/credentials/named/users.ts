/** Finds the servers that refer to stored credentials. */
import { withCredentialValues, type CredentialKind } from '../../../../model/server/credential-references.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import { openEntry } from '../../../servers/registry/registration.ts'
import type { Registry } from '../../../servers/registry/registry.ts'
import type { NamedCredentials } from './named-credentials.ts'

/** The sorted names of the servers that refer to each credential of that kind. */
export function usersByCredential(registry: Registry, kind: CredentialKind): Map<string, string[]> {
  const users = new Map<string, string[]>()
  for (const { name: server, policy } of registry.entries.values())
    for (const name of policy.credentials?.[kind] ?? []) users.set(name, [...(users.get(name) ?? []), server].sort())
  return users
}

/**
 * The recipient digest of a registered server's present definition. Null for any other server, or if it cannot be read.
 */
export function presentRecipient(registry: Registry, named: NamedCredentials, server: string): string | null {
  const registration = registry.state.tables.registered.get(server)
  if (registration === undefined || registry.entries.get(server)?.source !== 'api') return null
  try {
    return named.recipientOf(server, openEntry(server, registration, registry))
  } catch (error) {
    if (error instanceof OperatingError) return null
    throw error
  }
}

/** Refuses a value that the server could not use, such as several lines for a header. */
export function checkValue(
  registry: Registry,
  server: string,
  { credential = {}, personal }: Partial<Record<CredentialKind, Readonly<Record<string, string>>>>,
): void {
  const resolved = registry.entries.get(server)?.resolve()
  if (resolved !== undefined && 'server' in resolved)
    withCredentialValues({ ...resolved.server, secrets: credential }, personal)
}

export function checkNamedServers(servers: readonly string[], users: readonly string[], reference: string): void {
  const stranger = servers.find((server) => !users.includes(server))
  if (stranger === undefined) return
  const message = `servers: ${JSON.stringify(stranger)} is not a server that refers to ${reference}; leave it out, and add the server afterwards`
  throw new OperatingError('bad-request', message)
}
