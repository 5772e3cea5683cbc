import { ResultSchema } from '@modelcontextprotocol/sdk/types.js'
import type { Outcome } from '../../mcp/calls/call.ts'
import { outcomeError } from '../../mcp/gateway/shared/errors.ts'
import { rpcCodes } from '../../mcp/protocol/json-rpc.ts'
import { catalogDiff, emptyScope, type CatalogScope } from '../../mcp/routing/catalog.ts'
import type { ServerName } from '../../model/ids.ts'
import { logLevels, type LogLevel } from '../../model/log-level.ts'
import { sha256Hex } from '../../std/hash.ts'
import { toJsonText } from '../../std/json-text.ts'
import type { JsonObject } from '../content.ts'
import { isRemote } from '../server/calls.ts'
import { kinds, type Definition, type Entry } from '../server/definition.ts'
import type { Remote } from '../server/remote.ts'
import { Rejection, type RpcError } from '../server/rpc-error.ts'
import { clientRequestTimeoutMs, type Session } from '../session.ts'
import { DirectCalls, type Peer, type Receiver } from './direct-calls.ts'
import { serverOf } from './entries.ts'

/** One start of a proxy. It keeps the definition's entries equal to the server's lists, and forwards their calls unchanged. */
export class ProxyConnection {
  readonly #definition: Definition
  readonly #server: ServerName
  readonly #calls: DirectCalls
  readonly #peers = new Map<Session, Peer>()
  readonly #inFlight = new Set<Promise<unknown>>()
  /** The number of clients that have subscribed to each URI. The proxy subscribes once for all of them. */
  readonly #subscribers = new Map<string, number>()
  readonly #subscriber: Peer
  #lists: CatalogScope | undefined

  constructor(definition: Definition, name: string) {
    const server = name as ServerName
    this.#definition = definition
    this.#server = server
    this.#calls = new DirectCalls({ log: definition.log, onChange: () => this.#followLists() })
    this.#subscriber = {
      clientInfo: definition.serverInfo,
      capabilities: {},
      subscriptions: () => Array.from(this.#subscribers.keys(), (uri) => ({ server, uri })),
      request: () => Promise.reject(new Error('no client can answer')),
      notify({ method, params }) {
        if (method === 'notifications/resources/updated') void definition.resourceUpdated(String(params?.['uri']))
      },
    }
  }

