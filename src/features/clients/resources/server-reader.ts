import { z } from 'zod'
import type { Outcome } from '../../../mcp/calls/call.ts'
import type { Dispatch } from '../../../mcp/calls/dispatch.ts'
import { parseObject, rpcCodes } from '../../../mcp/protocol/json-rpc.ts'
import type { CallId, NodeId, ServerName } from '../../../model/ids.ts'
import { exceededLimit } from '../../../std/json/json-budget.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { Clock } from '../../../std/clock.ts'
import { jsonScalarAt, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { pause } from '../../../std/pause.ts'
import { quoted } from '../../../operations/validation.ts'
import { doubledDelay } from '../../../std/backoff.ts'
import { listedResource, resourceContents, type GatheredResource } from './operations.ts'

/**
 * Lists and reads the resources of one server for one gather. It stays with one replica while that replica answers,
 * because cursors and URIs may be valid only there.
 */
export class ServerReader {
  /** The size of the responses so far. */
  bytes = 0
  readonly #options: ReaderOptions
  #node: NodeId | null = null

  constructor(options: ReaderOptions) {
    this.#options = options
  }

  async readAll(): Promise<GatheredResource[]> {
    const { default: pLimit } = await import('p-limit')
    return pLimit(this.#options.concurrency).map(await this.#list(), async (resource) => {
      const { uri } = resource
      const { contents } = await this.#request('resources/read', { uri }, readResult)
      return { ...resource, contents }
    })
  }

  async #list(): Promise<z.output<typeof listedResource>[]> {
    const resources = new Map<string, z.output<typeof listedResource>>()
    const cursors = new Set<string>()
    for (let params = {}; ;) {
      const page = await this.#request('resources/list', params, listResult)
      for (const resource of page.resources ?? [])
        if (this.#options.mayRead(resource.uri)) resources.set(resource.uri, resource)
      if (resources.size > resourcesMax)
        throw new OperatingError('too-large', `it lists more than ${resourcesMax} resources; hide some with "deny"`)
      const cursor = page.nextCursor
      if (!cursor) return [...resources.values()]
      if (cursors.has(cursor)) throw new OperatingError('fetch-failed', 'resources/list repeats a cursor')
      cursors.add(cursor)
      params = { cursor }
    }
  }

  async #request<Value>(method: string, params: { readonly uri?: string }, schema: z.ZodType<Value>): Promise<Value> {
    const { maxAttempts, bytesMax, clock, signal } = this.#options
    const what = params.uri === undefined ? method : `${method} of ${quoted(params.uri)}`
    let outcome = await this.#attempt(method, toJsonText(params))
    for (let attempt = 1; attempt < maxAttempts && isTransient(outcome); attempt += 1) {
      await pause(doubledDelay(retryDelayMs, attempt - 1), { clock, signal })
      outcome = await this.#attempt(method, toJsonText(params))
    }
    // A server with only templates may have no list.
    if (method === 'resources/list' && errorCodeOf(outcome) === rpcCodes.methodNotFound)
      return schema.parse({ resources: [] })
    if (outcome.kind !== 'result') throw failureOf(what, outcome)
    const bytes = Buffer.byteLength(outcome.result)
    this.bytes += bytes
    if (this.bytes > bytesMax) throw sizeExceeded(bytesMax)
    this.#options.hold(bytes)
    const exceeded = exceededLimit(outcome.result)
    if (exceeded !== null) throw new OperatingError('too-large', `the result of ${what} ${exceeded.message}`)
    const parsed = schema.safeParse(parseObject(outcome.result))
    if (parsed.success) return parsed.data
    const field = parsed.error.issues[0]?.path.join('.') || 'result'
    throw new OperatingError('fetch-failed', `${what} returned an invalid ${quoted(field)}`)
  }

  async #attempt(method: string, params: JsonText): Promise<Outcome> {
    const { calls, nextCallId, server, context, signal } = this.#options
    if (signal.aborted) return { kind: 'cancelled' }
    const call = { id: nextCallId(), server, method, params, timeoutMs: null, origin: null, context }
    const node = this.#node ?? calls.choose(call)
    if (node instanceof OperatingError) return { kind: 'not-sent', error: node }
    this.#node = node
    const outcome = await calls.callOn(
      node,
      { ...call, isMediated: true },
      { onEvent: () => undefined, cancelled: signal, left: null },
      'gather',
    )
    if (isTransient(outcome) && this.#node === node) this.#node = null
    return outcome
  }
}

export type ReaderPorts = {
  readonly calls: Pick<Dispatch, 'choose' | 'callOn'>
  readonly nextCallId: () => CallId
  readonly clock: Clock
}

type ReaderOptions = ReaderPorts & {
  readonly server: ServerName
  readonly context: RequestContext
  readonly mayRead: (uri: string) => boolean
  readonly concurrency: number
  readonly maxAttempts: number
  readonly bytesMax: number
  readonly hold: (bytes: number) => void
  readonly signal: AbortSignal
}

export function sizeExceeded(bytesMax: number): OperatingError {
  return new OperatingError(
    'too-large',
    `the gather exceeds ${bytesMax} bytes; choose a domain or raise gather.bytesMax`,
  )
}

export function errorCodeOf(outcome: Outcome): unknown {
  return outcome.kind === 'error' ? jsonScalarAt(outcome.error, 'code') : undefined
}

const resourcesMax = 50_000
const retryDelayMs = 100
const listResult = z.object({ resources: z.array(listedResource).nullable(), nextCursor: z.string().nullish() })
const readResult = z.object({ contents: resourceContents })

function isTransient(outcome: Outcome): boolean {
  if (outcome.kind === 'error') return errorCodeOf(outcome) === rpcCodes.internalError
  return 'error' in outcome && outcome.error.code !== 'denied'
}

function failureOf(what: string, outcome: Exclude<Outcome, { kind: 'result' }>): OperatingError {
  if (outcome.kind === 'error')
    return new OperatingError(
      'fetch-failed',
      `${what} failed: ${quoted(String(jsonScalarAt(outcome.error, 'message')))}`,
    )
  if (!('error' in outcome)) return new OperatingError('cancelled', `${what} was cancelled`)
  return new OperatingError(outcome.kind === 'rejected' ? 'fetch-failed' : 'connection-failed', outcome.error.message)
}
