import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'

/**
 * The connections that have carried an MCP request. A drained node closes them, so that the next request goes through
 * its load balancer again: MCP clients do not retry a refusal. Other connections stay open, because scripts follow a
 * drain over them.
 */
export class McpConnections {
  /** The latest response on each connection, or null while it is idle. */
  readonly #responses = new Map<Socket, ServerResponse | null>()
  #keepsAlive = true

  get size(): number {
    return this.#responses.size
  }

  has(socket: Socket): boolean {
    return this.#responses.has(socket)
  }

  /** Call for each request on such a connection, from its first MCP request on. */
  track(res: ServerResponse): void {
    const { socket } = res.req
    if (socket.destroyed) return
    if (!this.has(socket)) socket.once('close', () => this.#responses.delete(socket))
    this.#responses.set(socket, res)
    res.on('finish', () => {
      if (this.#responses.get(socket) !== res) return
      this.#responses.set(socket, null)
      // The client may be sending its next request already, which cancels this timeout.
      if (!this.#keepsAlive) socket.setTimeout(lingerMs)
    })
  }

  /** Turning this off closes the idle connections now, and the others shortly after their responses. */
  keepAlive(isOn: boolean): void {
    this.#keepsAlive = isOn
    if (!isOn) for (const [socket, res] of this.#responses) if (res === null) socket.destroy()
  }
}

const lingerMs = 1000
