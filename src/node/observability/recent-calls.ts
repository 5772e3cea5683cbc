/** Wires the record of recent calls and the reading of a node's log. */
import { handleCalls } from '../../features/observability/calls/handlers.ts'
import { DeniedCalls } from '../../features/observability/calls/denied-calls.ts'
import { PayloadCapture } from '../../features/observability/calls/payloads.ts'
import { RecentCalls } from '../../features/observability/calls/recent-calls.ts'
import { handleNodeLogs } from '../../features/observability/logs/handlers.ts'
import { isConcealedDenial } from '../../features/security/access/enforcement.ts'
import { workflowState } from '../../features/workflows/state/module.ts'
import type { Call } from '../../mcp/calls/call.ts'
import type { CallEnd } from '../../mcp/calls/stages.ts'
import { builtinServerName } from '../../model/builtin-server.ts'
import { levelOf } from '../../model/feature-level.ts'
import type { NodeId } from '../../model/ids.ts'
import { isGuardCall, type RequestContext } from '../../model/principal.ts'
import type { Permission } from '../../operations/operation.ts'
import { memberIds } from './history.ts'
import type { Parts } from '../parts.ts'

export function startRecentCalls(
  parts: Parts<
    | 'access'
    | 'storedCredentials'
    | 'cluster'
    | 'consensus'
    | 'nextCallId'
    | 'operations'
    | 'peers'
    | 'reloader'
    | 'servers'
  >,
): { recentCalls: RecentCalls; deniedCalls: DeniedCalls } {
  const { node, generation, config, access, cluster, operations, peers, reloader, servers, clock, log } = parts
  const { listings } = parts.storedCredentials
  const workflows = cluster.module(workflowState)
  // Below level 3, a run does not record whether it has secret inputs.
  const hasRunSecrets = ({ context }: Call): boolean =>
    context?.hasRunSecrets === true ||
    (context?.workflow !== undefined && workflows.featureLevel < levelOf.secretInputs)
  const whyWithheld = ({ call, tool }: CallEnd): string | null => {
    // They carry keys, server definitions and other data that `operate` does not give access to.
    if (call.server === builtinServerName) return 'a built-in tool'
    // A guard receives other calls' arguments and results before they are redacted.
    if (isGuardCall(call.context)) return "a policy's check"
    if (hasRunSecrets(call) || call.startsRun) return 'the run may have secret inputs'
    const definition =
      tool === null ? undefined : listings.catalogOf(call.context).servers.get(call.server)?.tools.find(tool)
    return /"writeOnly"\s*:\s*true/.test(definition?.text ?? '') ? 'the tool has a writeOnly argument' : null
  }
  const payloads = new PayloadCapture({
    rpc: peers.rpc,
    secretsOf: (server, principal) =>
      servers.upstreams.masksOf(server, principal)?.flatMap((mask) => mask.inMessages?.() ?? []) ?? null,
    whyWithheld,
  })
  const recent = new RecentCalls(config.calls, {
    hasRunSecrets,
    capture: (end, keep) => payloads.capture(end, keep),
    clock,
  })
  reloader.handle(['calls'], (next) => () => recent.configure(next.calls))

  const common = {
    generation,
    rpc: peers.rpc,
    members: () => memberIds(parts),
    allows: (context: RequestContext, permission: Permission) => access.allows(context, permission),
  }
  const reachable = (other: NodeId): boolean => other === node || peers.reachable(other)
  handleCalls(operations, { ...common, node, recent, reachable, clock })
  handleNodeLogs(operations, { ...common, lines: log.recent })
  const deniedCalls = new DeniedCalls({ recent, nextCallId: parts.nextCallId, isConcealed: isConcealedDenial })
  access.onDenied((context, method, target) => deniedCalls.record(context, method, target))
  return { recentCalls: recent, deniedCalls }
}
