/** Rules that span the keys of a server, or several servers. */
import type { ConfiguredServer } from '../model/server/configured-server.ts'
import { groupsMax } from '../model/server/group-limits.ts'
import { completionsOf } from '../model/server/incomplete-entry.ts'
import { isObject } from '../std/is-object.ts'
import { isServerName, reservedServerNames } from '../model/ids.ts'
import { checkPersonalServer } from './credential-references.ts'
import { legalServerName } from './dialects/normalize.ts'
import { checkCallerHeaders } from './sections/caller-headers.ts'
import { checkCapabilities } from './sections/capabilities.ts'
import { checkListen } from './sections/server-listen.ts'
import type { OrchestrationConfig } from './sections/orchestration.ts'
import { checkPackage } from './sections/package.ts'
import { checkServerTls } from './sections/server-tls.ts'
import { checkVolume } from './sections/volume.ts'
import { completions, writesTimeoutMax, type ServerConfig } from './server-schema.ts'
import type { Source } from './source.ts'
import { valueAt } from './values.ts'
import { checkApi } from './sections/http-api.ts'

/** One above the highest priority that can be configured. */
const lastPriority = 1001
const httpKeys = ['headers', 'forwardHeaders', 'identityHeaders', 'oauth', 'tls', 'api'] as const
const stdioKeys = ['args', 'env', 'envFile', 'cwd', 'listen', 'sandbox', 'package'] as const

/**
 * Checks one server, and changes it in two ways. If the lowest priority wins, a server without one is ranked last. And
 * it records whether the entry sets `timeoutMaxMs` itself.
 */
export function checkServer(name: string, server: ServerConfig, defaults: OrchestrationConfig, source: Source): void {
  const path = ['mcpServers', name]
  if (reservedServerNames.includes(name)) source.reject(path, `the name ${name} is reserved; choose another`)
  else if (!isServerName(name)) {
    const legal = legalServerName(name)
    source.reject(
      path,
      `invalid server name: use 1 to 48 characters from A-Z a-z 0-9 _ - without "__"${isServerName(legal) ? `, for example ${legal}` : ''}`,
    )
  }
  if (server.groups.length > groupsMax) source.reject([...path, 'groups'], `at most ${groupsMax} groups are allowed`)
  if (defaults.priorityOrder === 'lowest-first' && valueAt(source.values, [...path, 'priority']) === undefined)
    server.priority = lastPriority
  if (valueAt(source.values, [...path, 'timeoutMaxMs']) !== undefined) server[writesTimeoutMax] = true
  checkTransport(path, server, source)
  checkListen(path, server, source)
  checkVolume(path, server, source)
  checkPackage(path, server, source)
  checkPersonalServer(path, server, source)
  checkServerTls(path, server, source)
  checkApi(path, server, source)
  checkCallerHeaders(path, server, source)
  checkCapabilities(path, server, source)
  checkFallback(name, server, source)
}

/** Only for a node's own configuration, because an entry that is added gets defaults. */
export function markIfIncomplete(name: string, server: ServerConfig, source: Source): void {
  const [values, written] = [source.values, source.written].map((tree) => valueAt(tree, ['mcpServers', name]))
  if (server.command === null || !isObject(values)) return
  const keys = completionsOf(values, isObject(written) ? written : values)
  if (keys !== null) server[completions] = keys
}

function checkFallback(name: string, { fallback }: ServerConfig, source: Source): void {
  for (const [index, other] of fallback?.entries() ?? []) {
    const path = ['mcpServers', name, 'fallback', index]
    if (other === name) source.reject(path, 'a server cannot be its own fallback; use retry instead')
    else if (reservedServerNames.includes(other)) source.reject(path, `${other} is not an MCP server of the cluster`)
    else if (fallback?.indexOf(other) !== index) source.reject(path, `${other} is listed twice; keep one`)
  }
}

function checkTransport(path: readonly string[], server: ServerConfig, source: Source): void {
  const isSet = (key: keyof ServerConfig): boolean => Object.keys(server[key] ?? {}).length > 0
  const targets = ['command', 'url', 'endpoints'] as const
  const [target, second] = targets.filter(isSet)
  if (second !== undefined) return source.reject(path, `has both ${target} and ${second}; keep one`)
  if (target === undefined) {
    if (!targets.some((key) => source.hasProblemIn([...path, key])))
      source.reject(path, 'needs command (a stdio server) or url (an HTTP server)')
    return
  }
  const isStdio = target === 'command'
  if (server.type !== null && (server.type === 'stdio') !== isStdio)
    source.reject(
      [...path, 'type'],
      `${server.type} cannot be used with ${target}; omit type, or set it to ${isStdio ? 'stdio' : 'http'}`,
    )
  for (const key of isStdio ? httpKeys : stdioKeys)
    if (isSet(key)) source.reject([...path, key], `does not apply to a server with ${target}; remove it`)
  if (server.api && isSet('publicValues'))
    source.reject([...path, 'publicValues'], "an HTTP API's results are masked, not blocked; use api.public")
  if (!isStdio && server.placement.users === 'spread')
    source.reject([...path, 'placement', 'users'], `a server with ${target} has no processes to spread; remove it`)
  if (isStdio && server.healthCheck.method === 'http')
    source.reject([...path, 'healthCheck', 'method'], 'http needs a server with a URL; use ping or list')
  for (const [index, { url }] of server.endpoints.entries())
    if (server.endpoints.findIndex((other) => other.url === url) < index)
      source.reject([...path, 'endpoints', index], 'duplicate URL; use weight instead')
}

/** One warning for each set of servers that share both a domain and a priority. */
export function priorityWarnings(servers: readonly ConfiguredServer[]): string[] {
  const ties = new Map<string, string[]>()
  for (const { name, domains, declaredPriority } of servers)
    for (const domain of domains) {
      const tie = `the same priority (${declaredPriority === lastPriority ? 'none' : declaredPriority}) in domain ${JSON.stringify(domain)}`
      ties.set(tie, [...(ties.get(tie) ?? []), name])
    }
  return [...ties]
    .filter(([, names]) => names.length > 1)
    .map(
      ([tie, names]) =>
        `servers ${names.join(', ')} have ${tie}; set distinct priorities to choose which one wins a conflict`,
    )
}
