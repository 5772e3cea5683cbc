/** The answers of `policy list` and `policy test`. */
import type { z } from 'zod'
import { principalVariable } from '../../../expressions/principal.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { findQualifiedTool } from '../../../mcp/routing/name-lookup.ts'
import { placeholdersIn } from '../../../mcp/routing/personal-servers.ts'
import { builtinServerName } from '../../../model/server/builtin-server.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import type { View } from '../../../operations/operation.ts'
import { quoted } from '../../../operations/validation.ts'
import { assert } from '../../../std/assert.ts'
import { asJsonText } from '../../../std/json/json-text.ts'
import { principalOf, type KnownKey } from '../access/core/policy.ts'
import { evaluateBriefly, type Finding } from './core/evaluate.ts'
import { openRoutesWarning } from './core/open-routes.ts'
import type { PolicySet } from './core/policy-set.ts'
import type { Obstacle, policyTest, ToolAccess } from './operations.ts'
import type { PolicyThreads } from './threads.ts'
import type { ListingEntry } from '../../../mcp/routing/listing.ts'
import type { ApiFacts } from './core/api-facts.ts'

type TestInput = z.output<typeof policyTest.input>

/** What only an admin learns. See `visibility.ts`. */
export type Visibility = {
  accessTo(tool: ListingEntry): ToolAccess
  whyUnknown(name: string): Obstacle[]
}

/** How many listed tools, and workflows without a tool, each policy names. */
export function toolCounts(policies: PolicySet, catalog: Catalog, workflows: readonly string[]): Map<string, number> {
  const counts = new Map(policies.rules.map(({ policy }) => [policy.name, 0]))
  for (const { server, tools } of catalog.servers.values())
    for (const { own } of tools.entries)
      for (const { policy } of policies.forTool(server, own, tools).rules)
        counts.set(policy.name, (counts.get(policy.name) ?? 0) + 1)
  for (const rules of policies.forUnexposed(workflows, catalog))
    for (const { policy } of rules.rules) counts.set(policy.name, (counts.get(policy.name) ?? 0) + 1)
  return counts
}

/** Roles are looked up unless they are given: those of a key, or of a user's newest token. */
export function testedPrincipal(
  given: NonNullable<TestInput['principal']>,
  keys: readonly KnownKey[],
  rolesOfUser: (id: string) => readonly string[],
): Principal {
  const { id, roles, claims = {}, data = {} } = typeof given === 'string' ? { id: given, roles: undefined } : given
  if (roles !== undefined) return { id, roles, claims, data }
  const key = keys.find(
    (each) => each.status === 'active' && [each.name, `key:${each.name}`, principalOf(each).id].includes(id),
  )
  if (key !== undefined) return { id: principalOf(key).id, roles: key.roles, data }
  if (id.startsWith('key:')) throw new OperatingError('not-found', `no active key is ${quoted(id)}; see "key list"`)
  return { id, roles: rolesOfUser(id), claims, data }
}

export async function explain(
  policies: PolicySet,
  {
    catalog,
    workflows,
    routes,
    visibility,
    apiOf,
    threads,
  }: {
    readonly catalog: Catalog
    readonly workflows: readonly string[]
    readonly routes?: ReadonlyMap<string, string>
    readonly apiOf?: (server: string, tool: string) => ApiFacts | undefined
    readonly visibility?: Visibility | undefined
    readonly threads: Pick<PolicyThreads, 'evaluate'>
  },
  input: Pick<TestInput, 'tool' | 'arguments'>,
  principal: Principal | null,
): Promise<View<typeof policyTest.output>> {
  const entry = findQualifiedTool(catalog, input.tool)
  const rules =
    entry === undefined
      ? policies.forUnexposed(workflows, { servers: new Map() }).find(({ tool }) => tool === input.tool)
      : policies.forTool(entry.server, entry.own, catalog.servers.get(entry.server)?.tools)
  if (rules === undefined) {
    const personal = placeholdersIn(catalog).find((server) => input.tool.startsWith(`${server}__`))
    const advice =
      personal === undefined ? 'see "tool list"' : `server ${personal} is personal, so connect your own account first`
    const hiddenBy = visibility?.whyUnknown(input.tool)
    const why = hiddenBy?.map(({ message }) => message).join('; ') || advice
    throw new OperatingError(
      'not-found',
      `unknown tool ${quoted(input.tool)}; ${why}`,
      hiddenBy && { details: { hiddenBy } },
    )
  }
  const api = entry && apiOf?.(entry.server, entry.own)
  const call = [{ ...rules, api }, asJsonText(`{"arguments":${input.arguments?.text ?? '{}'}}`), principal] as const
  const findings = evaluateBriefly(...call) ?? (await threads.evaluate(...call, new AbortController().signal))
  assert(findings !== 'cancelled', 'nothing cancels a test')
  if (findings instanceof OperatingError) throw findings
  const [decisive] = (['deny', 'approval', 'check'] as const).flatMap((effect) =>
    findings.filter((each) => each.effect === effect && each.policy.mode === 'enforce'),
  )
  const { id, roles } = principalVariable(principal)
  const own = entry?.server === builtinServerName ? entry.own : ''
  const isBound = decisive !== undefined && routes?.has(own) === true
  return {
    warnings: isBound ? [`policy "${decisive.policy.name}": ${openRoutesWarning([own], routes)}`] : [],
    tool: rules.tool,
    access: entry && visibility?.accessTo(entry),
    principal: { id, roles },
    decision: decisive === undefined || decisive.effect === 'none' ? 'allow' : decisive.effect,
    policy: decisive?.policy.name ?? null,
    reason: decisive === undefined ? null : reasonOf(decisive),
    policies: findings.map((finding) => {
      const { name, mode, when } = finding.policy
      return { name, mode, when, effect: finding.effect, reason: reasonOf(finding) }
    }),
  }
}

function reasonOf(finding: Finding): string | null {
  const { approval, check } = finding.policy
  if (finding.effect === 'deny') return finding.reason
  if (finding.effect === 'approval') return `needs approval by ${approval?.roles.join(' or ') || 'an operator'}`
  return finding.effect === 'check' ? `${check?.tool} checks the ${check?.on}` : null
}
