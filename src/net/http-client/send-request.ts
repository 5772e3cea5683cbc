/** Sends one request through a `Sender`, and offers its response as a promise and a stream. */
import { Readable } from 'node:stream'
import { clientError } from './client-error.ts'
import type { Controller, OutgoingRequest, Sender } from './sender.ts'

export type SendOptions = {
  readonly signal: AbortSignal | undefined
  /** From the start of the request to the start of the response. 0 means no limit. */
  readonly waitMs: number
  /** The longest pause within the response, while its reader keeps up. 0 means no limit. */
  readonly silenceMs: number
  /** The first byte is about to be written. A request that fails before this call was certainly not sent. */
  readonly onSent: () => void
}

export type StreamedResponse = {
  readonly status: number
  readonly headers: Readonly<Record<string, unknown>>
  readonly body: AsyncIterable<Uint8Array>
}

/** A reader that stops early ends the request. */
export function sendRequest(
  sender: Pick<Sender, 'dispatch'>,
  request: OutgoingRequest,
  options: SendOptions,
): Promise<StreamedResponse> {
  const { signal, waitMs, silenceMs, onSent } = options
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted()
    let controller: Controller | undefined
    let timer: NodeJS.Timeout | undefined
    let hasEnded = false
    const end = (): void => {
      hasEnded = true
      clearTimeout(timer)
      signal?.removeEventListener('abort', onAbort)
    }
    const fail = (error: Error): void => {
      if (hasEnded) return
      end()
      controller?.abort(error)
      reject(error)
      body.destroy(error)
    }
    const limit = (ms: number, message: 'response timeout' | 'body timeout'): void => {
      clearTimeout(timer)
      if (ms === 0 || hasEnded) return
      // After a stall, timers run before the poll that would deliver what has arrived.
      const own = setTimeout(() => setImmediate(() => timer === own && fail(clientError(message))), ms)
      timer = own
    }
    const onAbort = (): void => fail(signal?.reason as Error)
    const body = new Readable({
      read() {
        limit(silenceMs, 'body timeout')
        controller?.resume()
      },
      destroy(error, done) {
        if (!hasEnded) fail(error ?? clientError('client closed'))
        done(error)
      },
    }).on('error', () => undefined)
    signal?.addEventListener('abort', onAbort)
    sender.dispatch(request, {
      onRequestStart(started) {
        controller = started
        if (hasEnded) return started.abort(clientError('client closed'))
        onSent()
        return limit(waitMs, 'response timeout')
      },
      onResponseStart(_, status, headers) {
        if (status < 200) return
        limit(0, 'response timeout')
        resolve({ status, headers, body })
      },
      onResponseData(running, chunk) {
        limit(0, 'body timeout')
        if (!body.push(chunk)) running.pause()
      },
      onResponseEnd() {
        end()
        body.push(null)
      },
      onResponseError: (_, error) => fail(error),
    })
  })
}
