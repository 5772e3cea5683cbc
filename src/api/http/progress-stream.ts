import type { OperationContext } from '../../operations/operation.ts'
import { EventStream, type StreamEvent } from '../../operations/streams.ts'

/**
 * Runs an operation as a stream of `progress` events that ends with `result` or `error`. The stream opens with the
 * first event, so that invalid input and denials keep their HTTP status.
 */
export async function streamProgress(
  run: (progress: OperationContext['progress']) => Promise<unknown>,
): Promise<EventStream> {
  const queue: StreamEvent[] = []
  let arrived = Promise.withResolvers<void>()
  const push = (event: string, data: unknown): void => {
    queue.push({ event, data })
    arrived.resolve()
  }
  const done = run((update) => push('progress', update)).then((result) => push('result', result))
  await Promise.race([arrived.promise, done])
  return new EventStream({
    async take() {
      await Promise.race([arrived.promise, done])
      arrived = Promise.withResolvers()
      return queue.splice(0)
    },
    close: () => arrived.resolve(),
  })
}
