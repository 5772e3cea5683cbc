import type { JsonObject } from '../content.ts'

/** The SDK sends `code`, `message` and `data`. Its own McpError would repeat the code in the message. */
export class RpcError extends Error {
  readonly code: number
  readonly data: JsonObject | undefined

  constructor(code: number, message: string, data?: JsonObject) {
    super(message)
    this.code = code
    this.data = data
  }
}

/**
 * A request that is refused before the user's code runs. A tool call also gets it as a JSON-RPC error, not as a result.
 */
export class Rejection extends RpcError {}
