/**
 * Wires the trust rule, which keeps a principal from gaining credentials or rights by changing a server, a workflow or
 * a group (see features/security/trust/trust.ts). Its code loads on first use.
 */
import { credentialsState } from '../../features/security/credentials/state.ts'
import type { Uses } from '../../features/security/trust/core/reach.ts'
import { serverFreeNames } from '../../features/security/trust/operations.ts'
import { ServedNames } from '../../features/security/trust/served-names.ts'
import { trustState } from '../../features/security/trust/state.ts'
import type { Trust, TrustPorts, TrustSubject } from '../../features/security/trust/trust.ts'
import { coalescingMs } from '../../features/servers/registry/coalescing.ts'
import type { ChangeAuthority } from '../../features/servers/registry/credentials-port.ts'
import { volumesState } from '../../features/servers/volumes/state.ts'
import { readUserVolumeKey, userVolumesState } from '../../features/servers/volumes/per-user/state.ts'
import { namesUsedBy } from '../../features/workflows/definition/uses.ts'
import { workflowState } from '../../features/workflows/state/module.ts'
import type { Outcome } from '../../mcp/calls/call.ts'
import type { Receive } from '../../mcp/calls/stages.ts'
import { isGuardCall, type RequestContext } from '../../model/identity/principal.ts'
import type { Invocation, Invoke } from '../../operations/registry.ts'
import type { Stage } from '../../std/stage.ts'
import type { Parts } from '../parts.ts'
import { allTriggers } from '../../features/workflows/state/triggers.ts'

export type TrustChecks = ChangeAuthority & {
  readonly operations: Stage<Invoke>
  readonly guardCalls: Stage<Receive>
  load(): Promise<Trust>
  authorizeClaim(server: string, request: RequestContext): Promise<void>
}

type TrustParts = Parts<
  | 'access'
  | 'catalog'
  | 'cluster'
  | 'consensus'
  | 'dataOwners'
  | 'isLeader'
  | 'operations'
  | 'policies'
  | 'servers'
  | 'storedCredentials'
>

/**
 * The operations that the rule checks here. The registry checks a change of a server itself, once it has computed the
 * new definition.
 */
const checkedOperations: ReadonlyMap<string, TrustSubject> = new Map([
  ['workflow.apply', 'workflow'],
  ['workflow.delete', 'workflow'],
  ['workflow.forget', 'workflow'],
  ['group.apply', 'group'],
  ['group.delete', 'group'],
  ['server.approve', 'pins'],
  ['server.unpin', 'pins'],
  ['volume.import', 'volume'],
  ['volume.export', 'volume'],
])

export function wireTrust(parts: TrustParts): TrustChecks {
  const { access, servers } = parts
  let loading: Promise<Trust> | undefined
  const load = (): Promise<Trust> =>
    (loading ??= import('../../features/security/trust/trust.ts').then(({ Trust }) => new Trust(portsOf(parts, names))))
  const names = startServedNames(parts, load)
  const invokeIfTrusted = async (kind: TrustSubject, invocation: Invocation, next: Invoke): Promise<unknown> => {
    await (await load()).authorize(kind, invocation)
    return next(invocation)
  }
  const callIfTrusted = async (next: Receive, ...received: Parameters<Receive>): Promise<Outcome> => {
    const error = access.isEnabled ? (await load()).refuseGuardCall(received[0]) : null
    return error === null ? next(...received) : { kind: 'rejected', error }
  }
  return {
    load,
    authorize: async (change, request) => (await load()).servers.authorize(change, request),
    mayReplaceCode: async (change, request) => (await load()).servers.mayReplaceCode(change, request),
    authorizeAbort: async (name, request) => (await load()).servers.authorizeAbort(name, request),
    authorizeSwitch: async (...change) => (await load()).servers.authorizeSwitch(...change),
    authorizeClaim: async (name, request) => (await load()).servers.authorizeClaim(name, request),
    beforeRemoval: async (name, request) => (await load()).servers.beforeRemoval(name, request),
    operations: (next) => (invocation) => {
      const { operation, input, context } = invocation
      const kind = checkedOperations.get(operation.name)
      if (kind === undefined || input === null || access.allows(context.request, 'admin')) return next(invocation)
      return invokeIfTrusted(kind, invocation, next)
    },
    guardCalls: (next) => (call, caller, delivery) => {
      if (!isGuardCall(call.context) || servers.registry.entries.get(call.server)?.source !== 'api')
        return next(call, caller, delivery)
      return callIfTrusted(next, call, caller, delivery)
    },
  }
}