  async start(entry: unknown): Promise<void> {
    const server = serverOf(this.#server, entry, process.env, this.#definition.log)
    if (server === undefined) return
    await this.#calls.servers.start(server).catch(async (error: unknown) => {
      await this.stop()
      throw error
    })
  }

  async stop(): Promise<void> {
    await Promise.allSettled(this.#inFlight)
    await this.#calls.servers.stop()
  }

  async forward(...[method, params, { extra, caller }]: Parameters<Remote['forward']>): Promise<JsonObject> {
    const { client, data, envelope, isFilteredByHost } = caller
    const { signal } = extra
    const receiver: Receiver = {
      request: (request) => extra.sendRequest(request, ResultSchema, { signal, timeout: clientRequestTimeoutMs }),
      notify(message) {
        const isQuiet =
          message.method === 'notifications/message' && !isFilteredByHost && isBelowLevel(message.params, client)
        // A client that has gone away must not fail the call.
        if (!isQuiet) extra.sendNotification(message).catch(() => undefined)
      },
    }
    // With `isolation`, one user's calls must not reach the process of another.
    const user = data && sha256Hex(JSON.stringify(data['id'] ?? data['userId'] ?? data['sub'] ?? data))
    const calling = this.#calls.call({
      server: this.#server,
      method,
      params: toJsonText(params),
      peer: client && this.#peerOf(client),
      envelope: client ? undefined : envelope,
      context: user === undefined ? undefined : { principal: { id: `user:${user}`, roles: [] } },
      receiver,
      signal,
    })
    this.#inFlight.add(calling)
    const outcome = await calling.finally(() => this.#inFlight.delete(calling))
    // The SDK's client drops progress that it reads together with the result.
    if (extra._meta?.progressToken !== undefined) await new Promise((resolve) => setImmediate(resolve))
    return resultOf(outcome, String(extra.requestId))
  }

  async subscribe(uri: string): Promise<() => void> {
    const send = (method: string): Promise<Outcome> =>
      this.#calls.call({ server: this.#server, method, params: toJsonText({ uri }), peer: this.#subscriber })
    resultOf(await send('resources/subscribe'), '')
    this.#subscribers.set(uri, (this.#subscribers.get(uri) ?? 0) + 1)
    return () => {
      const left = (this.#subscribers.get(uri) ?? 1) - 1
      if (left > 0) return void this.#subscribers.set(uri, left)
      this.#subscribers.delete(uri)
      void send('resources/unsubscribe')
    }
  }

  rootsChanged(session: Session): void {
    const peer = this.#peers.get(session)
    if (peer !== undefined) this.#calls.notify(peer, 'notifications/roots/list_changed')
  }

  sessionEnded(session: Session): void {
    const peer = this.#peers.get(session)
    if (peer !== undefined) this.#calls.leave(peer)
    this.#peers.delete(session)
  }

  #peerOf(session: Session): Peer {
    const { sampling, elicitation, roots } = session.clientCapabilities
    const peer = this.#peers.get(session) ?? {
      clientInfo: session.clientInfo,
      capabilities: { sampling, elicitation, roots },
      async request({ method, params }) {
        if (method === 'sampling/createMessage') return session.requestSampling(params as never)
        if (method === 'elicitation/create') return session.requestElicitation(params as never)
        return method === 'roots/list' ? { roots: session.roots } : {}
      },
      notify: () => undefined,
    }
    this.#peers.set(session, peer)
    return peer
  }

  #followLists(): void {
    const definition = this.#definition
    const lists = this.#calls.servers.catalog.servers.get(this.#server) ?? emptyScope
    const diff = this.#lists && catalogDiff(this.#lists, lists)
    // After a restart of the proxy, the earlier entries stay until the server has listed again.
    if (this.#lists === undefined && this.#calls.servers.records[0]?.status !== 'ready') return
    this.#lists = lists
    const entryOf = (listed: JsonObject): Entry<never> => {
      const item = { name: listed['name'], outputSchema: listed['outputSchema'], isRemote: true }
      return { item: item as never, listed, owner: definition }
    }
    definition.unlisted = lists.capabilities['resources'] === undefined ? undefined : entryOf({ name: this.#server })
    for (const kind of kinds) {
      if (diff?.[kind === 'templates' ? 'resources' : kind] === false) continue
      const { entries } = lists[kind === 'templates' ? 'resourceTemplates' : kind]
      const remote = entries.map(({ own, text }) => [own, entryOf(JSON.parse(text) as JsonObject)] as const)
      const added = [...definition[kind]].filter(([, entry]) => !isRemote(entry) && entry.via === undefined)
      definition.replace(kind, [...remote, ...added])
      definition.changed(kind)
    }
  }
}

/** A failure becomes the JSON-RPC error that a node would send. */
function resultOf(outcome: Outcome, traceId: string): JsonObject {
  if (outcome.kind === 'result') return JSON.parse(outcome.result) as JsonObject
  if (outcome.kind === 'cancelled' || outcome.kind === 'left')
    throw new Rejection(rpcCodes.internalError, 'the request was cancelled')
  const error = outcome.kind === 'error' ? outcome.error : outcomeError(outcome.kind, outcome.error, traceId)
  const { code, message, data } = JSON.parse(error) as RpcError
  throw new Rejection(code, message, data)
}

function isBelowLevel(params: JsonObject | undefined, client: Session | undefined): boolean {
  return logLevels.indexOf(params?.['level'] as LogLevel) < logLevels.indexOf(client?.loggingLevel ?? 'info')
}
