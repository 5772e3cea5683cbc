/** Wires the trust rule. It loads with the first change of a server, or the first request that it may have to refuse. */
import { credentialsState } from '../features/security/credentials/state.ts'
import type { Uses } from '../features/security/trust/core/reach.ts'
import { trustState } from '../features/security/trust/state.ts'
import type { Trust, TrustPorts, TrustSubject } from '../features/security/trust/trust.ts'
import type { ChangeAuthority } from '../features/servers/registry/credentials-port.ts'
import { volumesState } from '../features/servers/volumes/state.ts'
import { namesUsedBy } from '../features/workflows/definition/uses.ts'
import { workflowState } from '../features/workflows/state/module.ts'
import type { Outcome } from '../mcp/calls/call.ts'
import type { Receive } from '../mcp/calls/stages.ts'
import { isGuardCall } from '../model/principal.ts'
import type { Invocation, Invoke } from '../operations/registry.ts'
import type { Stage } from '../std/stage.ts'
import type { Parts } from './parts.ts'

export type TrustChecks = ChangeAuthority & { readonly operations: Stage<Invoke>; readonly guardCalls: Stage<Receive> }

type TrustParts = Parts<'access' | 'catalog' | 'cluster' | 'policies' | 'servers' | 'storedCredentials'>

/** Besides the changes of servers, which the registry submits once it has worked out the new definition. */
const checkedOperations: ReadonlyMap<string, TrustSubject> = new Map([
  ['workflow.apply', 'workflow'],
  ['workflow.delete', 'workflow'],
  ['group.apply', 'group'],
  ['group.delete', 'group'],
  ['volume.import', 'volume'],
  ['volume.export', 'volume'],
])

export function wireTrust(parts: TrustParts): TrustChecks {
  const { access, servers } = parts
  let loading: Promise<Trust> | undefined
  const load = (): Promise<Trust> =>
    (loading ??= import('../features/security/trust/trust.ts').then(({ Trust }) => new Trust(portsOf(parts))))
  const invokeIfTrusted = async (kind: TrustSubject, invocation: Invocation, next: Invoke): Promise<unknown> => {
    await (await load()).authorize(kind, invocation)
    return next(invocation)
  }
  const callIfTrusted = async (next: Receive, ...received: Parameters<Receive>): Promise<Outcome> => {
    const error = access.isEnabled ? (await load()).refuseGuardCall(received[0]) : null
    return error === null ? next(...received) : { kind: 'rejected', error }
  }
  return {
    authorize: async (change, request) => (await load()).servers.authorize(change, request),
    mayReplaceCode: async (change, request) => (await load()).servers.mayReplaceCode(change, request),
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

function portsOf({ access, catalog, cluster, policies, servers, storedCredentials }: TrustParts): TrustPorts {
  const { named, personal } = storedCredentials
  const workflows = cluster.module(workflowState)
  const { tables } = workflows
  const { grants } = cluster.module(credentialsState).tables
  const { volumes } = cluster.module(volumesState).tables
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
    policies: () => policies.declared.current,
    barrier: (timeoutMs) => workflows.barrier(timeoutMs),
    state: cluster.module(trustState),
    volumeWriter: (server) => volumes.get(server)?.writer,
    hasLogin: (server) =>
      grants.keys({ prefix: `${server}/`, limit: 1 }).length > 0 ||
      personal.state.tables.logins.keys().some((key) => key.endsWith(`/${server}`)),
    *standingWork() {
      for (const [name, { context }] of tables.schedules.entries())
        yield { subject: `the schedule of workflow "${name}"`, context, uses: usesOf(name) }
      for (const id of tables.unfinished.keys()) {
        const spec = tables.specs.get(id)
        if (spec !== undefined) yield { subject: `run ${id}`, context: spec.context, uses: usesIn(spec.digest) }
      }
    },
  }
}
