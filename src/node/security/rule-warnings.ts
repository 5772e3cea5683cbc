/**
 * Supplies the warnings of `quorate status` about roles, groups and policies that protect nothing, for example because
 * a name is mistyped. It gives the checks in features/security/rules/ this node's present view of the cluster.
 */
import { principalOf } from '../../features/security/access/core/policy.ts'
import { openRoutesOf } from '../../features/security/policies/core/open-routes.ts'
import { ruleWarnings } from '../../features/security/rules/core/lint.ts'
import type { Subject } from '../../features/security/rules/core/subject.ts'
import { workflowState } from '../../features/workflows/state/module.ts'
import { instructionWarnings } from '../../mcp/gateway/shared/instructions.ts'
import type { Parts } from '../parts.ts'

type PolicyWarnings = { readonly policies: object; readonly find: (subject: Subject) => Iterable<string> }

/** Monitors poll the status, so the answer is kept until something that it depends on changes. */
export function watchRules(
  {
    config,
    access,
    catalog,
    cluster,
    operations,
    servers,
  }: Parts<'access' | 'catalog' | 'cluster' | 'operations' | 'servers'>,
  policyWarnings: () => PolicyWarnings | undefined,
): () => string[] {
  const workflows = cluster.module(workflowState)
  let known: { readonly inputs: readonly unknown[]; readonly warnings: string[] } | null = null
  workflows.watch(({ keys }) => keys.workflows.size > 0 && (known = null))
  servers.registry.onChange(() => (known = null))
  return () => {
    const current = catalog.current()
    const policy = access.policies.current
    const missing = servers.missingSandboxPaths()
    const { policies, find } = policyWarnings() ?? {}
    const inputs = [current, policy, missing, policies]
    if (known?.inputs.every((input, at) => input === inputs[at])) return known.warnings
    const { isEnabled, roles, jwt } = policy
    const keys = policy.keys
      .filter(({ status }) => status === 'active')
      .map((key) => ({ ...key, id: principalOf(key).id }))
    const { schedules, webhooks } = workflows.tables
    const subject: Subject = {
      origin: 'cluster',
      catalog: current,
      builtinRoutes: openRoutesOf(operations.list()),
      servers: Array.from(servers.registry.entries.values(), (entry) => entry.policy),
      workflows: workflows.tables.workflows
        .keys()
        .map((name) => ({ name, isScheduled: schedules.has(name), hasWebhook: webhooks.has(name) })),
      access: { isEnabled, hasHook: access.policies.hasHook, roles, keys, jwt },
      isMissing: (server, path) => missing.get(server)?.includes(path) === true,
    }
    const warnings = [...ruleWarnings(subject, find), ...instructionWarnings(current, config.mcp.instructionsMax)]
    known = { inputs, warnings }
    return warnings
  }
}
