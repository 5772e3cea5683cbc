/**
 * Applies the trust rule to a group's definition: what it offers to the roles that are restricted to it, and where its
 * names lead.
 */
import { publicName } from '../../../mcp/routing/public-name.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import type { ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { Registry } from '../../servers/registry/registry.ts'
import type { Authorizer } from '../access/authorizer.ts'
import { noSelection, servesMore, type Selection } from './core/group-access.ts'
import { describeWidening } from './core/server-rule.ts'
import type { ServedNames } from './served-names.ts'
import type { ServerExposure } from './server-exposure.ts'

export type GroupTrustPorts = {
  readonly access: Pick<Authorizer, 'grantsOf'>
  readonly registry: Pick<Registry, 'entries'>
  readonly definitionOf: (group: string) => Selection | undefined
  readonly holdersOf: ServedNames['holdersOf']
}

/** `text` is the new definition, and undefined for a deletion. The caller is no admin. */
type GroupChange = { readonly name: string; readonly text: string | undefined; readonly request: RequestContext }

export async function authorizeGroup(
  { access, registry, definitionOf, holdersOf }: GroupTrustPorts,
  exposure: ServerExposure,
  { name, text, request }: GroupChange,
): Promise<void> {
  const role = exposure.roleHeldTo(name)
  const caller = callerKeys.author(request)
  if (role !== undefined && !access.grantsOf(request).isUnrestricted)
    throw new OperatingError(
      'denied',
      `group ${name} decides what role "${role}" may use; only a principal that may use every tool, prompt and resource can change it`,
    )
  const { parseGroup } = await import('../../clients/groups/parse.ts')
  const after = text === undefined ? noSelection : (await parseGroup(name, text)).definition
  const before = definitionOf(name) ?? noSelection
  for (const { name: server, policy } of role === undefined ? [] : registry.entries.values()) {
    const isWider = servesMore([before, after], { name: server, isMember: policy.groups.includes(name) })
    const guard = isWider ? exposure.guardOf(server, caller) : undefined
    if (guard === undefined) continue
    const action = `make this change of group ${name}, which would offer more of the server to role "${role}"`
    throw new OperatingError('denied', describeWidening(server, guard, action))
  }
  for (const [shown, { tool }] of Object.entries(after.tools)) {
    if (Object.hasOwn(before.tools, shown) && before.tools[shown]?.tool === tool) continue
    const holder = holdersOf(`/mcp/group/${name}`, 'tools', shown).find(
      (each) => tool !== publicName(each as ServerName, shown) && !exposure.isOpenTo(each, caller),
    )
    if (holder !== undefined)
      throw new OperatingError(
        'denied',
        `in group ${name}, the name ${shown} stays with the protected server "${holder}"; choose another name, or ask an admin to run "quorate server free-names ${holder}"`,
      )
  }
}
