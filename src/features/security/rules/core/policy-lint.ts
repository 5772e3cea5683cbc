/** Compares the patterns, guards and approvers of policies with the tools, workflows and roles that exist. */
import { findQualifiedTool } from '../../../../mcp/routing/name-lookup.ts'
import type { PolicyConfig } from '../../../../config/sections/policies.ts'
import { builtinServerName, workflowServerName } from '../../../../model/server/builtin-server.ts'
import type { ServerName } from '../../../../model/ids.ts'
import { suggestion } from '../../../../std/text/suggestion.ts'
import { wildcardMatcher } from '../../../../std/text/wildcard.ts'
import { openRoutesWarning } from '../../policies/core/open-routes.ts'
import { mayName, type PolicySet, type ToolRules } from '../../policies/core/policy-set.ts'
import { conditionProblems } from './condition-lint.ts'
import { hasKnownTools, placeOf, type Subject } from './subject.ts'
import { eventsExtension } from '../../../../mcp/protocol/events.ts'
import { extensionsOf } from '../../../../mcp/routing/capabilities.ts'
import { namesOf } from '../../../../mcp/routing/public-name.ts'

/** A tool or a workflow, and the policies that name it. */
type Target = { readonly names: readonly string[]; readonly rules: ToolRules }

export function* policyWarnings(policies: PolicySet, subject: Subject): Generator<string> {
  if (policies.rules.length === 0) return
  const targets = targetsOf(policies, subject)
  const named = new Map<string, Target[]>(policies.rules.map(({ policy }) => [policy.name, []]))
  for (const target of targets) for (const { policy } of target.rules.rules) named.get(policy.name)?.push(target)
  const unlisted = unlistedServers(subject)
  for (const rule of policies.rules) {
    const { policy } = rule
    const own = named.get(policy.name) ?? []
    const mayNameOthers = unlisted.some((server) => mayName(policy, server))
    const problems = [
      ...policy.tools.flatMap((pattern) => patternProblem(pattern, { own, targets, unlisted }, subject) ?? []),
      ...conditionProblems(rule, { tools: own.map(({ rules }) => rules), mayNameOthers }, subject),
      ...actionProblems(policy, unlisted, subject),
      ...openRoutes(policy, subject),
      ...uncheckedEvents(policy, subject),
      ...blockedTriggers(policies, policy, subject),
    ]
    for (const problem of problems) yield `policy "${policy.name}": ${problem}`
  }
}

function targetsOf(policies: PolicySet, { catalog, workflows }: Subject): Target[] {
  const tools = [...catalog.servers.values()].flatMap(({ server, tools: listing }) =>
    listing.entries.map(({ own }) => ({ names: namesOf(server, own), rules: policies.forTool(server, own, listing) })),
  )
  const starts = policies.forUnexposed(workflows?.map(({ name }) => name) ?? [], catalog)
  return [...tools, ...starts.map((rules) => ({ names: [rules.tool], rules }))]
}

function unlistedServers({ origin, servers, catalog }: Subject): ServerName[] {
  const defined = servers.map(({ name }) => name).filter((name) => !hasKnownTools(catalog.servers.get(name)))
  return origin === 'file' ? [...defined, builtinServerName, workflowServerName] : defined
}

type Known = {
  readonly own: readonly Target[]
  readonly targets: readonly Target[]
  readonly unlisted: readonly ServerName[]
}

function patternProblem(pattern: string, { own, targets, unlisted }: Known, subject: Subject): string | null {
  const matches = wildcardMatcher(pattern)
  if (own.some(({ names }) => names.some((name) => matches(name)))) return null
  const unmatched = `no listed tool matches the pattern ${pattern}`
  for (const [group, { curation }] of subject.catalog.groups) {
    const tools = curation?.definition.tools ?? {}
    if (Object.hasOwn(tools, pattern))
      return `${unmatched}; policies see the real tool, which for ${pattern} in group ${group} is ${tools[pattern]?.tool}`
  }
  const [prefix = '', rest] = pattern.split(/__(.*)/s)
  const servers = [...new Set([...subject.servers.map(({ name }) => name), ...subject.catalog.servers.keys()])]
  if (
    rest !== undefined &&
    !prefix.includes('*') &&
    ![...servers, ...unlisted, workflowServerName].some((name) => mayName({ tools: [pattern] }, name))
  ) {
    // A file without servers leaves them to the API.
    if (subject.origin === 'file' && servers.length === 0) return null
    const hint = suggestion(
      pattern,
      servers.map((server) => `${server}__${rest}`),
    )
    return `${unmatched}, because there is no server ${prefix}${placeOf(subject)}${hint}`
  }
  const candidates = targets.map(({ names }) => names[rest === undefined ? 1 : 0] ?? '')
  const hint = pattern.includes('*') ? '' : suggestion(pattern, candidates)
  const mayMatchLater = unlisted.some((server) => mayName({ tools: [pattern] }, server))
  return mayMatchLater && (rest !== undefined || hint === '') ? null : unmatched + hint
}

