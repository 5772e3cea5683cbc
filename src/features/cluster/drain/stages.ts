/** The stages that make a drain wait for client work, and that send new work elsewhere once the node is drained. */
import type { Receive } from '../../../mcp/calls/stages.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Invoke } from '../../../operations/registry.ts'
import type { Stage } from '../../../std/stage.ts'
import type { Draining } from './draining.ts'
import type { ActiveWork } from './traffic.ts'
import { isEventStream } from '../../../mcp/calls/event-streams.ts'

export function countCalls(traffic: Pick<ActiveWork, 'during'>): Stage<Receive> {
  return (next) => (call, caller, delivery) =>
    isEventStream(call) ? next(call, caller, delivery) : traffic.during(() => next(call, caller, delivery))
}

/** Applies each operation's `drain` declaration. */
export function drainOperations(
  node: string,
  draining: Pick<Draining, 'acceptsCalls'>,
  traffic: Pick<ActiveWork, 'during'>,
): Stage<Invoke> {
  return (next) => (invocation) => {
    const { drain } = invocation.operation
    if (drain === undefined) return next(invocation)
    if (draining.acceptsCalls) return drain === 'wait' ? traffic.during(() => next(invocation)) : next(invocation)
    const message = `node ${node} is drained; send the request to another node`
    return Promise.reject(new OperatingError('draining', message, { retry: 'elsewhere', retryAfterMs: 1000 }))
  }
}
