/** The requests that the workflow runtimes of two nodes exchange. */
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { Rpc, RpcHandler, RpcMethod } from '../../../net/peers/rpc.ts'
import type { AttemptReport, StepCall } from '../core/ports.ts'

export type AttemptRequest = {
  readonly run: string
  readonly task: string
  readonly id: string
  readonly generation: number
  /** A log index at which this was the task's current attempt. */
  readonly index: number
  /** Sent once, by the owner that committed the attempt. Every later request only asks for the outcome. */
  readonly call: (StepCall & { readonly context: RequestContext; readonly isSealed?: true | undefined }) | null
  /** Asks for an early answer if the call starts an MCP task that another node could follow. */
  readonly wantsTask?: true | undefined
}

export const executeAttempt: RpcMethod<AttemptRequest, AttemptReport> = { name: 'workflows.attempt' }

export type ToolProgress = { readonly progress?: number; readonly total?: number; readonly message?: string }
export type ProgressRequest = {
  readonly run: string
  readonly attempts: readonly (readonly [task: string, id: string])[]
}
export type ProgressAnswer = (readonly [task: string, progress: ToolProgress])[]

export const readProgress: RpcMethod<ProgressRequest, ProgressAnswer> = { name: 'workflows.progress' }

type Handlers = {
  readonly executor: {
    handle: RpcHandler<AttemptRequest, AttemptReport>
    progress(request: ProgressRequest): ProgressAnswer
  }
}

/** `load` lets a node postpone loading the runtime until the first request. */
export function serveWorkflowRpc(rpc: Rpc, load: () => Promise<Handlers>): void {
  rpc.handle(executeAttempt, async (request, origin) => (await load()).executor.handle(request, origin))
  rpc.handle(readProgress, async (request) => (await load()).executor.progress(request))
}