function* actionProblems(
  { check, approval }: PolicyConfig,
  unlisted: readonly ServerName[],
  subject: Subject,
): Generator<string> {
  const { origin, catalog, access } = subject
  if (check !== null && findQualifiedTool(catalog, check.tool) === undefined) {
    const isUnknowable =
      origin === 'file' &&
      (subject.servers.length === 0 || unlisted.some((server) => mayName({ tools: [check.tool] }, server)))
    if (!isUnknowable) yield `no server lists the guard ${check.tool}${placeOf(subject)}, so its checks deny`
  }
  // The loader reports a role that the file lacks.
  if (origin === 'cluster' && access.isEnabled && access.jwt === null && !access.hasHook)
    for (const role of (approval?.roles ?? []).filter((each) => !access.roles.has(each)))
      yield `there is no role "${role}" to approve its calls${suggestion(role, [...access.roles.keys()])}`
}

/** `*` is meant for the servers' tools. A tool that is off counts only if the pattern names the built-in server. */
function openRoutes({ tools: patterns }: PolicyConfig, { builtinRoutes, catalog }: Subject): string[] {
  if (builtinRoutes === undefined) return []
  const listed = new Set(catalog.servers.get(builtinServerName)?.tools.entries.map(({ own }) => own))
  const isNamed = (own: string): boolean =>
    patterns
      .filter((pattern) => pattern !== '*' && (listed.has(own) || pattern.startsWith(`${builtinServerName}__`)))
      .some((pattern) => namesOf(builtinServerName, own).some((name) => wildcardMatcher(pattern)(name)))
  const named = [...builtinRoutes.keys()].filter((own) => isNamed(own))
  return named.length === 0 ? [] : [openRoutesWarning(named, builtinRoutes)]
}

function* uncheckedEvents({ check, tools: patterns }: PolicyConfig, { catalog }: Subject): Generator<string> {
  if (check?.on !== 'result') return
  const matchers = patterns.map((pattern) => wildcardMatcher(pattern))
  for (const { server, capabilities, tools } of catalog.servers.values()) {
    if (!(eventsExtension in extensionsOf(capabilities))) continue
    // The prefix alone stands for a server that has events and no tools.
    const names = [`${server}__`, ...tools.entries.flatMap(({ own }) => namesOf(server, own))]
    if (names.some((name) => matchers.some((matches) => matches(name))))
      yield `it checks the results of server ${server}, whose events reach clients unchecked; to turn them off, set protocol: legacy on the server, or grant its tools by name`
  }
}

function blockedTriggers(policies: PolicySet, policy: PolicyConfig, { workflows, catalog }: Subject): string[] {
  if (policy.deny !== null || policy.mode === 'report' || policy.when !== null) return []
  const listing = catalog.servers.get(workflowServerName)?.tools
  const binds = (workflow: string): boolean =>
    policies.forStart(workflow, listing, { canWait: false }).rules.some((rule) => rule.policy.name === policy.name)
  return (workflows ?? [])
    .filter(({ name, isScheduled, hasWebhook }) => (isScheduled || hasWebhook) && binds(name))
    .flatMap(({ name, isScheduled, hasWebhook }) => [
      ...(isScheduled ? [`the schedule of workflow ${name} is skipped`] : []),
      ...(hasWebhook ? [`the webhook of workflow ${name} is refused`] : []),
    ])
    .map((effect) => `${effect}, because it cannot wait for an approval or a check`)
}
