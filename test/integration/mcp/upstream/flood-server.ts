import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { answerInitialize, answerResult, listen, readMessage, sendEvent } from './raw-http-server.ts'

/** The number of events that the `flood` tool sends before its result. They overflow every buffer on the way. */
export const floodEvents = 500
const text = 'x'.repeat(100_000)

export type Flood = {
  readonly url: string
  sent: number
  response: ServerResponse | null
  /** Whether nobody has read from the server for a while. */
  isStuck(): boolean
  close(): Promise<void>
}

/**
 * An HTTP server whose `flood` tool sends as fast as it is read and handles no cancellation until it is done. Its
 * `other` tool responds immediately.
 */
export async function serveFlood(headers: Record<string, string> = {}): Promise<Flood> {
  let stuckAt = Infinity
  const { url, close } = await listen((request, response) => {
    void (async () => {
      const { id, method, params } = await readMessage(request)
      if (method === 'initialize') return answerInitialize(response, id, { tools: {} })
      if (method === 'notifications/cancelled' && flood.sent < floodEvents)
        await once(flood.response ?? response, 'finish')
      if (id === undefined) return response.writeHead(request.method === 'GET' ? 405 : 202).end()
      if (method === 'tools/list') return answerResult(response, id, { tools: [tool('flood'), tool('other')] })
      if (params?.name !== 'flood') return answerResult(response, id, { content: [] })
      response.writeHead(200, { 'content-type': 'text/event-stream', ...headers })
      flood.response = response
      const pump = (): void => {
        stuckAt = Infinity
        while (flood.sent < floodEvents) {
          flood.sent += 1
          sendEvent(response, {
            method: 'notifications/message',
            params: { level: 'info', data: text, at: flood.sent },
          })
          if (!response.writableNeedDrain) continue
          stuckAt = performance.now()
          response.once('drain', pump)
          return
        }
        response.end(`data: ${JSON.stringify({ jsonrpc: '2.0', id, result: { content: [] } })}\n\n`)
      }
      return pump()
    })()
  })
  const flood: Flood = { url, sent: 0, response: null, isStuck: () => performance.now() - stuckAt > 500, close }
  return flood
}

function tool(name: string): object {
  return { name, inputSchema: { type: 'object' } }
}
