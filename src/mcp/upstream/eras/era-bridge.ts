/**
 * MCP has two eras: the legacy one with sessions, and the modern one, which is stateless. A client of either era can
 * call a server of either. For one server, this file compares the two eras for each call, and picks the translation
 * that it needs.
 */
import type { SessionId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { jsonElements, jsonScalarAt, sliceJson, type JsonText } from '../../../std/json/json-text.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { Call, CallListener, Outcome, Upstreams } from '../../calls/call.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { headerParamsOf, paramHeaders, standardHeaders, type HeaderParam } from '../../protocol/modern-headers.ts'
import {
  emptyObject,
  modernCodes,
  objectAt,
  patched,
  taskMethods,
  tasksExtension,
  textAt,
  withEnvelope,
  type ClientEnvelope,
} from '../../protocol/modern.ts'
import { toolNameOf } from '../../routing/demand.ts'
import { refreshListMethod } from '../listings/listings.ts'
import { withoutQuestions } from '../connection/answer-abilities.ts'
import { nodeIdentity } from '../connection/handshake.ts'
import { withRootsCapability } from '../connection/roots.ts'
import type { ServerOptions } from '../server/server-upstreams.ts'
import type { ClientSession } from '../server/upstream.ts'
import type { EraLinks } from './era-links.ts'
import { runInputRounds, undeliveredInput } from './input-rounds.ts'
import { PooledCalls } from './pooled-calls.ts'
import { asksForTask, requiresTask, runAsTask } from './required-tasks.ts'
import { errorCodeOf } from '../../protocol/server-messages.ts'
import { emulatedMethods } from './session-emulator.ts'
import { sendWithRoots } from './node-roots.ts'
import { hasWrappedSchema, withWrappedOutput } from '../../protocol/structured-output.ts'
import { modernRevision } from '../../protocol/revisions.ts'
import { editResult } from '../../protocol/results.ts'
import { wholeParams } from '../../calls/large-params.ts'
import type { Sharing } from '../../../model/server/sharing.ts'

export class EraBridge implements Upstreams {
  readonly pooled: PooledCalls
  readonly #options: BridgeOptions
  #headerParams = new Map<unknown, readonly HeaderParam[]>()
  #wrappedTools = new Set<unknown>()
  #taskTools = new Set<unknown>()

  constructor(options: BridgeOptions) {
    this.#options = options
    this.pooled = new PooledCalls({
      ...options,
      perform: (call, listener, cancelled) => this.#sendLegacy(call, listener, cancelled),
      outlivesRequest: (call) => this.#needsTask(call),
    })
  }

  /** `tools` is the server's tool list, which says what is mirrored in headers, wrapped in results or run as a task. */
  setTools(tools: JsonText): void {
    const texts = /x-mcp-header|"outputSchema"|"taskSupport"/.test(tools)
      ? jsonElements(tools).map((range) => sliceJson(tools, range))
      : []
    this.#headerParams = new Map(texts.map((tool) => [jsonScalarAt(tool, 'name'), headerParamsOf(tool)]))
    this.#taskTools = new Set(texts.filter((tool) => requiresTask(tool)).map((tool) => jsonScalarAt(tool, 'name')))
    this.#wrappedTools = new Set(
      texts.filter((tool) => hasWrappedSchema(tool)).map((tool) => jsonScalarAt(tool, 'name')),
    )
  }

  call(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    const { links, perform, clock, server } = this.#options
    const { client, method } = call
    if (client === undefined) {
      const isBridged = links.era === 'modern' && !emulatedMethods.has(method) && method !== refreshListMethod
      if (isBridged) return this.#legacyToModern(call, listener, cancelled)
      return this.#needsTask(call) && !this.#couldAskForTask(call)
        ? runAsTask(perform, call, listener, cancelled)
        : perform(call, listener, cancelled)
    }
    links.refresh(clock.monotonic())
    if (links.probing !== null) return links.probing.then(() => this.call(call, listener, cancelled))
    if ((links.era === 'modern' || links.era === 'both') && call.stream === undefined) {
      return this.#sendModern(call, client, (modern) => perform(modern, listener, cancelled))
    }
    // An in-process server sees `call.client`, so it can offer tasks without the rest of the modern era.
    if (taskMethods.has(method)) return perform(call, listener, cancelled)
    const { params } = call
    const isRetry = params.includes('"inputResponses"') || call.continuation !== undefined
    if (isRetry && textAt(params, 'requestState') !== undefined)
      return Promise.resolve(
        undeliveredInput(`server ${server.name} is no longer connected with MCP ${modernRevision}`),
      )
    const legacy = isRetry ? { ...call, params: patched(params, { inputResponses: undefined }) } : call
    return this.pooled.call(legacy, client, listener, cancelled)
  }

  #sendLegacy(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    const { perform } = this.#options
    return this.#needsTask(call) ? runAsTask(perform, call, listener, cancelled) : perform(call, listener, cancelled)
  }

  #needsTask(call: Call): boolean {
    if (this.#taskTools.size === 0 || call.modernHeaders !== undefined) return false
    return this.#taskTools.has(toolNameOf(call)) && !asksForTask(call)
  }

  /** A session can use tasks itself, except through the `call_tool` of a group. */
  #couldAskForTask({ origin }: Call): boolean {
    return origin !== null && this.#options.clients.find(origin.session)?.path.startsWith('/mcp/group/') !== true
  }

  async #legacyToModern(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    const { clients, seek, perform, serverRequests, clock, latest, version } = this.#options
    if (call.method.startsWith('tasks/')) return noTasks
    const session = call.origin && (clients.find(call.origin.session) ?? (await seek(call.origin.session)))
    if (session instanceof OperatingError) return { kind: 'rejected', error: session }
    const envelope = session === null ? nodeIdentity(version) : envelopeOf(session)
    return runInputRounds({
      call,
      capabilities: envelope.capabilities,
      listener,
      cancelled,
      serverRequests,
      clock,
      random: this.#options.random,
      timeoutMs: call.timeoutMs ?? latest().timeoutMaxMs,
      send: (round) => this.#sendModern(round, envelope, (modern) => perform(modern, listener, cancelled)),
    })
  }

  async #sendModern(call: Call, client: ClientEnvelope, send: (modern: Call) => Promise<Outcome>): Promise<Outcome> {
    const { log, server } = this.#options
    const roots = this.#options.roots()
    const capabilities = server.questions === false ? withoutQuestions(client.capabilities) : client.capabilities
    const envelope = { ...client, capabilities: withRootsCapability(capabilities, roots, emptyObject) }
    const sendRound = (round: Call): Promise<Outcome> => this.#sendMirrored(round, envelope, send)
    const outcome = await (roots === 'client' ? sendRound(call) : sendWithRoots(call, { roots, log }, sendRound))
    const isWrapped = this.#wrappedTools.size > 0 && this.#wrappedTools.has(toolNameOf(call))
    return isWrapped && outcome.kind === 'result' ? editResult(outcome, withWrappedOutput) : outcome
  }

  /**
   * Sends the call with the headers that mirror its arguments. If the server rejects them, it has done nothing, and the
   * tool's schema may have changed. So list the tools again, and retry once if that changes the headers.
   */
  async #sendMirrored(
    call: Call,
    envelope: ClientEnvelope,
    send: (modern: Call) => Promise<Outcome>,
  ): Promise<Outcome> {
    const first = this.#toModern(call, envelope)
    const outcome = await send(first)
    const isMismatch = outcome.kind === 'error' && errorCodeOf(outcome.error) === modernCodes.headerMismatch
    if (!isMismatch || call.method !== 'tools/call') return outcome
    await this.#options.relistTools()
    const second = this.#toModern(call, envelope)
    return sameValue(second.modernHeaders, first.modernHeaders) ? outcome : send(second)
  }

  #toModern(call: Call, envelope: ClientEnvelope): Call {
    const { method, params } = call
    const declared = this.#headerParams.size === 0 ? undefined : this.#headerParams.get(toolNameOf(call))
    const modernHeaders = {
      ...call.paramHeaders,
      ...paramHeaders(declared ?? [], declared?.length ? wholeParams(call) : params),
      ...standardHeaders(method, params),
    }
    return { ...call, params: withEnvelope(params, envelope), modernHeaders }
  }
}

