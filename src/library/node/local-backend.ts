import type { Authorizer } from '../../features/security/access/authorizer.ts'
import { denial } from '../../features/security/access/enforcement.ts'
import { operationContext, type OperationRegistry } from '../../operations/registry.ts'
import { timeoutDefaultMs, type Operation } from '../../operations/operation.ts'
import { stringifyJson } from '../../operations/raw-json.ts'
import type { EventStream } from '../../operations/streams.ts'
import { checkedIdempotencyKey } from '../../operations/validation.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { RequestContext } from '../../model/identity/principal.ts'
import type { Clock, Timer } from '../../std/clock.ts'
import type { Backend } from '../cluster/backend.ts'
import type { CallOptions } from '../cluster/types.ts'
import { callerErrors } from '../errors.ts'

/** Invokes this node's operations on behalf of `request`. `cancelled` is the default signal of its calls. */
export function localBackend(node: LocalNode, request: RequestContext, cancelled?: AbortSignal): Backend {
  const { access, operations, clock, closed, failed } = node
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
      return await operations.invoke(operation, input, context)
    } finally {
      for (const source of [closed, signal]) source?.removeEventListener('abort', abort)
    }
  }
  const expiresAt = request.principal?.expiresAt ?? Infinity
  const mayStream = (operation: Operation): boolean => clock.now() < expiresAt && access.mayInvoke(request, operation)
  const authorizeStream = (operation: Operation): void => {
    if (clock.now() >= expiresAt)
      throw new OperatingError('denied', "the caller's access token has expired; subscribe again with a new token")
    if (!access.mayInvoke(request, operation)) throw denial(request, `invoke ${operation.name}`)
  }
  return {
    closed,
    failed,
    authorizeStream,
    // The copy keeps callers away from the replicated state, and makes results the same as over HTTP.
    call: async (operation, input, options) =>
      JSON.parse(stringifyJson(await invoke(operation, input, options))) as never,
    async *stream(operation, input, signal) {
      const stream = (await invoke(operation, input, { signal })) as EventStream
      let timer: Timer | undefined
      const close = (): void => {
        timer?.cancel()
        stream.feed.close()
      }
      if (signal.aborted) return close()
      signal.addEventListener('abort', close)
      const recheck = (): void => {
        // Keys and tokens expire without a policy change.
        const leftMs = Math.min(expiresAt, access.policies.current.validUntil) - clock.now()
        if (signal.aborted || !mayStream(operation)) return close()
        timer?.cancel()
        if (leftMs < Infinity) timer = clock.after(Math.max(0, Math.min(leftMs, recheckMaxMs)), recheck)
      }
      const unwatch = access.policies.onChanged(recheck)
      recheck()
      try {
        for await (const { event, data } of stream) {
          // The timer may be late, and a closed stream may still hold events.
          if (!mayStream(operation)) break
          yield { event, data: stringifyJson(data) }
        }
        authorizeStream(operation)
      } finally {
        timer?.cancel()
        unwatch()
        signal.removeEventListener('abort', close)
      }
    },
  }
}

/** For a tool's `context.cluster`, whose failures the caller may read. */
export function callersBackend(backend: Backend): Backend {
  const disclosed = (operation: Operation, thrown: unknown): unknown => {
    if (!(thrown instanceof OperatingError) || thrown.code === 'internal') return thrown
    const advice = 'context.cluster has the rights of the caller, and context.state keeps the state of a server'
    const isState = thrown.code === 'denied' && operation.name.startsWith('kv.')
    const error = isState ? new OperatingError('denied', `${thrown.message}; ${advice}`) : thrown
    callerErrors.add(error)
    return error
  }
  return {
    ...backend,
    call: (operation, input, options) =>
      backend.call(operation, input, options).catch((thrown: unknown) => Promise.reject(disclosed(operation, thrown))),
  }
}

export type LocalNode = {
  readonly access: Authorizer
  readonly operations: OperationRegistry
  readonly clock: Clock
  readonly closed: AbortSignal
  readonly failed: (error: Error) => void
}

export function nodeClosed(): OperatingError {
  return new OperatingError('stopped', 'the node is closed')
}

/** Timers overflow after 24 days, and the wall clock may be adjusted meanwhile. */
const recheckMaxMs = 60_000
