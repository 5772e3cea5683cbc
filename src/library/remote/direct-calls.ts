/**
 * `connectServers` and proxies call MCP servers without a node. They reuse the node's code for connections, which
 * expects a gateway and replicated sessions. `DirectCalls` stands in for both, and passes a server's requests on to the
 * right client.
 */
import type { Call, CallListener, Outcome } from '../../mcp/calls/call.ts'
import { makeCallIds } from '../../mcp/calls/call-ids.ts'
import { continuationMember, continuationOf } from '../../mcp/calls/stateless.ts'
import { rpcCodes, rpcError } from '../../mcp/protocol/json-rpc.ts'
import type { ClientEnvelope } from '../../mcp/protocol/modern.ts'
import { latestSessionRevision } from '../../mcp/protocol/revisions.ts'
import type { ClientSession } from '../../mcp/upstream/server/upstream.ts'
import { realPrograms } from '../../mcp/upstream/real-programs.ts'
import type { RootsProviders } from '../../mcp/upstream/connection/roots.ts'
import { Upstreams } from '../../mcp/upstream/upstreams.ts'
import type { ServerName, ServerRequestId, SessionId } from '../../model/ids.ts'
import { describeError } from '../../model/operating-error.ts'
import { LocalReplicas } from '../../replica/local-replicas.ts'
import { realClock } from '../../std/clock.ts'
import { toJsonText, type JsonText } from '../../std/json/json-text.ts'
import type { Log } from '../../std/log/log.ts'
import { Random } from '../../std/random.ts'
import type { JsonObject } from '../content.ts'
import { packageVersion } from '../version.ts'
import { localNode, ServerSet, type ServerSetOptions } from './server-set.ts'

export type ServerMessage = { readonly method: string; readonly params?: JsonObject }

/** Receives what a server sends besides a result. */
export type Receiver = {
  request(message: ServerMessage): Promise<unknown>
  notify(message: ServerMessage): void
}

/** A client with a session. The server's `isolation` decides whether it gets a connection of its own. */
export type Peer = Receiver & {
  readonly clientInfo: object
  readonly capabilities: object
  readonly subscriptions?: () => ClientSession['subscriptions']
}

export type DirectCall = {
  readonly server: ServerName
  readonly method: string
  readonly params: JsonText
  /** A client with a session gives `peer`, and a stateless client gives `envelope`. Both may be absent. */
  readonly peer?: Peer | undefined
  readonly envelope?: ClientEnvelope | undefined
  readonly context?: Call['context'] | undefined
  readonly receiver?: Receiver | undefined
  readonly signal?: AbortSignal | undefined
  readonly timeoutMs?: number | undefined
}

export class DirectCalls {
  readonly servers: ServerSet
  readonly #upstreams: Upstreams
  readonly #nextId = makeCallIds(localNode, 0)
  readonly #ids = new Map<Peer, SessionId>()
  readonly #sessions = new Map<SessionId, Joined>()

