import type { z } from 'zod'
import type { Operation, Result } from '../../operations/operation.ts'
import type { eventStream } from '../../operations/streams.ts'
import type { CallOptions } from './types.ts'

/** Carries operations to a node, in this process or over HTTP. Results are plain JSON either way. */
export type Backend = {
  call<Input extends z.ZodType, Output extends z.ZodType>(
    operation: Operation<Input, Output>,
    input: NoInfer<z.input<Input>>,
    options?: CallOptions,
  ): Promise<Result<Output>>
  /** Yields events whose `data` is JSON text. */
  stream<Input extends z.ZodType>(
    operation: Operation<Input, typeof eventStream>,
    input: NoInfer<z.input<Input>>,
    signal: AbortSignal,
  ): AsyncIterable<{ readonly event: string; readonly data: string }>
  /** Throws if the caller may no longer follow this stream. Over HTTP, the node checks each request instead. */
  authorizeStream?(operation: Operation): void
  /** Receives the errors that have no caller. */
  failed(error: Error): void
  readonly closed: AbortSignal
}
