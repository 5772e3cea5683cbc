import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Clock } from '../../std/clock.ts'
import type { Log } from '../../std/log/log.ts'
import type { LaneSender } from './lane-sender.ts'
import { decodeRpcMessage, encodeRpcMessage } from './rpc-codec.ts'
import type { RpcMessage } from './rpc-codec.ts'

/**
 * Requests between the features of two nodes. A request is delivered at most once. Inputs and outputs are JSON values
 * or a Uint8Array, up to the lane's frame size. Peers have proven the cluster secret, so their values are not validated
 * again.
 */
export type Rpc = {
  handle<Input, Output>(method: RpcMethod<Input, Output>, handler: RpcHandler<Input, Output>): void
  /**
   * `node` may be this node. Rejects with the handler's OperatingError; with `server-unavailable`, `overloaded` or
   * `too-large` if the handler certainly did not run; and with `outcome-unknown` or `cancelled` if it may have run. It
   * waits briefly for a link that is still opening, within `timeoutMs`.
   */
  request<Input, Output>(
    node: NodeId,
    method: RpcMethod<Input, Output>,
    input: Input,
    options?: RpcOptions,
  ): Promise<Output>
}

/**
 * Declare one as `const readLogs: RpcMethod<Query, Lines> = { name: 'servers.logs' }`. `types` exists only for
 * inference.
 */
export type RpcMethod<Input, Output> = { readonly name: string; readonly types?: (input: Input) => Output }

/** `signal` aborts when the requester cancels, times out or disconnects. */
export type RpcHandler<Input, Output> = (
  input: Input,
  request: { readonly from: NodeId; readonly signal: AbortSignal },
) => Output | Promise<Output>

export type RpcOptions = { readonly timeoutMs?: number; readonly signal?: AbortSignal }

export type PeerRpcOptions = {
  readonly node: NodeId
  readonly sender: LaneSender
  /** Resolves within `limitMs`, whether or not the link has opened. Null if there is no link to wait for. */
  readonly awaitLink?: (peer: NodeId, limitMs: number, signal: AbortSignal) => Promise<void> | null
  /** Called when a request has been sent. */
  readonly requested?: (node: NodeId) => void
  readonly clock: Clock
  readonly log: Log
}

type Response = Extract<RpcMessage, { kind: 'rpc-result' | 'rpc-error' }>
type Pending = { readonly node: NodeId; settle(response: Response): void }

const pendingMax = 16_384
const defaultTimeoutMs = 5000
const retrySoon = { retry: 'after', retryAfterMs: 1000 } as const

export class PeerRpc implements Rpc {
  readonly #options: PeerRpcOptions
  readonly #handlers = new Map<string, RpcHandler<never, unknown>>()
  readonly #pending = new Map<number, Pending>()
  readonly #serving = new Map<NodeId, Map<number, AbortController>>()
  #awaitingLinks = 0
  #lastId = 0
  #isStopped = false

  constructor(options: PeerRpcOptions) {
    this.#options = options
  }

  handle<Input, Output>(method: RpcMethod<Input, Output>, handler: RpcHandler<Input, Output>): void {
    this.#handlers.set(method.name, handler)
  }

  request<Input, Output>(
    node: NodeId,
    { name }: RpcMethod<Input, Output>,
    input: Input,
    { timeoutMs = defaultTimeoutMs, signal = new AbortController().signal }: RpcOptions = {},
  ): Promise<Output> {
    const { awaitLink, clock } = this.#options
    const opening = this.#awaitingLinks < pendingMax ? awaitLink?.(node, timeoutMs / 2, signal) : null
    if (!opening) return this.#request(node, name, input, { timeoutMs, signal })
    const deadline = clock.monotonic() + timeoutMs
    this.#awaitingLinks += 1
    return opening.then(() => {
      this.#awaitingLinks -= 1
      const remainingMs = Math.ceil(Math.max(timeoutMs / 2, deadline - clock.monotonic()))
      return this.#request(node, name, input, { timeoutMs: remainingMs, signal })
    })
  }