  constructor({ log, hasAuthentication, ...options }: DirectCallsOptions) {
    const ports = { node: localNode, log, clock: realClock, random: new Random(Date.now()) }
    const find = (id: SessionId): ClientSession | undefined => this.#sessions.get(id)?.record
    const all = (): Joined['record'][] => Array.from(this.#sessions.values(), ({ record }) => record)
    const sessions = { find, all, seek: async (id: SessionId) => find(id) }
    this.#upstreams = new Upstreams({
      ...ports,
      generation: 0,
      programs: realPrograms(null),
      version: packageVersion(),
      sessions,
    })
    this.servers = new ServerSet({
      ...options,
      replicas: (onStatus) =>
        new LocalReplicas({
          ...ports,
          upstreams: this.#upstreams,
          providers: () => ({ hasAuthentication }),
          onStatus,
          notifySession: (id, { message }) => this.#deliver(message, this.#sessions.get(id)?.peer),
        }),
    })
  }

  /**
   * Sends one request. If a result for a stateless client asks for input, this gets the input from the receiver and
   * repeats the request. It rejects only if the receiver fails to give that input.
   */
  async call(request: DirectCall): Promise<Outcome> {
    const {
      server,
      method,
      peer,
      envelope,
      context,
      receiver = peer,
      signal = new AbortController().signal,
      timeoutMs = null,
    } = request
    if (signal.aborted) return { kind: 'cancelled' }
    const listener: CallListener = { hasCaller: true, onEvent: (message) => this.#deliver(message, receiver) }
    const joined = peer && this.#join(peer)
    const isContinued = joined?.pins.has(server) === true
    let round: Pick<Call, 'params' | 'continuation'> = { params: request.params }
    for (let count = 0; count < roundsMax; count += 1) {
      const id = this.#nextId()
      const origin = joined
        ? { session: joined.record.id, requestId: toJsonText(id), isKept: false, isContinued }
        : null
      const call = {
        id,
        server,
        method,
        timeoutMs,
        origin,
        ...round,
        ...(envelope && { client: envelope }),
        ...(context && { context }),
      }
      const outcome = await this.servers.replicas.call(call, listener, signal)
      if (outcome.kind !== 'result') return outcome
      joined?.pins.set(server, localNode)
      if (envelope === undefined) return outcome
      const {
        resultType,
        inputRequests = {},
        requestState,
        [continuationMember]: _,
        ...result
      } = JSON.parse(outcome.result) as JsonObject
      if (resultType !== 'input_required') return { kind: 'result', result: toJsonText(result) }
      const answers = Object.entries(inputRequests as Record<string, ServerMessage>).map(
        async ([key, message]) => [key, await receiver?.request(message)] as const,
      )
      const inputResponses = Object.fromEntries(await Promise.all(answers))
      const params = toJsonText({ ...(JSON.parse(request.params) as JsonObject), inputResponses, requestState })
      round = { params, continuation: continuationOf(outcome.result) }
    }
    return {
      kind: 'error',
      error: rpcError(rpcCodes.internalError, `server ${server} asked for input ${roundsMax} times`),
    }
  }

  /** Passes a client's notification to the connections that it has for itself. */
  notify(peer: Peer, method: string): void {
    const id = this.#ids.get(peer)
    if (id !== undefined)
      this.servers.replicas.sendControl(id, { kind: 'notification', server: null, method, params: null })
  }

  leave(peer: Peer): void {
    const id = this.#ids.get(peer)
    if (id === undefined) return
    this.#ids.delete(peer)
    this.#sessions.delete(id)
    this.servers.replicas.sessionsEnded([id])
  }

  #join(peer: Peer): Joined {
    const id = this.#ids.get(peer) ?? (this.#nextId() as string as SessionId)
    const known = this.#sessions.get(id)
    if (known !== undefined) return known
    const pins: Joined['pins'] = new Map()
    const record = {
      id,
      path: '',
      protocolVersion: latestSessionRevision,
      clientInfo: toJsonText(peer.clientInfo),
      capabilities: toJsonText(peer.capabilities),
      idleMs: dayMs,
      level: null,
      pins,
      get subscriptions() {
        return peer.subscriptions?.() ?? []
      },
    }
    const joined = { peer, record, pins }
    this.#ids.set(peer, id)
    this.#sessions.set(id, joined)
    return joined
  }

  #deliver(text: JsonText, receiver: Receiver | undefined): void {
    const { id, method, params } = JSON.parse(text) as ServerMessage & { id?: ServerRequestId }
    const message = { method, ...(params && { params }) }
    if (id === undefined) return receiver?.notify(message)
    const { serverRequests } = this.#upstreams
    const ask = async (): Promise<JsonText> => {
      if (receiver === undefined) throw new Error(`no client can answer ${method}`)
      return toJsonText((await receiver.request(message)) ?? {})
    }
    ask().then(
      (result) => serverRequests.respond(id, { result }),
      (error: unknown) => serverRequests.respond(id, { error: rpcError(rpcCodes.internalError, describeError(error)) }),
    )
  }
}

type Joined = {
  readonly peer: Peer
  readonly record: ClientSession & { readonly id: SessionId }
  /** The servers that have returned a result to this client. */
  readonly pins: Map<ServerName, typeof localNode>
}

const roundsMax = 100
const dayMs = 86_400_000

type DirectCallsOptions = Omit<ServerSetOptions, 'replicas'> &
  Pick<RootsProviders, 'hasAuthentication'> & { readonly log: Log }
