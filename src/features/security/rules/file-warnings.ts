/** Examines the rules of one configuration file, for `config validate`. */
import { existsSync } from 'node:fs'
import type { Config } from '../../../config/schema.ts'
import { hasAuthentication } from '../../../config/sections/auth.ts'
import { resolveServer } from '../../../config/servers.ts'
import { instructionWarnings } from '../../../mcp/gateway/shared/instructions.ts'
import { buildCatalog } from '../../../mcp/routing/catalog.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { Offer } from '../../../model/server/offer.ts'
import type { Replica } from '../../../model/server/replica.ts'
import { resolveRoles } from '../access/core/grants.ts'
import { PolicySet } from '../policies/core/policy-set.ts'
import { ruleWarnings } from './core/lint.ts'
import { policyWarnings } from './core/policy-lint.ts'
import type { Subject } from './core/subject.ts'

/** `offers` has the listings of the servers that were reached, by name. */
export function fileWarnings(config: Config, offers: ReadonlyMap<string, Offer>): string[] {
  const { auth, mcp, mcpServers, orchestration } = config
  const servers = Object.entries(mcpServers).map(([name, server]) => resolveServer(name, server, orchestration))
  const replicas = servers.map(({ name, link, priority, groups }): Replica => ({
    node: 'validate' as NodeId,
    generation: 0,
    server: name,
    transport: link.kind === 'http' ? 'http' : 'stdio',
    status: 'ready',
    reason: '',
    priority,
    offer: offers.get(name) ?? null,
    isolation: 'shared',
    whenUnavailable: 'keep',
    groups,
  }))
  const catalog = buildCatalog(replicas, mcp.naming, new Map(Object.entries(config.groups)))
  const roles = resolveRoles(Object.entries(auth.roles))
  const subject: Subject = {
    origin: 'file',
    catalog,
    servers,
    workflows: null,
    access: { isEnabled: hasAuthentication(auth), hasHook: false, roles, keys: auth.apiKeys, jwt: auth.jwt },
    isMissing: (_, path) => !existsSync(path),
  }
  const policies = new PolicySet(config.policies ?? [])
  return [
    ...ruleWarnings(subject, (each) => policyWarnings(policies, each)),
    ...instructionWarnings(catalog, mcp.instructionsMax),
  ]
}
