import { emptyScope } from '../../routing/catalog.ts'
import type { Catalog } from '../../routing/catalog.ts'
import type { SessionOpening } from '../../../model/client-session.ts'
import {
  asJsonText,
  jsonKind,
  jsonMember,
  jsonScalarAt,
  sliceJson,
  toJsonText,
  withJsonMember,
} from '../../../std/json/json-text.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { SessionId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { sessionTextBytesMax } from '../../../model/session-limits.ts'
import { latestSessionRevision, sessionRevisions } from '../../protocol/revisions.ts'
import { rpcCodes } from '../../protocol/json-rpc.ts'
import type { EraOptions } from '../shared/gateway-options.ts'
import type { Refusal } from '../shared/refusal.ts'
import { combinedInstructions } from '../shared/instructions.ts'
import { listsOf, whyNotServed } from '../shared/scope.ts'
import type { Scope } from '../shared/scope.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'

/**
 * Opens a session. The client's details go into the replicated session record, and the result lists the capabilities of
 * the scope's servers. The record is committed before the client learns the session id, so every node can find it.
 */
export type Opened = {
  readonly kind: 'opened'
  readonly opening: SessionOpening
  readonly result: JsonText
}

/** `id` is the session id. One is generated if it is omitted. */
export type Initialize = {
  readonly scope: Scope
  readonly context: RequestContext
  readonly transport: SessionOpening['transport']
  readonly params: JsonText
  readonly id?: SessionId
}

export class SessionInitializer {
  readonly #options: EraOptions

  constructor(options: EraOptions) {
    this.#options = options
  }

  async open({
    scope,
    context,
    transport,
    params,
    id,
  }: Initialize): Promise<Opened | { kind: 'refused'; refusal: Refusal }> {
    const { sessions, limits, version } = this.#options
    const { sessionIdleMs, sseSessionIdleMs, instructionsMax } = limits
    if (!(await this.#isOffered(scope, context)))
      return refused({ status: 404, message: whyNotServed(this.#options.access.catalog(context), scope) })
    const asked = jsonScalarAt(params, 'protocolVersion')
    if (typeof asked !== 'string') return invalid('protocolVersion must be a string')
    const about = { clientInfo: objectOf(params, 'clientInfo'), capabilities: objectOf(params, 'capabilities') }
    if (about.clientInfo === undefined) return invalid('clientInfo must be an object')
    if (about.capabilities === undefined) return invalid('capabilities must be an object')
    const protocolVersion = sessionRevisions.find((known) => known === asked) ?? latestSessionRevision
    const opening: SessionOpening = {
      id: id ?? this.#options.access.newSessionId(context),
      path: scope.path,
      transport,
      protocolVersion,
      clientInfo: withoutImages(about.clientInfo),
      capabilities: about.capabilities,
      idleMs: transport === 'sse' ? Math.min(sessionIdleMs, sseSessionIdleMs) : sessionIdleMs,
    }
    try {
      await sessions.open(opening, context)
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error
      return error.code === 'bad-request' ? invalid(error.message) : refused(refusalOfChange(error))
    }
    const result = initializeResult(this.#options.access.catalog(context), scope, {
      protocolVersion,
      version,
      instructionsMax,
    })
    return { kind: 'opened', opening, result }
  }

  /** If the endpoint is unknown, catches up with the leader and checks again: its server may have just started. */
  async #isOffered(scope: Scope, context: RequestContext): Promise<boolean> {
    const isOffered = (): boolean => listsOf(this.#options.access.catalog(context), scope) !== undefined
    if (!isOffered()) await this.#options.sessions.catchUp()
    return isOffered()
  }
}

/** The HTTP refusal for a session change that failed or has an unknown outcome. */
export function refusalOfChange(error: OperatingError): Refusal {
  const seconds = Math.max(1, Math.ceil((error.retryAfterMs ?? 1000) / 1000))
  return {
    status: 503,
    message: error.message,
    code: error.code === 'overloaded' ? rpcCodes.overloaded : rpcCodes.unavailable,
    data: { code: error.code, retry: 'after' },
    headers: { 'Retry-After': String(seconds) },
  }
}

function refused(refusal: Refusal): { kind: 'refused'; refusal: Refusal } {
  return { kind: 'refused', refusal }
}

/** Invalid params are a JSON-RPC error with status 200, not an HTTP error. */
function invalid(message: string): { kind: 'refused'; refusal: Refusal } {
  return refused({ status: 200, message, code: rpcCodes.invalidParams })
}

/** The member's original text. Returns `{}` if it is absent, and undefined if it is not an object. */
function objectOf(params: JsonText, name: string): JsonText | undefined {
  const range = jsonMember(params, name)
  if (range === undefined) return asJsonText('{}')
  return jsonKind(params, range.start) === 'object' ? sliceJson(params, range) : undefined
}

/** Icons may be whole images in `data:` URIs. They are dropped if the session record has no space for them. */
function withoutImages(clientInfo: JsonText): JsonText {
  const hasCapacity = Buffer.byteLength(clientInfo) <= sessionTextBytesMax
  return hasCapacity || jsonMember(clientInfo, 'icons') === undefined
    ? clientInfo
    : withJsonMember(clientInfo, 'icons', asJsonText('[]'))
}

function initializeResult(
  catalog: Catalog,
  scope: Scope,
  {
    protocolVersion,
    version,
    instructionsMax,
  }: { readonly protocolVersion: string; readonly version: string; readonly instructionsMax: number },
): JsonText {
  const lists = listsOf(catalog, scope) ?? emptyScope
  const { capabilities } = lists
  const serverInfo = { name: 'quorate', version }
  if (scope.server === null)
    return toJsonText({
      protocolVersion,
      capabilities,
      serverInfo,
      instructions: combinedInstructions(catalog, lists, instructionsMax),
    })
  const own = catalog.servers.get(scope.server)?.initialize ?? asJsonText('{}')
  // `serverInfo` is required, so supply it if the server omitted it.
  const named =
    jsonMember(own, 'serverInfo') !== undefined ? own : withJsonMember(own, 'serverInfo', toJsonText(serverInfo))
  const able = withJsonMember(named, 'capabilities', toJsonText(capabilities))
  return withJsonMember(able, 'protocolVersion', toJsonText(protocolVersion))
}
