import type { Execute } from '../../../mcp/calls/stages.ts'
import { callerKeys } from '../../../model/caller.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { PolicyLookup } from '../../../model/server-policy.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Stage } from '../../../std/stage.ts'
import type { processesState } from '../processes/state.ts'

/**
 * A full node passes a user without a process on to a node with room. A user who may have written to a sandbox home or a package
 * here would leave those files behind, so that user takes the place of an idle process instead.
 */
export function keepUsersWithFiles(
  node: NodeId,
  policyOf: PolicyLookup,
  processes: ModuleHandle<typeof processesState>,
): Stage<Execute> {
  return (next) => (call, listener, cancelled) => {
    if (call.skipsEviction !== true) return next(call, listener, cancelled)
    const { skipsEviction: _skips, ...plain } = call
    const policy = policyOf(call.server)
    const hasFiles = Boolean(policy?.sandbox ?? policy?.package)
    const isHere =
      hasFiles && processes.tables.records.get(`${call.server}/${callerKeys.process(call.context)}`)?.node === node
    return next(isHere ? plain : call, listener, cancelled)
  }
}
