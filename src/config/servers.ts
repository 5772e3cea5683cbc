import { isolatedProcesses, type ConfiguredServer } from '../model/server/configured-server.ts'
import { withCredentialUse } from '../model/server/credential-references.ts'
import type { IncompleteEntry } from '../model/server/incomplete-entry.ts'
import { balancingOf } from '../model/server/routing-policy.ts'
import { spreadsUsers } from '../model/server/sharing.ts'
import { compareIds, isServerName } from '../model/ids.ts'
import { assert } from '../std/assert.ts'
import type { Config } from './schema.ts'
import { enforcedFilters } from './sections/capabilities.ts'
import type { OrchestrationConfig } from './sections/orchestration.ts'
import { packageSettingsOf } from './sections/package.ts'
import { tlsSettingsOf } from './sections/server-tls.ts'
import { completions, writesTimeoutMax, type ServerConfig, type ServerType } from './server-schema.ts'
import { apiSettingsOf, writingTools } from './sections/http-api.ts'

/** Converts the servers of a configuration to their runnable form, for one node or for all. */

/**
 * The default of a server's `isolatedMax`, the limit on per-session connections. Spread users are limited by memory
 * instead.
 */
function defaultIsolatedMax(server: ServerConfig, link: ConfiguredServer['link']): number {
  if (link.kind !== 'stdio') return 1024
  return spreadsUsers(server) ? 100_000 : isolatedProcesses
}

/** Enabled servers whose `placement.where` the labels match; the caller adds the label `node`, the node's id. */
export function upstreamServersOf(
  config: Config,
  labels: Readonly<Record<string, string>>,
): readonly ConfiguredServer[] {
  return configuredServers(config, (server) =>
    Object.entries(server.placement.where).every(([label, value]) => labels[label] === value),
  )
}

/** Every enabled server, wherever it is placed. */
export function allServersOf(config: Config): readonly ConfiguredServer[] {
  return configuredServers(config, () => true)
}

/** The enabled commands that serve only admins where there is authentication. */
export function incompleteEntriesOf({ mcpServers }: Pick<Config, 'mcpServers'>): IncompleteEntry[] {
  return Object.entries(mcpServers).flatMap(([name, server]: [string, ServerConfig]) => {
    const keys = server[completions]
    return server.disabled || keys === undefined ? [] : [{ name, completions: keys }]
  })
}

function configuredServers(config: Config, isWanted: (server: ServerConfig) => boolean): readonly ConfiguredServer[] {
  return Object.entries(config.mcpServers)
    .filter(([, server]) => !server.disabled && isWanted(server))
    .map(([name, server]) => resolveServer(name, server, config.orchestration))
}

/** Applies defaults to a validated entry, whether or not it is disabled. */
export function resolveServer(name: string, server: ServerConfig, defaults: OrchestrationConfig): ConfiguredServer {
  assert(isServerName(name), 'server names are validated')
  const {
    type: _type,
    command: _command,
    args: _args,
    env: _env,
    envFile: _envFile,
    cwd: _cwd,
    url: _url,
    headers: _headers,
    oauth: _oauth,
    tls: _tls,
    api: _api,
    [writingTools]: _writingTools,
    [completions]: _completions,
    disabled: _disabled,
    [writesTimeoutMax]: asksForProgress,
    ...settings
  } = server
  const link = linkOf(server)
  const healthCheck = { ...defaults.healthCheck, ...server.healthCheck }
  // A cluster-wide default of `http` cannot apply to a stdio server.
  if (link.kind === 'stdio' && healthCheck.method === 'http') healthCheck.method = 'ping'
  return withCredentialUse({
    ...settings,
    ...(server.enforceCapabilities === true && enforcedFilters(server)),
    name,
    link,
    // The node itself answers an API's handshake, so there is no era to detect.
    ...(server.api && { api: apiSettingsOf(server), protocol: 'legacy' }),
    ...(server.package && { package: packageSettingsOf(server) }),
    priority: defaults.priorityOrder === 'lowest-first' ? 0 - server.priority : server.priority,
    declaredPriority: server.priority,
    timeoutMaxMs: Math.max(server.timeoutMs, server.timeoutMaxMs),
    ...(asksForProgress && { asksForProgress }),
    startTimeoutMs: server.startTimeoutMs ?? Math.max(60_000, server.timeoutMs),
    isolatedMax: server.isolatedMax ?? defaultIsolatedMax(server, link),
    ...(server.isolatedMax !== null && { hasOwnIsolatedMax: true }),
    groups: [...new Set(server.groups)].sort(compareIds),
    domains: [...new Set(server.domains)],
    loadBalancing: balancingOf(defaults.loadBalancing, server.loadBalancing),
    ...(server.loadBalancing.strategy !== undefined && { hasOwnBalancing: true }),
    healthCheck,
    circuitBreaker: { ...defaults.circuitBreaker, ...server.circuitBreaker },
    retry: { ...defaults.retry, ...server.retry },
  })
}

function linkOf(server: ServerConfig): ConfiguredServer['link'] {
  const url = server.url ?? server.endpoints[0]?.url
  const tls = tlsSettingsOf(server)
  if (url !== undefined)
    return {
      kind: 'http',
      url,
      headers: server.headers,
      transport: httpTransports[server.type ?? 'http'],
      ...(server.oauth && { oauth: server.oauth }),
      ...(tls && { tls }),
    }
  assert(server.command !== null, 'a validated server has a command or a URL')
  return { kind: 'stdio', command: server.command, args: server.args, env: server.env, cwd: server.cwd }
}

/** `http` does not select a transport, because servers of the older SSE transport are also written that way. */
const httpTransports = {
  stdio: 'inferred',
  http: 'inferred',
  'streamable-http': 'streamable-http',
  streamableHttp: 'streamable-http',
  sse: 'sse',
} as const satisfies Record<ServerType, unknown>
