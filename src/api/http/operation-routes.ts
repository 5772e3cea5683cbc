/** Serves the operations of a registry as HTTP routes. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response'
import type { HttpBindings } from '@hono/node-server'
import type { Context, Hono } from 'hono'
import type { ContentfulStatusCode } from 'hono/utils/http-status'
import type { Clock } from '../../std/clock.ts'
import type { RequestContext } from '../../model/principal.ts'
import type { Operation, OperationContext } from '../../operations/operation.ts'
import { stringifyJson } from '../../operations/raw-json.ts'
import { operationContext, type OperationRegistry } from '../../operations/registry.ts'
import { ByteStream, EventStream } from '../../operations/streams.ts'
import { Deadline, deadlineExceeded } from './deadline.ts'
import type { ErrorAnswer } from './error-response.ts'
import { hasBody, pathParameter } from './field-location.ts'
import type { Limits } from './http-context.ts'
import type { LargeBodies } from './large-bodies.ts'
import { InputReader } from './operation-input.ts'
import { idempotencyKeyOf, searchParamsOf, timeoutOf } from './request-input.ts'
import { sendBytes, sendEvents } from './stream-responses.ts'
import { streamProgress } from './progress-stream.ts'

export type Api = Hono<{ Bindings: HttpBindings }>
type ApiContext = Context<{ Bindings: HttpBindings }>

export type RouteOptions = {
  readonly operations: OperationRegistry
  readonly clock: Clock
  /** The principal and trace of a request that the HTTP front has admitted. */
  readonly contextOf: (incoming: IncomingMessage) => RequestContext
  /** Whether the principal's roles allow the operation at all. */
  readonly mayInvoke: (
    request: RequestContext,
    operation: Operation,
    known: Readonly<Record<string, unknown>>,
  ) => boolean
  readonly largeBodies: LargeBodies
  /** Extends a drain's wait for an operation to its upload and its response. */
  readonly holdDrain: (outgoing: ServerResponse) => void
  /** Logs a failure and builds its response. */
  readonly answerFailure: (error: unknown, incoming: IncomingMessage) => ErrorAnswer
}

export function mountOperations(api: Api, options: RouteOptions): void {
  for (const operation of options.operations.list().toSorted(mostSpecificFirst)) {
    const { method, selectedBy } = operation
    const reader = new InputReader(operation)
    api.on(method, routePath(operation), async (c, next) => {
      if (selectedBy !== undefined && !searchParamsOf(c.env.incoming).has(selectedBy)) return next()
      if (operation.drain === 'wait') options.holdDrain(c.env.outgoing)
      const { incoming, outgoing } = c.env
      await authorizeBody(incoming, operation, c.req.param(), options)
      const input = await reader.read(incoming, c.req.param(), options.largeBodies.allowanceFor(incoming, outgoing))
      const exchange = { operation, input }
      const isStreamed = operation.reportsProgress === true && c.env.incoming.headers.accept === 'text/event-stream'
      const output = await (isStreamed
        ? streamProgress((progress) => invoke(c, exchange, options, progress))
        : invoke(c, exchange, options))
      return respond(c, { operation, input, output }, options)
    })
  }
}

/** Rejects before the body is read if the caller may not invoke the operation. `known` is the input that is known without it. */
export function authorizeBody(
  incoming: IncomingMessage,
  operation: Operation,
  known: Readonly<Record<string, unknown>>,
  { operations, contextOf, mayInvoke }: RouteOptions,
): Promise<never> | undefined {
  const request = contextOf(incoming)
  if (!hasBody(operation) || mayInvoke(request, operation, known)) return undefined
  return operations.refuse(operation, known, operationContext({ request, via: 'http' }))
}

type Exchange = { readonly operation: Operation; readonly input: unknown; readonly output?: unknown }

function routePath({ path }: Operation): string {
  return path.replaceAll(pathParameter, ':$1')
}

function mostSpecificFirst(a: Operation, b: Operation): number {
  const rank = ({ path, selectedBy }: Operation): number =>
    2 * path.split('{').length - Number(selectedBy !== undefined)
  return rank(a) - rank(b)
}

function invoke(
  c: ApiContext,
  { operation, input }: Exchange,
  options: RouteOptions,
  progress: OperationContext['progress'] = () => undefined,
): Promise<unknown> {
  const { operations, clock, contextOf } = options
  const { incoming, outgoing } = c.env
  const key = operation.mutates ? idempotencyKeyOf(incoming) : null
  const run = async (limits: Limits): Promise<unknown> =>
    operations.invoke(operation, input, {
      via: 'http',
      request: contextOf(incoming),
      idempotencyKey: key,
      signal: limits.signal,
      progress,
      get timeoutMs() {
        return limits.timeoutMs
      },
    })
  if (operation.deadline === true) {
    const deadline = new Deadline({ clock, timeoutMs: timeoutOf(incoming), client: outgoing })
    return deadline.step(() => deadlineExceeded(operation, Object.values<string>(c.req.param())), run)
  }
  return run({
    signal: disconnected(outgoing),
    // The header is validated only where it has an effect.
    get timeoutMs() {
      return timeoutOf(incoming)
    },
  })
}

function disconnected(outgoing: ServerResponse): AbortSignal {
  if (outgoing.destroyed) return AbortSignal.abort()
  const controller = new AbortController()
  outgoing.once('close', () => {
    if (!outgoing.writableFinished) controller.abort()
  })
  return controller.signal
}

function respond(c: ApiContext, { operation, input, output }: Exchange, options: RouteOptions): Response {
  if (output instanceof EventStream || output instanceof ByteStream) {
    const report = (error: unknown): string => options.answerFailure(error, c.env.incoming).body
    const target = { outgoing: c.env.outgoing, clock: options.clock, report }
    void (output instanceof EventStream ? sendEvents(output.feed, target) : sendBytes(output.source, target))
    return RESPONSE_ALREADY_SENT
  }
  const status = operation.statusOf?.(output, operation.input.parse(input)) ?? operation.status ?? 200
  if (status === 204) return c.body(null, status)
  const { contentType } = operation
  return c.body(contentType === undefined ? stringifyJson(output) : String(output), status as ContentfulStatusCode, {
    'content-type': contentType ?? 'application/json',
  })
}
