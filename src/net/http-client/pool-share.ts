/**
 * Connection pools that all servers of one origin share, so that a thousand servers behind one host do not keep
 * thousands of idle connections.
 *
 * A pool has no limit and no queue: a request that finds no idle connection opens one. Each user instead holds a share,
 * which limits and queues its own requests. A server that never responds therefore delays no other.
 *
 * Users share a pool only if they would open identical connections. In particular, a user with an address guard never
 * gets a connection that was opened without that guard, and nobody gets one that was opened with another's client
 * certificate.
 */
import type { IncomingHttpHeaders } from 'node:http'
import type { LookupFunction } from 'node:net'
import { ChurningMap } from '../../std/churning-map.ts'
import { sha256Hex } from '../../std/hash.ts'
import { sharedLookup } from '../../std/os/shared-lookup.ts'
import { clientError } from './client-error.ts'
import { DirectPool } from './direct-pool.ts'
import { openPool, withStreams } from './http-pool.ts'
import { proxyFor } from './proxy-settings.ts'
import type { Controller, OutgoingRequest, ResponseHandler, Sender } from './sender.ts'
import { presenting, type ClientTls } from './trust.ts'

/** Everything that decides how a connection is opened, apart from the proxy settings. */
export type PoolKey = {
  readonly origin: string
  /** A `Host` header that replaces the origin's. TLS sends this name, and checks the certificate against it. */
  readonly host: string | undefined
  /** A DNS lookup that may refuse a host, also behind a proxy. */
  readonly guard: LookupFunction | undefined
  readonly connectTimeoutMs: number
  readonly tls?: ClientTls | undefined
  /** How long a connection may be idle if the server does not say. Default: 4 s. */
  readonly keepAliveMs?: number
  /** Its requests have streamed bodies. undici sends each on a new connection. */
  readonly isStreaming?: true
}

export class PoolShare implements Sender {
  readonly #pool: SharedPool
  readonly #requestsMax: () => number
  readonly #running = new ChurningMap<number, SharedRequest>()
  readonly #waiting = new Set<SharedRequest>()
  #nextId = 0
  #isStarting = false
  #isDestroyed = false

  /** Requests beyond `requestsMax` wait for an earlier one of this share. */
  constructor(key: PoolKey, requestsMax: () => number) {
    this.#pool = joinPool(key)
    this.#requestsMax = requestsMax
  }

  dispatch(outgoing: OutgoingRequest, handler: ResponseHandler): void {
    if (this.#isDestroyed) return handler.onResponseError(null, clientError('client closed'))
    const request = new SharedRequest(this.#nextId++, outgoing, handler, this.#onEnded)
    if (this.#running.size < this.#requestsMax()) this.#start(request)
    else this.#waiting.add(request)
  }

  /** Fails the requests of this share. The pool closes with its last share. */
  async destroy(): Promise<void> {
    if (this.#isDestroyed) return
    this.#isDestroyed = true
    const requests = [...this.#running.values(), ...this.#waiting]
    this.#waiting.clear()
    for (const request of requests) request.abort(clientError('client closed'))
    await this.#pool.leave()
  }

  get isIdle(): boolean {
    return this.#running.size + this.#waiting.size === 0
  }

  #start(request: SharedRequest): void {
    this.#running.set(request.id, request)
    this.#pool.sender.dispatch(request.outgoing, request)
  }

  readonly #onEnded = (id: number): void => {
    this.#running.delete(id)
    // An invalid request ends while it starts, and a queue of those must not recurse.
    if (this.#waiting.size === 0 || this.#isStarting) return
    this.#isStarting = true
    for (const request of this.#waiting) {
      if (this.#running.size >= this.#requestsMax()) break
      this.#waiting.delete(request)
      this.#start(request)
    }
    this.#isStarting = false
  }
}

/** Passes a response on, and tells the share when it has ended. */
class SharedRequest implements ResponseHandler {
  readonly id: number
  readonly outgoing: OutgoingRequest
  readonly #onEnded: (id: number) => void
  /** Null once the request has ended. */
  #handler: ResponseHandler | null
  #controller: Controller | null = null

  constructor(id: number, outgoing: OutgoingRequest, handler: ResponseHandler, onEnded: (id: number) => void) {
    this.id = id
    this.outgoing = outgoing
    this.#handler = handler
    this.#onEnded = onEnded
  }

  abort(error: Error): void {
    this.#controller?.abort(error)
    this.onResponseError(this.#controller, error)
  }

  onRequestStart(controller: Controller): void {
    this.#controller = controller
    if (this.#handler === null) controller.abort(clientError('client closed'))
    else this.#handler.onRequestStart(controller)
  }

  onResponseStart(controller: Controller, status: number, headers: IncomingHttpHeaders): void {
    this.#handler?.onResponseStart(controller, status, headers)
  }

  onResponseData(controller: Controller, chunk: Buffer): void {
    this.#handler?.onResponseData(controller, chunk)
  }

  onResponseEnd(): void {
    const handler = this.#end()
    try {
      handler?.onResponseEnd()
    } catch (error) {
      handler?.onResponseError(this.#controller, error as Error)
    }
  }

  onResponseError(controller: Controller | null, error: Error): void {
    this.#end()?.onResponseError(controller, error)
  }

  #end(): ResponseHandler | null {
    const handler = this.#handler
    this.#handler = null
    if (handler !== null) this.#onEnded(this.id)
    return handler
  }
}

type SharedPool = { readonly sender: Sender; shares: number; leave(): Promise<void> }

/** By lookup function, and then by the rest of the key. */
const pools = new WeakMap<LookupFunction, Map<string, SharedPool>>()

function joinPool({ origin, host, guard, connectTimeoutMs, tls, keepAliveMs, isStreaming }: PoolKey): SharedPool {
  const lookup = guard ?? sharedLookup
  const named = pools.get(lookup) ?? new Map<string, SharedPool>()
  const proxy = proxyFor(origin, process.env)
  const name = JSON.stringify([
    origin,
    host,
    connectTimeoutMs,
    keepAliveMs,
    isStreaming,
    proxy,
    tls && sha256Hex(JSON.stringify(tls)),
  ])
  const options = {
    connect: { timeout: connectTimeoutMs, lookup, ...presenting(tls) },
    headersTimeout: 0,
    bodyTimeout: 0,
    ...(keepAliveMs !== undefined && { keepAliveTimeout: keepAliveMs }),
    ...(isStreaming && { pipelining: 0 }),
  }
  const pool: SharedPool = named.get(name) ?? {
    sender:
      proxy === null && !isStreaming
        ? new DirectPool({ origin, host, lookup, connectTimeoutMs, keepAliveMs, ...tls })
        : withStreams(openPool(origin, options, process.env, guard)),
    shares: 0,
    async leave() {
      pool.shares -= 1
      if (pool.shares > 0) return
      named.delete(name)
      await pool.sender.destroy()
    },
  }
  pool.shares += 1
  pools.set(lookup, named.set(name, pool))
  return pool
}
