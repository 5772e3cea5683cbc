import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'

/** Helpers for hand-written Streamable HTTP servers, for behaviour that the SDK server cannot produce. */
export type Message = {
  readonly id?: number | string
  readonly method?: string
  readonly params?: {
    readonly name?: string
    readonly requestId?: number
    readonly clientInfo?: { readonly name: string }
  }
}

/** Returns `{}` for a request without a body. */
export async function readMessage(request: IncomingMessage): Promise<Message> {
  let body = ''
  for await (const chunk of request) body += String(chunk)
  return (body === '' ? {} : JSON.parse(body)) as Message
}

export function answerInitialize(
  response: ServerResponse,
  id: Message['id'],
  capabilities: object = { experimental: {} },
): void {
  answerResult(response, id, { protocolVersion: '2025-06-18', capabilities, serverInfo: { name: 'x', version: '1' } })
}

export function answerResult(response: ServerResponse, id: Message['id'], result: object): void {
  response.setHeader('content-type', 'application/json').end(JSON.stringify({ jsonrpc: '2.0', id, result }))
}

/** Starts an event stream or writes to it. */
export function sendEvent(response: ServerResponse, message?: object): void {
  if (!response.headersSent) response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders()
  if (message !== undefined) response.write(`data: ${JSON.stringify({ jsonrpc: '2.0', ...message })}\n\n`)
}

/** `away` refuses new connections until its returned function is called. Existing ones stay open. */
export async function listen(
  answer: (request: IncomingMessage, response: ServerResponse) => unknown,
  host = '127.0.0.1',
): Promise<{ server: Server; url: string; away: () => () => void; close: () => Promise<void> }> {
  const server: Server = createServer(answer)
  await new Promise<void>((resolve) => {
    server.listen(0, host, resolve)
  })
  const { port } = server.address() as AddressInfo
  return {
    server,
    url: `http://${host}:${port}/mcp`,
    away() {
      server.close()
      return () => void server.listen(port, host)
    },
    close: () =>
      new Promise((resolve) => {
        server.closeAllConnections()
        server.close(() => resolve())
      }),
  }
}
