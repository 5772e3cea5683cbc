import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'

/** The connections without a request in progress, so that a node that is short of descriptors can close one for a new client. */
export class IdleConnections {
  /** By the client's address, which a TLS socket shares with its connection. The one that has been idle longest comes first. */
  readonly #idle = new Map<string, Socket>()
  readonly #requests = new WeakMap<Socket, number>()

  opened(socket: Socket): void {
    const key = keyOf(socket)
    this.#idle.set(key, socket)
    socket.once('close', () => this.#idle.delete(key))
  }

  serving(res: ServerResponse): void {
    const { socket } = res.req
    const key = keyOf(socket)
    this.#idle.delete(key)
    this.#requests.set(socket, (this.#requests.get(socket) ?? 0) + 1)
    res.once('finish', () => {
      const left = (this.#requests.get(socket) ?? 1) - 1
      this.#requests.set(socket, left)
      if (left === 0 && !socket.destroyed) this.#idle.set(key, socket)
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
