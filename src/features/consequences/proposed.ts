/**
 * To warn about what a change would break, consequences.ts compares the cluster before and after it. This file builds
 * the "after": it applies the proposed change to a copy of the present situation. A workflow or a new server is checked
 * only as far as the comparison needs.
 */
import { z } from 'zod'
import { ListingFilter } from '../../mcp/upstream/listings/listing-filter.ts'
import type { ConfiguredServer } from '../../model/server/configured-server.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Proposal, ServerProposal } from '../../model/cluster/proposal.ts'
import type { OperationContext } from '../../operations/operation.ts'
import { parseInput } from '../../operations/validation.ts'
import { parseGroup } from '../clients/groups/parse.ts'
import { targetOf } from '../security/credentials/grant.ts'
import { previewEntry } from '../servers/management/whole-entries.ts'
import { checkInput } from '../servers/registry/entry-patch.ts'
import { checkEntry } from '../servers/registry/registration.ts'
import type { Revision } from '../servers/registry/revisions.ts'
import { versionStartedWith } from '../servers/registry/state/versions.ts'
import { seesOtherSecrets } from '../servers/registry/trust-domain.ts'
import { restoresOtherPackage } from '../servers/registry/package-changes.ts'
import { changesCopyLater, mayStore, stillReaches } from '../servers/user-file-inventory/reach.ts'
import { checkSections } from '../settings/checks.ts'
import { namesUsedBy } from '../workflows/definition/uses.ts'
import type { PolicyFacts, ServerFacts, Situation, ToolChange } from './core/situation.ts'
import type { ConsequencePorts } from './ports.ts'
import { toolOutlinesOf } from '../../model/server/http-api.ts'
import { webhookAfterApply } from '../workflows/state/triggers.ts'
import type { Definition } from '../workflows/definition/schema.ts'
import { memoryUseOf } from '../workflows/core/memory/orphans.ts'

export async function proposedSituation(
  ports: ConsequencePorts,
  before: Situation,
  proposal: Proposal,
  context: OperationContext,
): Promise<Situation> {
  const servers = new Map(before.servers)
  for (const [name, change] of Object.entries(proposal.servers ?? {}))
    if (change === null) servers.delete(name)
    else servers.set(name, await proposedServer(ports, name, change, context))
  const groups = new Map(before.groups)
  for (const [name, group] of Object.entries(proposal.groups ?? {}))
    if (group === null) groups.delete(name)
    else groups.set(name, (await parseGroup(name, JSON.stringify(group))).definition)
  return {
    ...before,
    servers,
    groups,
    ...proposedWorkflows(before, proposal, context),
    ...proposedRules(ports, before, proposal),
  }
}

async function proposedServer(
  ports: ConsequencePorts,
  name: string,
  change: ServerProposal,
  context: OperationContext,
): Promise<ServerFacts> {
  const { changes, registry } = ports
  const present = registry.entries.get(name)
  if ('version' in change) {
    const revision = await changes.previewRollback(name, change, context)
    return factsOf(ports, revision, restoresOtherPackage(registry, revision))
  }
  if ('patch' in change) {
    // A server of a node's file can be disabled too, although it takes no other patch.
    const { disabled } = change.patch
    if (present !== undefined && present.source !== 'api')
      return { isDisabled: disabled === true, groups: present.policy.groups }
    return factsOf(ports, await changes.preview(name, change.patch, context))
  }
  const { state: given, ...entry } = change.entry
  checkInput(entry, { takesPlaceholders: true })
  const state = given === 'stateless' || given === 'stateful' ? given : undefined
  if (present !== undefined) return factsOf(ports, await previewEntry(ports, { name, entry, state }, context))
  const groups = [entry['groups']].flat().filter((group) => typeof group === 'string')
  return { isDisabled: entry['disabled'] === true, groups, mayOffer: () => true }
}

async function toolChangeOf(
  { registry }: ConsequencePorts,
  { entry, server, document }: Revision,
): Promise<ToolChange | undefined> {
  const { api } = entry.policy
  if (!api || !server.api || api.digest === server.api.digest) return undefined
  const table = api.digest === null ? undefined : await registry.documents?.().tableOf(api.digest)
  const { allow, deny } = server
  return {
    before: toolOutlinesOf(table, api),
    after: toolOutlinesOf(document?.table, server.api),
    allow: allow.tools,
    deny: deny.tools,
  }
}

