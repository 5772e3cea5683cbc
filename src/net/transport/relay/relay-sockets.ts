/**
 * The sockets of relays: the probe of a direct path, and both ends of a tunnel. A tunnel is `CONNECT NODE` with a
 * ticket, inside TLS with a member's key. Each has connections of its own, so a relayed snapshot queues behind no lane
 * of the relay. The relay reads only as fast as the other side accepts, and so buffers one read in each direction.
 *
 * A target that calls back sends `CONNECT RELAY` with the ticket of the `relay-callback`, which works once. It gets no
 * answer: the next bytes are the dialer's.
 */
import { connect, type Socket } from 'node:net'
import { parseAddress } from '../../../model/addresses.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { Clock } from '../../../std/clock.ts'
import { openFiles } from '../../../std/os/open-files.ts'
import { sharedLookup } from '../../../std/os/shared-lookup.ts'
import type { LinkKey } from '../../identity/link-keys.ts'
import { connectLink, tlsFailureOf } from '../link-tls.ts'
import type { RelayOffer } from './ports.ts'
import type { RelayGrants } from './relay-grants.ts'

export type TunnelRequest = { readonly socket: Socket; readonly target: NodeId; readonly ticket: string }

export const ticketHeader = 'quorate-ticket'
const established = 'HTTP/1.1 200 OK\r\n\r\n'
/** For the relay's connection to the target. The dialer allows twice as long, for both connections. */
const connectMs = 2500
/** A callback takes three round trips, where a connection takes one. */
const callbackMs = 4000

export class RelaySockets {
  readonly #clock: Clock
  readonly #sockets = new Set<Socket>()
  /** The tunnels that wait for their target to call back, by ticket. */
  readonly #callbacks = new Map<string, (socket: Socket | null) => void>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** A listener that refuses the key has been reached too. */
  async probe(address: string, key: LinkKey, timeoutMs: number): Promise<boolean> {
    if (parseAddress(address) === undefined) return false
    const socket = connectLink(address, key)
    let isKeyRefused = false
    socket.once('error', (error) => (isKeyRefused = tlsFailureOf(error) === 'wrong-key'))
    const isSecured = (await this.#first(socket, 'secureConnect', timeoutMs)) !== null
    socket.destroy()
    return isSecured || isKeyRefused
  }

  /** Resolves with a socket that leads to the target's listener, or with null whatever has failed. */
  async open(relayAddress: string, key: LinkKey, offer: RelayOffer): Promise<Socket | null> {
    if (parseAddress(relayAddress) === undefined) return null
    const socket = connectLink(relayAddress, key)
    socket.write(connectRequest(offer))
    // The answer is one TLS record, and the target is silent until it is spoken to.
    const answer = await this.#first(socket, 'data', 2 * connectMs)
    if (String(answer?.[0]) === established && !socket.destroyed) return socket
    socket.destroy()
    return null
  }

  /** Resolves with a socket on which the dialer of a tunnel speaks next, or with null. */
  async callBack(relayAddress: string, key: LinkKey, request: Omit<TunnelRequest, 'socket'>): Promise<Socket | null> {
    if (parseAddress(relayAddress) === undefined || !openFiles().take('work')) return null
    const socket = connectLink(relayAddress, key)
    socket.write(connectRequest(request))
    return (await this.#first(socket, 'secureConnect', callbackMs)) && socket
  }

  /** Joins the request's socket to the one that `reachTarget` gives. Returns false if the request is refused. */
  serve(
    { socket, target, ticket }: TunnelRequest,
    grants: RelayGrants,
    reachTarget: () => Promise<Socket | null>,
  ): boolean {
    if (!openFiles().take('work')) return false
    const release = grants.admit(target, ticket, { close: () => socket.destroy() })
    if (release === null) return false
    socket.once('close', release)
    void reachTarget().then((onward) => {
      if (onward === null || onward.destroyed || socket.destroyed) {
        onward?.destroy()
        return void socket.destroy()
      }
      socket.once('close', () => onward.destroy())
      onward.once('close', () => socket.destroySoon())
      socket.write(established)
      socket.pipe(onward).pipe(socket)
    })
    return true
  }

  /** `address` is what the target has advertised on its own link. */
  async dial(address: string): Promise<Socket | null> {
    const listener = parseAddress(address)
    if (listener === undefined) return null
    const socket = connect({ ...listener, lookup: sharedLookup, noDelay: true })
    return (await this.#first(socket, 'connect', connectMs)) && socket
  }

  awaitCallback(ticket: string): Promise<Socket | null> {
    return new Promise((resolve) => {
      const end = (socket: Socket | null): void => {
        this.#callbacks.delete(ticket)
        timer.cancel()
        resolve(socket)
      }
      const timer = this.#clock.after(callbackMs, () => end(null))
      this.#callbacks.set(ticket, end)
    })
  }

  /** Returns false if no tunnel waits for this ticket. */
  takeCallback({ socket, ticket }: TunnelRequest): boolean {
    const end = this.#callbacks.get(ticket)
    end?.(socket)
    return end !== undefined
  }

  close(): void {
    for (const end of this.#callbacks.values()) end(null)
    for (const socket of this.#sockets) socket.destroy()
  }

  /** Takes charge of a new socket. Resolves with the event's arguments, or with null if the socket closes first. */
  #first(socket: Socket, event: string, timeoutMs: number): Promise<unknown[] | null> {
    this.#sockets.add(socket)
    const timer = this.#clock.after(timeoutMs, () => socket.destroy())
    return new Promise((resolve) => {
      socket.on('error', () => socket.destroy())
      socket.once(event, (...values: unknown[]) => {
        timer.cancel()
        resolve(values)
      })
      socket.once('close', () => {
        timer.cancel()
        this.#sockets.delete(socket)
        resolve(null)
      })
    })
  }
}

function connectRequest({ target, ticket }: Omit<TunnelRequest, 'socket'>): string {
  return `CONNECT ${target} HTTP/1.1\r\nhost: ${target}\r\n${ticketHeader}: ${ticket}\r\n\r\n`
}
