/** The requests that the workflow runtimes of two nodes exchange. */
import type { RequestContext } from '../../../model/principal.ts'
import type { Rpc, RpcHandler, RpcMethod } from '../../../net/peers/rpc.ts'
import type { AttemptOutcome, StepCall } from '../core/ports.ts'

export type AttemptRequest = {
  readonly run: string
  readonly task: string
  readonly id: string
  readonly generation: number
  /** A log index at which this was the task's current attempt. */
  readonly index: number
  /** Sent once, by the owner that committed the attempt. Every later request only asks for the outcome. */
  readonly call: (StepCall & { readonly context: RequestContext }) | null
}

export const executeAttempt: RpcMethod<AttemptRequest, AttemptOutcome> = { name: 'workflows.attempt' }

type Handlers = {
  readonly executor: { handle: RpcHandler<AttemptRequest, AttemptOutcome> }
}

/** `load` lets a node postpone loading the runtime until the first request. */
export function serveWorkflowRpc(rpc: Rpc, load: () => Promise<Handlers>): void {
  rpc.handle(executeAttempt, async (request, origin) => (await load()).executor.handle(request, origin))
}
