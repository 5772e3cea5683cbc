import type { NodeId, ServerRequestId } from '../../../model/ids.ts'
import { isQuestion } from '../../../model/server/questions.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import type { Random } from '../../../std/random.ts'
import { asJsonText, jsonScalarAt, type JsonText } from '../../../std/json/json-text.ts'
import type { Call, CallListener, Flow, Outcome } from '../../calls/call.ts'
import { inputTimeoutMs, withContinuationPart } from '../../calls/stateless.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import {
  capabilityFor,
  emptyObject,
  inputRequired,
  missingCapabilityError,
  objectAt,
  patched,
  textAt,
  withMeta,
} from '../../protocol/modern.ts'
import { isWork } from '../../routing/demand.ts'
import type { Stage } from '../../../std/stage.ts'
import type { Execute } from '../../calls/stages.ts'

/**
 * Turns a legacy server's requests to a stateless client into `input_required` results. The server's call stays open,
 * and keeps its admission slot, until the client's retry brings the input. A retry never starts the call again.
 */
export class SuspendedCalls {
  readonly #options: SuspendedOptions
  readonly #suspended = new Map<string, OpenCall>()

  constructor(options: SuspendedOptions) {
    this.#options = options
  }

  get size(): number {
    return this.#suspended.size
  }

  readonly suspendForInput: Stage<Execute> = (next) => (call, listener, cancelled) => {
    if (call.client === undefined) return next(call, listener, cancelled)
    if (cancelled.aborted) return Promise.resolve({ kind: 'cancelled' })
    const id = call.continuation?.suspended
    return new Promise((resolve, reject) => {
      const round = { call, listener, cancelled, resolve, reject }
      if (id === undefined) return new OpenCall(this.#options, this.#suspended, call).start(next, round)
      const open = this.#suspended.get(id)
      return open === undefined
        ? resolve(invalid('the request that asked for this input has already ended'))
        : open.resume(round)
    })
  }

  stop(): void {
    for (const open of this.#suspended.values()) open.cancel()
  }
}

type SuspendedOptions = {
  readonly node: NodeId
  readonly respond: (serverRequestId: ServerRequestId, response: { result: JsonText } | { error: JsonText }) => void
  /** As `ServerRequests.dismiss`. Without it, the server gets the error. */
  readonly dismiss?: (serverRequestId: ServerRequestId, error: JsonText) => void
  /** As `ServerRequests.redirect`. */
  readonly redirect?: (serverRequestId: ServerRequestId) => boolean
  /** Makes a drain wait for recently suspended calls. */
  readonly unattended: { begin(): void; end(): void }
  readonly clock: Clock
  readonly random: Pick<Random, 'uuid'>
}

/** One request of the client. */
type Round = {
  readonly call: Call
  readonly listener: CallListener
  readonly cancelled: AbortSignal
  readonly resolve: (outcome: Outcome) => void
  readonly reject: (error: unknown) => void
}

const suspendedMax = 4096
/** A stateless client cannot say that it has given up, so a drain waits only this long after the request for input. */
const drainHoldMs = 10_000

class OpenCall implements CallListener {
  readonly #options: SuspendedOptions
  readonly #registry: Map<string, OpenCall>
  readonly #call: Call
  readonly #cancelled = new AbortController()
  #inputs: Map<ServerRequestId, JsonText> | null = null
  /** The inputs that the client has not been asked for yet. */
  #unseen: Set<ServerRequestId> | null = null
  #round: Round | null = null
  #suspension: { readonly id: string; readonly timer: Timer } | null = null
  #drainHold: Timer | null = null
  /** Set if the server finished while the client was away. */
  #outcome: Outcome | null = null
  #flow: Flow | null = null

  constructor(options: SuspendedOptions, registry: Map<string, OpenCall>, call: Call) {
    this.#options = options
    this.#registry = registry
    this.#call = call
  }

  get hasCaller(): boolean {
    return this.#round !== null
  }

  start(next: Execute, round: Round): void {
    this.#attach(round)
    next(this.#call, this, this.#cancelled.signal).then(
      (outcome) => {
        this.#outcome = outcome
        if (outcome.kind === 'result' || outcome.kind === 'error') this.#redirectUnseen()
        if (this.#round !== null) this.#finish(outcome)
      },
      (error: unknown) => {
        this.#round?.reject(error)
        this.cancel()
      },
    )
  }

  resume(round: Round): void {
    this.#unsuspend()
    this.#attach(round)
    for (const serverRequestId of this.#inputs?.keys() ?? []) {
      const result = objectAt(round.call.params, 'inputResponses', serverRequestId)
      if (result === undefined) continue
      this.#inputs?.delete(serverRequestId)
      this.#options.respond(serverRequestId, { result })
    }
    if (this.#outcome === null) this.#suspend()
    else this.#finish(this.#outcome)
  }

  readonly cancel = (): void => this.#abort({ kind: 'cancelled' })

  onEvent(message: JsonText, flow: Flow): void {
    const id = jsonScalarAt(message, 'id')
    const method = jsonScalarAt(message, 'method')
    const params = objectAt(message, 'params') ?? emptyObject
    if (typeof id === 'string') return this.#ask(id as ServerRequestId, method, params)
    if (method === 'notifications/cancelled') {
      const withdrawn = jsonScalarAt(params, 'requestId') as ServerRequestId
      this.#unseen?.delete(withdrawn)
      return void this.#inputs?.delete(withdrawn)
    }
    if (this.#round === null) return
    const { call, listener } = this.#round
    this.#flow = flow
    if (method !== 'notifications/progress' || call === this.#call) return listener.onEvent(message, flow)
    // Each retry has its own progress token.
    const progressToken = textAt(call.params, '_meta', 'progressToken')
    if (progressToken !== undefined)
      listener.onEvent(patched(message, { params: patched(params, { progressToken }) }), flow)
  }

  #ask(serverRequestId: ServerRequestId, method: unknown, params: JsonText): void {
    const capability = capabilityFor(method)
    const isDeclared =
      capability !== undefined && objectAt(this.#call.client?.capabilities ?? emptyObject, capability) !== undefined
    if (capability === undefined || !isWork(this.#call.method) || this.#cancelled.signal.aborted) {
      // A server takes "Method not found" for a client that can never answer, and may then act without asking.
      if (isDeclared && isQuestion(String(method))) return this.#dismiss(serverRequestId, cannotAnswerNow)
      return this.#options.respond(serverRequestId, { error: unknownMethod })
    }
    const modern = withMeta(patched(params, { elicitationId: undefined, task: undefined }), {
      progressToken: undefined,
    })
    this.#unseen ??= new Set()
    this.#unseen.add(serverRequestId)
    this.#inputs ??= new Map()
    this.#inputs.set(serverRequestId, asJsonText(`{"method":${JSON.stringify(method)},"params":${modern}}`))
    if (!isDeclared) return this.#abort({ kind: 'error', error: missingCapabilityError({ [capability]: {} }) })
    // Requests that the server sends together go out in one result.
    setImmediate(() => this.#suspend())
  }

  #dismiss(serverRequestId: ServerRequestId, error: JsonText): void {
    const { dismiss, respond } = this.#options
    if (dismiss) dismiss(serverRequestId, error)
    else respond(serverRequestId, { error })
  }

  /** The server has finished this call without these inputs, so it probably needs them for another. */
  #redirectUnseen(): void {
    if (this.#unseen === null) return
    for (const id of this.#unseen) if (this.#options.redirect?.(id) === true) this.#inputs?.delete(id)
  }

  #suspend(): void {
    if (this.#round === null || !this.#inputs?.size) return
    if (this.#registry.size >= suspendedMax)
      return this.#abort(invalid(`${suspendedMax} calls already wait for input on node ${this.#options.node}`))
    const id = this.#options.random.uuid()
    this.#unseen = null
    this.#registry.set(id, this)
    this.#options.unattended.begin()
    this.#drainHold = this.#options.clock.after(drainHoldMs, () => this.#releaseDrain())
    this.#suspension = { id, timer: this.#options.clock.after(inputTimeoutMs, this.cancel) }
    this.#flow?.release()
    this.#reply(withContinuationPart({ kind: 'result', result: inputRequired(this.#inputs) }, 'suspended', id))
  }

  #unsuspend(): void {
    if (this.#suspension === null) return
    this.#suspension.timer.cancel()
    this.#registry.delete(this.#suspension.id)
    this.#suspension = null
    this.#releaseDrain()
  }

  #releaseDrain(): void {
    if (this.#drainHold === null) return
    this.#drainHold.cancel()
    this.#drainHold = null
    this.#options.unattended.end()
  }

  #attach(round: Round): void {
    this.#round = round
    round.cancelled.addEventListener('abort', this.cancel)
  }

  #reply(outcome: Outcome): void {
    this.#round?.cancelled.removeEventListener('abort', this.cancel)
    this.#round?.resolve(withContinuationPart(outcome, 'node', this.#options.node))
    this.#round = null
  }

  #abort(outcome: Outcome): void {
    this.#cancelled.abort()
    this.#unsuspend()
    this.#finish(outcome)
  }

  #finish(outcome: Outcome): void {
    for (const serverRequestId of this.#inputs?.keys() ?? []) this.#dismiss(serverRequestId, noInput)
    this.#inputs = null
    this.#reply(outcome)
  }
}

const noInput = rpcError(rpcCodes.internalError, 'the client did not provide the input')

function invalid(message: string): Outcome {
  return { kind: 'error', error: rpcError(rpcCodes.invalidParams, message) }
}

const unknownMethod = rpcError(rpcCodes.methodNotFound, 'Method not found')
const cannotAnswerNow = rpcError(
  rpcCodes.invalidRequest,
  'a stateless client can provide input only while it calls a tool, reads a resource or gets a prompt',
)
