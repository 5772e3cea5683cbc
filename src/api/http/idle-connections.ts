import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'

/**
 * The connections without a request in progress, so that a node that is short of descriptors can close one for a new
 * client.
 */
export class IdleConnections {
  /**
   * By the client's address, which a TLS socket shares with its connection. The one that has been idle longest comes
   * first.
   */
  readonly #idle = new Map<string, Socket>()
  readonly #requests = new WeakMap<Socket, { readonly key: string; count: number }>()

  opened(socket: Socket): void {
    const key = keyOf(socket)
    this.#idle.set(key, socket)
    socket.once('close', () => this.#idle.delete(key))
  }

  serving(res: ServerResponse): void {
    const { socket } = res.req
    const requests = this.#requests.get(socket) ?? { key: keyOf(socket), count: 0 }
    this.#requests.set(socket, requests)
    this.#idle.delete(requests.key)
    requests.count += 1
    res.on('finish', () => {
      requests.count -= 1
      if (requests.count === 0 && !socket.destroyed) this.#idle.set(requests.key, socket)
    })
  }

  /** Returns false if none is idle. */
  closeOldest(): boolean {
    for (const [key, socket] of this.#idle) {
      this.#idle.delete(key)
      if (socket.destroyed) continue
      socket.destroy()
      return true
    }
    return false
  }
}

const keyOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`
