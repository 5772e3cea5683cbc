/** Serves a web `Request` with a listener of `node:http`, so that `fetch` and `handler` share one implementation. */
import { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { Duplex, PassThrough, type Readable } from 'node:stream'

/**
 * Resolves with the response's head. Its body streams, and cancelling it or aborting the request closes the exchange.
 */
export function answerWith(
  request: Request,
  listener: (req: IncomingMessage, res: ServerResponse) => void,
): Promise<Response> {
  if (typeof (request.signal as AbortSignal | undefined)?.throwIfAborted !== 'function')
    throw new TypeError('server.fetch takes a web Request: in Hono, context.req.raw; in Express, use server.handler')
  if (request.bodyUsed) throw new TypeError('server.fetch: the body has already been read; read a clone of the request')
  request.signal.throwIfAborted()
  const answered = Promise.withResolvers<Response>()
  const body = new PassThrough()
  let hasHead = false
  const socket = new Duplex({
    read: () => undefined,
    write(chunk: Buffer, _encoding, done) {
      // Node writes a response's head in one piece.
      const start = hasHead ? 0 : chunk.indexOf('\r\n\r\n') + 4
      if (!hasHead) answered.resolve(responseOf(chunk.toString('latin1', 0, start), body))
      hasHead = true
      if (start === chunk.length) done()
      else body.write(chunk.subarray(start), () => done())
    },
  })
  const close = (): void => void socket.destroy()
  const req = incomingOf(request, socket as Socket)
  const res = new ServerResponse(req)
  res.assignSocket(socket as Socket)
  res.once('finish', close)
  body.once('close', close).on('error', close)
  request.signal.addEventListener('abort', close)
  socket
    .on('drain', () => res.emit('drain'))
    .on('error', close)
    .once('close', () => {
      request.signal.removeEventListener('abort', close)
      if (!hasHead) answered.reject(request.signal.reason ?? new Error('the request ended without a response'))
      body.end()
    })
  listener(req, res)
  return answered.promise
}

/** It is an HTTP/1.0 request, so that the response has no chunked encoding. */
function incomingOf(request: Request, socket: Socket): IncomingMessage {
  const { host, pathname, search, protocol } = new URL(request.url)
  const headers = { host, ...Object.fromEntries(request.headers) }
  const reader = request.body?.getReader()
  const req = new IncomingMessage(Object.assign(socket, protocol === 'https:' && { encrypted: true }))
  const read = async (): Promise<void> => {
    const chunk = await reader?.read()
    req.complete = chunk?.done !== false
    if (chunk?.done === false && (chunk.value as Uint8Array).length === 0) return read()
    req.push(req.complete ? null : chunk?.value)
  }
  return Object.assign(req, {
    method: request.method,
    url: pathname + search,
    httpVersion: '1.0',
    httpVersionMajor: 1,
    httpVersionMinor: 0,
    headers,
    rawHeaders: Object.entries(headers).flat(),
    _read(size: number) {
      // Until this has run, the message reads no further than its first chunk.
      IncomingMessage.prototype._read.call(req, size)
      read().catch(() => req.destroy())
    },
  })
}

function responseOf(head: string, body: Readable): Response {
  const [statusLine = '', ...lines] = head.trimEnd().split('\r\n')
  const status = Number(statusLine.split(' ')[1])
  const headers = lines
    .map((line): [string, string] => [line.slice(0, line.indexOf(':')), line.slice(line.indexOf(':') + 1)])
    .filter(([name]) => !/^(?:connection|keep-alive)$/i.test(name))
  if ([204, 205, 304].includes(status)) return new Response(null, { status, headers })
  const chunks = body[Symbol.asyncIterator]() as AsyncIterator<Buffer, undefined>
  const stream = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await chunks.next()
      if (done) controller.close()
      else controller.enqueue(value)
    },
    cancel: () => void body.destroy(),
  })
  return new Response(stream, { status, headers })
}