export type BridgeOptions = Pick<
  ServerOptions,
  | 'server'
  | 'latest'
  | 'node'
  | 'version'
  | 'clients'
  | 'serverRequests'
  | 'clock'
  | 'random'
  | 'log'
  | 'roots'
  | 'notifyStream'
> & {
  readonly links: EraLinks
  readonly sharing: () => Sharing
  /** Sends the call on the connection of its session. */
  readonly perform: Upstreams['call']
  /** Resolves when `setTools` has been given the server's current list, or that has failed. */
  readonly relistTools: () => Promise<void>
  readonly seek: (session: SessionId) => Promise<ClientSession | OperatingError>
  readonly sessionsEnded: (ended: ReadonlySet<SessionId>) => void
}

const noTasks: Outcome = {
  kind: 'error',
  error: rpcError(rpcCodes.methodNotFound, 'tasks need a client and a server of the same MCP era'),
}

function envelopeOf({ capabilities, clientInfo, level }: ClientSession): ClientEnvelope {
  const extensions = objectAt(capabilities, 'extensions')
  const isNamed = ['name', 'version'].every((member) => typeof jsonScalarAt(clientInfo, member) === 'string')
  return {
    capabilities: patched(capabilities, {
      tasks: undefined,
      extensions: extensions && patched(extensions, { [tasksExtension]: undefined }),
    }),
    clientInfo: isNamed ? clientInfo : undefined,
    // A legacy client that has set no level gets every message.
    logLevel: level ?? 'debug',
  }
}