function startServedNames(parts: TrustParts, load: () => Promise<Trust>): ServedNames {
  const { access, catalog, config, isLeader, storedCredentials } = parts
  const { registry } = parts.servers
  const state = parts.cluster.module(trustState)
  const hasGroups = (): boolean =>
    catalog.definitions.size > 0 || [...registry.entries.values()].some(({ policy }) => policy.groups.length > 0)
  const names = new ServedNames({
    ...parts,
    state,
    isNeeded: () => access.isEnabled && (config.mcp.naming !== 'always' || hasGroups()),
    // Only a node whose file has a server knows whether it sees a secret.
    isRecorder: (server) => (registry.entries.get(server)?.source === 'api' ? isLeader() : !!registry.own(server)),
    loadRules: async () => (await load()).exposure,
  })
  parts.stops.add('served-names', () => names.stop())
  const record = (): void => names.catalogChanged(coalescingMs(registry.entries.size))
  const review = (): void => {
    names.trustChanged()
    record()
  }
  catalog.onChanged(record)
  // A new leader takes over the recording.
  parts.consensus.onNews(record)
  storedCredentials.listings.onBuilt((own) => names.ownCatalogBuilt(own))
  registry.onChange(review)
  for (const source of [access.policies, parts.policies.declared]) source.onChanged(review)
  for (const module of [storedCredentials.named.state, storedCredentials.personal.state]) module.watch(review)
  parts.operations.register(serverFreeNames, async ({ name }, { timeoutMs }) => ({
    name,
    freed: await state.propose('freeNames', name, { timeoutMs }),
  }))
  return names
}

function portsOf(parts: TrustParts, names: ServedNames): TrustPorts {
  const { access, catalog, cluster, policies, servers, storedCredentials } = parts
  const { named, personal } = storedCredentials
  const workflows = cluster.module(workflowState)
  const { tables } = workflows
  const { grants } = cluster.module(credentialsState).tables
  const { volumes } = cluster.module(volumesState).tables
  const userVolumes = cluster.module(userVolumesState)
  const parsed = new Map<string, Uses>()
  workflows.watch(({ keys }) => keys.workflows.size + keys.definitions.size > 0 && parsed.clear())
  const usesIn = (digest = ''): Uses | undefined => {
    const text = tables.definitions.get(digest)
    if (text !== undefined && !parsed.has(digest)) parsed.set(digest, namesUsedBy(text))
    return parsed.get(digest)
  }
  const usesOf = (name: string): Uses | undefined => usesIn(tables.workflows.get(name)?.digest)
  return {
    access,
    named,
    personal,
    usesOf,
    registry: servers.registry,
    catalog: () => catalog.current(),
    definitionOf: (group) => catalog.definitions.get(group),
    holdersOf: (...name) => names.holdersOf(...name),
    policies: () => policies.declared.current,
    barrier: (timeoutMs) => workflows.barrier(timeoutMs),
    state: cluster.module(trustState),
    volumeWriter: (server) => volumes.get(server)?.writer,
    userVolumes: (server, limit) =>
      userVolumes.tables.volumes.entries({ prefix: `${server}/`, limit }).map(([key, { user, writer }]) => {
        const isPresent = user !== undefined && parts.dataOwners.isPresent(readUserVolumeKey(key).owner, user.principal)
        return { user: isPresent ? user.principal : undefined, writer }
      }),
    hasLogin: (server) =>
      grants.keys({ prefix: `${server}/`, limit: 1 }).length > 0 ||
      personal.state.tables.logins.keys().some((key) => key.endsWith(`/${server}`)),
    *ongoingWork() {
      for (const { kind, workflow, context } of allTriggers(tables))
        yield { subject: `the ${kind} of workflow "${workflow}"`, context, uses: usesOf(workflow) }
      for (const id of tables.unfinished.keys()) {
        const spec = tables.specs.get(id)
        if (spec !== undefined) yield { subject: `run ${id}`, context: spec.context, uses: usesIn(spec.digest) }
      }
    },
  }
}