async function factsOf(ports: ConsequencePorts, revision: Revision, hasOtherPackage = false): Promise<ServerFacts> {
  const { registry } = ports
  const { entry, stored, written, server, isDisabled } = revision
  const toolChange = await toolChangeOf(ports, revision)
  const filter = new ListingFilter(server)
  const facts = {
    isDisabled,
    groups: server.groups,
    toolChange,
    mayOffer: (tool: string) => filter.allows('tools', tool),
  }
  // A definition that this node refuses to run has reached nothing here.
  if (entry.resolve() instanceof OperatingError) return facts
  // The new version has no grants and no installed package yet, so both are compared by what their entries say.
  const withIdentity = (each: ConfiguredServer, trustDomain: string): ConfiguredServer => ({
    ...each,
    trustDomain,
    packageId: each.package?.upload ?? '',
  })
  const before = withIdentity(checkEntry(entry.name, stored, registry).server, 'present')
  const hasOtherSecrets = seesOtherSecrets({ ...before, written: stored }, { ...server, written })
  const after = {
    ...withIdentity(server, hasOtherSecrets ? 'other' : 'present'),
    ...(hasOtherPackage && { packageId: 'other' }),
  }
  const keepsLogins = targetOf(before, true)?.key === targetOf(after, true)?.key
  return {
    ...facts,
    changesCopyLater: changesCopyLater(before, after),
    mayStore: (limits) => mayStore(limits, before, after),
    versionStartedWith: (bytesMax) => versionStartedWith(registry.state.tables, entry.name, bytesMax),
    finds: ({ place, user, limits }) =>
      place === 'login' || place === 'credential' ? keepsLogins : stillReaches({ place, user, limits }, before, after),
  }
}

/** The whole schema would load the workflow engine, and only the references matter here. */
const call = z.looseObject({ tool: z.string().optional(), workflow: z.string().optional() })
const model = z.looseObject({ tools: z.array(z.string()).optional() })
const steps: z.ZodType = z.lazy(() =>
  z.record(
    z.string(),
    call.extend({
      once: z.union([z.string(), z.object({ key: z.string() })]).optional(),
      compensate: call.optional(),
      model: model.optional(),
      steps: steps.optional(),
    }),
  ),
)
const workflowShape = z.object({
  steps,
  finally: steps.optional(),
  remember: z.record(z.string(), z.unknown()).optional(),
  expose: z.unknown().optional(),
  webhook: z.unknown().optional(),
  schedule: z.union([z.string(), z.object({ paused: z.boolean().optional() })]).optional(),
})

function proposedWorkflows(
  before: Situation,
  proposal: Proposal,
  { request }: OperationContext,
): Pick<Situation, 'workflows' | 'schedules' | 'webhooks' | 'memories'> {
  const workflows = new Map(before.workflows)
  const schedules = new Map(before.schedules)
  const webhooks = new Map(before.webhooks)
  const memories = new Map(before.memories)
  for (const [name, written] of Object.entries(proposal.workflows ?? {})) {
    workflows.delete(name)
    schedules.delete(name)
    webhooks.delete(name)
    memories.delete(name)
    if (written === null) continue
    const definition = parseInput(workflowShape, written)
    if (definition instanceof OperatingError) throw definition
    const { expose, schedule, webhook } = definition as z.output<typeof workflowShape>
    workflows.set(name, {
      ...namesUsedBy(JSON.stringify(definition)),
      isExposed: Boolean(expose),
      hasResultTool: typeof expose === 'object',
    })
    memories.set(name, memoryUseOf(definition as Definition))
    const isPaused = typeof schedule === 'object' && schedule.paused === true
    if (schedule !== undefined && !isPaused) schedules.set(name, request)
    if (webhook !== undefined) webhooks.set(name, webhookAfterApply(before.webhooks.get(name), request))
  }
  return { workflows, schedules, webhooks, memories }
}

function proposedRules(
  { access, storedSettings }: ConsequencePorts,
  before: Situation,
  { settings, keys }: Proposal,
): Partial<Situation> {
  if (keys !== undefined && settings !== undefined)
    throw new OperatingError('bad-request', 'no operation changes keys and settings together; ask about one at a time')
  if (keys !== undefined) return { access: access.policies.supposing({}, [], new Map(Object.entries(keys))) }
  if (settings === undefined) return {}
  const { policy, sections } = checkSections({ stored: storedSettings, access: access.policies }, settings)
  const written = sections.find(({ section }) => section === 'policies')
  if (written === undefined) return { access: policy }
  const replaced = new Set(storedSettings.get('policies')?.map(({ name }) => name))
  const ofFiles = before.policies.filter(({ name }) => !replaced.has(name))
  return { access: policy, policies: [...((written.value ?? []) as PolicyFacts[]), ...ofFiles] }
}
