/** Finds the references that lead nowhere: to a tool, a workflow, a group, a role or a principal. */
import { builtinServerName } from '../../../model/server/builtin-server.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { issuerMakesAdmins, knownAdmins } from '../../security/access/core/admins.ts'
import { reachOf } from '../../security/trust/core/reach.ts'
import type { Fault, Situation } from './situation.ts'
import { whyMissing } from './tools.ts'
import type { TriggerKind } from '../../workflows/state/triggers.ts'
import { endedSecretText } from '../../workflows/webhooks/secrets.ts'
import { counted } from '../../../std/text/plural.ts'

/** The workflows, triggers and groups that do not work. */
export function brokenWork(situation: Situation): Fault[] {
  return [...workflowFaults(situation), ...triggerFaults(situation), ...groupFaults(situation)]
}

/**
 * The policies, roles and keys that name a missing tool, group or role, and the lack of any admin. For the present
 * state, `security/rules/` reports these.
 */
export function brokenRules(situation: Situation): Fault[] {
  return [
    ...guardFaults(situation),
    ...heldRoleFaults(situation),
    ...missingRoles(situation),
    ...missingAdmin(situation),
  ]
}

const isLiteral = (name: string): boolean => !name.includes('${{')

/** One fault for each name that does not resolve. `verb` stands between the object and that name. */
function missingTools(
  situation: Situation,
  object: Pick<Fault, 'kind' | 'name'>,
  verb: string,
  names: readonly string[],
): Fault[] {
  return [...new Set(names)].filter(isLiteral).flatMap((target) => {
    const cause = whyMissing(situation, target)
    return cause === null
      ? []
      : { ...object, target, text: `${object.kind} ${object.name} ${verb} ${target}, but ${cause}` }
  })
}

function workflowFaults(situation: Situation): Fault[] {
  const { workflows } = situation
  const faults: Fault[] = []
  const parents = new Map<string, string[]>()
  for (const [name, uses] of workflows) {
    faults.push(...missingTools(situation, { kind: 'workflow', name }, 'calls', uses.tools))
    for (const child of new Set(uses.workflows.filter(isLiteral)))
      parents.set(child, [...(parents.get(child) ?? []), name])
  }
  // The set grows while it is read, which reaches the parents of parents.
  const broken = new Set([
    ...faults.map(({ name }) => String(name)),
    ...[...parents.keys()].filter((name) => !workflows.has(name)),
  ])
  for (const child of broken)
    for (const name of (parents.get(child) ?? []).filter((parent) => parent !== child)) {
      const cause = workflows.has(child) ? 'has a step that cannot run' : 'does not exist'
      faults.push({
        kind: 'workflow',
        name,
        target: `workflow ${child}`,
        text: `workflow ${name} starts workflow ${child}, which ${cause}`,
      })
      broken.add(name)
    }
  return faults
}

function triggerFaults(situation: Situation): Fault[] {
  const ofSchedules = [...situation.schedules].flatMap(
    ([name, context]) => principalFault(situation, 'schedule', name, context) ?? [],
  )
  const ofWebhooks = [...situation.webhooks].flatMap(([name, { context, isPaused, secret }]) => {
    if (isPaused) return []
    return principalFault(situation, 'webhook', name, context) ?? (secret === 'ended' ? endedSecretFault(name) : [])
  })
  return [...ofSchedules, ...ofWebhooks]
}

function principalFault(situation: Situation, kind: TriggerKind, name: string, context: RequestContext): Fault | null {
  const cause = situation.access.isEnabled ? whyDenied(situation, name, context) : null
  const advice = 'to run it as yourself, use "quorate apply --take-over" or "quorate workflow apply"'
  return cause === null ? null : { kind, name, target: '', text: `the ${kind} of workflow ${name} ${cause}; ${advice}` }
}

export const secretTarget = 'webhook secret'

/** Its kind is `workflow`. The kind `webhook` is only for faults that `apply --take-over` repairs. */
function endedSecretFault(name: string): Fault {
  return { kind: 'workflow', name, target: secretTarget, text: endedSecretText(name) }
}

function whyDenied(
  { access, catalog, workflows }: Situation,
  name: string,
  { principal, group }: RequestContext,
): string | null {
  if (access.isRemoved(principal)) return `is paused, because ${principal?.id} has been removed`
  const { tools } = reachOf({ tools: [], workflows: [name] }, (each) => workflows.get(each))
  if (tools.size === 0) return null
  if (principal === null) return 'has no principal, so its calls are denied'
  const whole = access.grantsOf(principal)
  if (whole.isEmpty)
    return `runs as ${principal.id}, which ${access.hasEnded(principal) ? 'has ended' : 'has no role'}, so its calls are denied`
  const grants = whole.within(group) ?? whole
  const denied = [...tools].find((tool) => {
    const entry = catalog.all.tools.find(tool)
    if (entry === undefined || entry.server === builtinServerName) return false
    return !grants.allowsName('tools', entry.server, entry.own, entry.name === entry.own)
  })
  return denied === undefined ? null : `runs as ${principal.id}, which may not call ${denied}`
}

function groupFaults(situation: Situation): Fault[] {
  return [...situation.groups].flatMap(([name, { include, tools }]) =>
    missingTools(
      situation,
      { kind: 'group', name },
      'includes',
      [...include, ...Object.values(tools).map(({ tool }) => tool)].filter((tool) => tool.includes('__')),
    ),
  )
}

function guardFaults(situation: Situation): Fault[] {
  return situation.policies.flatMap(({ name, check }) =>
    missingTools(
      situation,
      { kind: 'policy', name },
      'checks calls with',
      check?.tool.includes('__') ? [check.tool] : [],
    ),
  )
}

function* heldRoleFaults({ access, groups, servers }: Situation): Generator<Fault> {
  const existing = new Set([...groups.keys(), ...[...servers.values()].flatMap((server) => server.groups)])
  for (const [name, role] of access.roles)
    for (const target of (role.groups ?? []).filter((group) => !existing.has(group)))
      yield {
        kind: 'role',
        name,
        target,
        text: `role "${name}" is restricted to ${target}, and there is no such group after this change`,
      }
}

function* missingRoles({ access: { activeKeys, jwt, roles } }: Situation): Generator<Fault> {
  const ofKeys = [...activeKeys.values()].flatMap((key) => key.roles)
  const ofTokens = jwt?.defaultRoles ?? []
  const ofGroups = Object.values(jwt?.roleMap ?? {}).flat()
  for (const name of new Set([...ofKeys, ...ofTokens, ...ofGroups].filter((role) => !roles.has(role)))) {
    const count = ofKeys.filter((role) => role === name).length
    const holders = [
      count > 0 && counted(count, 'key'),
      ofTokens.includes(name) && 'every token',
      ofGroups.includes(name) && 'a group of auth.jwt.roleMap',
    ].filter(Boolean)
    yield {
      kind: 'role',
      name,
      target: '',
      text: `the role "${name}" ends, but is still held by ${holders.join(' and ')}`,
    }
  }
}

function missingAdmin({ access }: Situation): Fault[] {
  if (!access.isEnabled || knownAdmins(access).length > 0 || issuerMakesAdmins(access)) return []
  return [
    {
      kind: 'admin',
      name: null,
      target: '',
      text: "no key or token gives the role admin; an edit of a node's file can bring one back",
    },
  ]
}