  #request<Output>(
    node: NodeId,
    name: string,
    input: unknown,
    { timeoutMs, signal }: Required<RpcOptions>,
  ): Promise<Output> {
    return new Promise((resolve, reject) => {
      const cancelled = (): OperatingError => new OperatingError('cancelled', `${name} on node ${node} was cancelled`)
      if (signal.aborted) throw cancelled()
      if (this.#pending.size >= pendingMax)
        throw new OperatingError('overloaded', `${pendingMax} requests to other nodes are already pending`, retrySoon)
      const id = (this.#lastId += 1)
      const failure = this.#send(node, { kind: 'rpc-request', id, method: name, value: input })
      if (failure !== null) throw failure
      this.#options.requested?.(node)

      const abandon = (error: OperatingError): void => {
        settle({ kind: 'rpc-error', id, error })
        this.#send(node, { kind: 'rpc-cancel', id })
      }
      const onAbort = (): void => abandon(cancelled())
      const timer = this.#options.clock.after(timeoutMs, () =>
        abandon(new OperatingError('outcome-unknown', `node ${node} did not answer ${name} within ${timeoutMs} ms`)),
      )
      const settle = (response: Response): void => {
        this.#pending.delete(id)
        timer.cancel()
        signal.removeEventListener('abort', onAbort)
        if (response.kind === 'rpc-result') resolve(response.value as Output)
        else reject(response.error)
      }
      signal.addEventListener('abort', onAbort)
      this.#pending.set(id, { node, settle })
    })
  }

  /** Returns false if the frame is malformed. */
  receive(peer: NodeId, type: number, payload: Uint8Array): boolean {
    const message = decodeRpcMessage(type, payload)
    if (message !== null) this.#deliver(peer, message)
    return message !== null
  }

  peerClosed(peer: NodeId): void {
    for (const [id, pending] of this.#pending) {
      if (pending.node !== peer) continue
      const error = new OperatingError('outcome-unknown', `the link to node ${peer} closed before it answered`)
      pending.settle({ kind: 'rpc-error', id, error })
    }
    for (const controller of this.#serving.get(peer)?.values() ?? []) controller.abort()
    this.#serving.delete(peer)
  }

  stop(): void {
    this.#isStopped = true
    for (const { node } of this.#pending.values()) this.peerClosed(node)
    for (const node of this.#serving.keys()) this.peerClosed(node)
  }

  #deliver(from: NodeId, message: RpcMessage): void {
    if (message.kind === 'rpc-request') return void this.#serve(from, message)
    if (message.kind === 'rpc-cancel') return this.#serving.get(from)?.get(message.id)?.abort()
    const pending = this.#pending.get(message.id)
    if (pending?.node === from) pending.settle(message)
  }

  async #serve(from: NodeId, { id, method, value }: RpcMessage & { kind: 'rpc-request' }): Promise<void> {
    const { node, log } = this.#options
    const controller = new AbortController()
    const serving = this.#serving.get(from) ?? new Map<number, AbortController>()
    this.#serving.set(from, serving.set(id, controller))
    // After a disconnect the id may belong to a request of the peer's next process.
    const respond = (response: Response): OperatingError | null =>
      controller.signal.aborted ? null : this.#send(from, response)
    try {
      const handler = this.#isStopped ? undefined : this.#handlers.get(method)
      if (handler === undefined)
        throw new OperatingError('server-unavailable', `node ${node} is not serving ${method}`, retrySoon)
      const failure = respond({
        kind: 'rpc-result',
        id,
        value: await handler(value as never, { from, signal: controller.signal }),
      })
      if (failure !== null)
        throw new OperatingError('outcome-unknown', `cannot return the result of ${method}: ${failure.message}`)
    } catch (cause) {
      const isExpected = cause instanceof OperatingError
      if (!isExpected) log.error('rpc-failed', { method, peer: from, error: cause })
      const error = isExpected ? cause : new OperatingError('internal', `${method} failed; see the log of node ${node}`)
      respond({ kind: 'rpc-error', id, error })
    } finally {
      serving.delete(id)
    }
  }

  /** Returns why the message was not sent, or null. */
  #send(to: NodeId, message: RpcMessage): OperatingError | null {
    const { node, sender } = this.#options
    if (this.#isStopped)
      return new OperatingError('server-unavailable', 'this node is stopping', { retry: 'elsewhere' })
    if (to === node) {
      queueMicrotask(() => this.#deliver(node, message))
      return null
    }
    if (!sender.isOpen(to)) return new OperatingError('server-unavailable', `node ${to} is unreachable`, retrySoon)
    const frame = encodeRpcMessage(message)
    if (frame.payload.length > sender.payloadBytesMax)
      return new OperatingError('too-large', `a message between nodes is limited to ${sender.payloadBytesMax} bytes`)
    if (!('value' in message)) sender.send(to, frame)
    else if (!sender.sendWithin(to, frame))
      return new OperatingError('overloaded', `the send queue for node ${to} is full`, retrySoon)
    return null
  }
}
