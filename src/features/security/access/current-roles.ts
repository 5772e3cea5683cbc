import type { Receive } from '../../../mcp/calls/stages.ts'
import type { Stage } from '../../../std/stage.ts'
import type { PolicyStore } from './policy-store.ts'

/**
 * Gives a step or an approved call its principal's roles as they are now, because policies, guards and identity headers
 * read them. Any other call has just been authenticated.
 */
export function refreshRoles(policies: Pick<PolicyStore, 'current'>): Stage<Receive> {
  return (next) => (call, caller, delivery) => {
    const { context } = call
    if (!context?.principal || (context.workflow === undefined && call.approval === undefined))
      return next(call, caller, delivery)
    const principal = policies.current.refresh(context.principal)
    return next(
      principal === context.principal ? call : { ...call, context: { ...context, principal } },
      caller,
      delivery,
    )
  }
}
