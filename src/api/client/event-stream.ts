/** Reads Server-Sent Events from a response body, with a limit on the size of one event. */
import { createParser } from 'eventsource-parser'
import type { Progress } from '../../operations/operation.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { parseError } from './errors.ts'

/** `data` is JSON text. */
export type ServerEvent = { readonly event: string; readonly id: string; readonly data: string }

/** Well above the largest key-value entry. */
const eventLengthMax = 16 * 1024 * 1024

export async function* readEvents(
  chunks: AsyncIterable<Uint8Array>,
  lengthMax = eventLengthMax,
): AsyncGenerator<ServerEvent, void, void> {
  const decoder = new TextDecoder()
  const events: ServerEvent[] = []
  const parser = createParser({
    maxBufferSize: lengthMax,
    onEvent: ({ event = 'message', id = '', data }) => void events.push({ event, id, data }),
    onError({ type }) {
      if (type === 'max-buffer-size-exceeded')
        throw new OperatingError('too-large', `an event of the stream is longer than ${lengthMax} characters`)
    },
  })
  for await (const chunk of chunks) {
    parser.feed(decoder.decode(chunk, { stream: true }))
    yield* events.splice(0)
  }
}

/** Reads a progress stream up to its result, or up to the error that the node reports. */
export async function readResult(
  chunks: AsyncIterable<Uint8Array>,
  onProgress: (update: Progress) => void,
): Promise<string | OperatingError> {
  const incomplete = new OperatingError('outcome-unknown', 'the response ended without a result')
  for await (const { event, data } of readEvents(chunks, resultLengthMax)) {
    if (event === 'result') return data
    if (event === 'error') return parseError(data) ?? incomplete
    if (event === 'progress') onProgress(JSON.parse(data) as Progress)
  }
  return incomplete
}

const resultLengthMax = 64 * 1024 * 1024
