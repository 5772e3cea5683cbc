import type { ServerResponse } from 'node:http'

/**
 * Ends a response, writing its headers and body as one chunk. `end(body)` passes a second, empty chunk to the operating
 * system, which makes a short response about 10% more expensive.
 */
export function endWhole(response: ServerResponse, body: string | Uint8Array): void {
  response.write(body)
  // node:http corks the socket until the next tick.
  response.socket?.uncork()
  response.end()
}
