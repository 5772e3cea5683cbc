import type { Authorizer } from '../../features/access/authorizer.ts'
import { denial } from '../../features/access/enforcement.ts'
import { operationContext, type OperationRegistry } from '../../features/operations/registry.ts'
import { timeoutDefaultMs, type Operation } from '../../features/operations/operation.ts'
import { stringifyJson } from '../../features/operations/raw-json.ts'
import type { EventStream } from '../../features/operations/streams.ts'
import { checkedIdempotencyKey } from '../../features/operations/validation.ts'
import type { Traffic } from '../../features/membership/traffic.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { RequestContext } from '../../model/principal.ts'
import type { Backend } from '../cluster/backend.ts'
import type { CallOptions } from '../cluster/types.ts'

/** Invokes this node's operations on behalf of `request`. `cancelled` is the default signal of its calls. */
export function localBackend(node: LocalNode, request: RequestContext, cancelled?: AbortSignal): Backend {
  const { access, operations, traffic, closed, failed } = node
  const invoke = async (operation: Operation, input: unknown, options: CallOptions = {}): Promise<unknown> => {
    const { signal = cancelled, timeoutMs = timeoutDefaultMs, idempotencyKey: key } = options
    if (closed.aborted) throw nodeClosed()
    if (signal?.aborted === true) throw new OperatingError('cancelled', `${operation.name} was cancelled`)
    const ended = new AbortController()
    const abort = (): void => ended.abort()
    const idempotencyKey = key === undefined ? null : checkedIdempotencyKey(key)
    const context = operationContext({ request, via: 'library', signal: ended.signal, timeoutMs, idempotencyKey })
    for (const source of [closed, signal]) source?.addEventListener('abort', abort)
    try {
      const run = (): Promise<unknown> => operations.invoke(operation, input, context)
      return await (drainedOperations.has(operation.name) ? traffic.during(run) : run())
    } finally {
      for (const source of [closed, signal]) source?.removeEventListener('abort', abort)
    }
  }
  return {
    closed,
    failed,
    // The copy keeps callers away from the replicated state, and makes results the same as over HTTP.
    call: async (operation, input, options) =>
      JSON.parse(stringifyJson(await invoke(operation, input, options))) as never,
    async *stream(operation, input, signal) {
      const stream = (await invoke(operation, input, { signal })) as EventStream
      const close = (): void => stream.feed.close()
      if (signal.aborted) return close()
      signal.addEventListener('abort', close)
      const isAllowed = (): boolean => access.mayInvoke(request, operation)
      const unwatch = access.policies.onChanged(() => {
        if (!isAllowed()) close()
      })
      try {
        for await (const { event, data } of stream) {
          // A key expires without a policy change, and a closed stream may still hold events.
          if (!isAllowed()) break
          yield { event, data: stringifyJson(data) }
        }
        if (!isAllowed()) throw denial(request, `invoke ${operation.name}`)
      } finally {
        unwatch()
        signal.removeEventListener('abort', close)
      }
    },
  }
}

export type LocalNode = {
  readonly access: Authorizer
  readonly operations: OperationRegistry
  readonly traffic: Pick<Traffic, 'during'>
  readonly closed: AbortSignal
  readonly failed: (error: Error) => void
}

export function nodeClosed(): OperatingError {
  return new OperatingError('stopped', 'the node is closed')
}

/** A drain waits for these, as it does when they arrive over HTTP. */
const drainedOperations = new Set(['tool.call', 'kv.put', 'kv.delete'])
