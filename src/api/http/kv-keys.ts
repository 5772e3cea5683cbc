import type { IncomingMessage, ServerResponse } from 'node:http'
import { OperatingError } from '../../model/operating-error.ts'
import { valueBytesMax } from '../../model/cluster/kv-limits.ts'
import { kvDelete, kvGet, kvPut } from '../../features/kv/operations.ts'
import type { Consistency } from '../../operations/fields.ts'
import { RawJson } from '../../operations/raw-json.ts'
import { Deadline, deadlineExceeded } from './deadline.ts'
import { HttpContext } from './http-context.ts'
import { httpStatus } from '../../model/http-status.ts'
import { authorizeBody, type RouteOptions } from './operation-routes.ts'
import { checkedJson, readTextBody } from './request-body.ts'
import {
  idempotencyKeyOf,
  ifMatchOf,
  methodNotAllowed,
  queryOf,
  rawPath,
  refuseUnsupportedConditions,
  restOfPath,
  timeoutOf,
} from './request-input.ts'
import { discardBody, jsonHeaders as headers, send, sendError } from './responses.ts'
import { quotaOwnerOf } from '../../model/identity/caller.ts'

/**
 * The fast path for `/v1/kv/{key}`. It skips the router and the generic input reader, but invokes the same
 * operations through the same stages. No response claims that a write did not happen when it may have.
 */
export class KvKeys {
  readonly #options: RouteOptions

  constructor(options: RouteOptions) {
    this.#options = options
  }

  serves(incoming: IncomingMessage): boolean {
    return rawPath(incoming).startsWith(keyPrefix)
  }

  handle(incoming: IncomingMessage, outgoing: ServerResponse): void {
    this.#answer(incoming, outgoing).then(
      (text) => {
        if (text === null) outgoing.writeHead(204, [...headers, 'allow', allow]).end()
        else send(outgoing, { status: 200, headers, body: text })
      },
      (error: unknown) => this.#fail(error, incoming, outgoing),
    )
  }

  /** Returns the response body, or null for OPTIONS. */
  async #answer(incoming: IncomingMessage, outgoing: ServerResponse): Promise<string | null> {
    switch (incoming.method ?? '') {
      case 'GET':
      case 'HEAD':
        return this.#get(incoming, outgoing)
      case 'PUT':
        this.#options.holdDrain(outgoing)
        return this.#put(incoming, outgoing)
      case 'DELETE':
        this.#options.holdDrain(outgoing)
        return this.#delete(incoming, outgoing)
      case 'OPTIONS':
        return null
      default:
        throw methodNotAllowed(allow)
    }
  }

  async #get(incoming: IncomingMessage, outgoing: ServerResponse): Promise<string> {
    const { operations, contextOf } = this.#options
    const key = restOfPath(incoming, keyPrefix)
    const consistency = queryOf(incoming, ['consistency']).consistency as Consistency | undefined
    const request = contextOf(incoming)
    const { value, revision } = await this.#deadlineOf(incoming, outgoing).step(
      () => deadlineExceeded(kvGet),
      (limits) => operations.invoke(kvGet, { key, consistency }, new HttpContext(request, null, limits)),
    )
    return `{"key":${JSON.stringify(key)},"value":${value.text},"revision":${revision}}`
  }

  async #put(incoming: IncomingMessage, outgoing: ServerResponse): Promise<string> {
    const { operations, contextOf } = this.#options
    const { key, ifRevision, idempotencyKey } = writeOf(incoming)
    const request = contextOf(incoming)
    const refusal = authorizeBody(incoming, kvPut, { key }, this.#options)
    if (refusal !== undefined) return refusal
    const allowance = this.#options.largeBodies.allowanceFor(incoming, outgoing, quotaOwnerOf(request))
    let hasBody = false
    const timeoutError = (): OperatingError =>
      hasBody ? deadlineExceeded(kvPut) : new OperatingError('bad-request', 'timed out waiting for the request body')
    const { revision } = await this.#deadlineOf(incoming, outgoing).step(timeoutError, async (limits) => {
      const value = new RawJson(checkedJson(await readTextBody(incoming, valueBytesMax, allowance)))
      // The client has already been told that nothing was written.
      if (limits.over !== null) throw limits.over
      hasBody = true
      return operations.invoke(kvPut, { key, value, ifRevision }, new HttpContext(request, idempotencyKey, limits))
    })
    return revisionText(key, revision)
  }

  async #delete(incoming: IncomingMessage, outgoing: ServerResponse): Promise<string> {
    const { operations, contextOf } = this.#options
    const { key, ifRevision, idempotencyKey } = writeOf(incoming)
    const request = contextOf(incoming)
    const { revision } = await this.#deadlineOf(incoming, outgoing).step(
      () => deadlineExceeded(kvDelete),
      (limits) => operations.invoke(kvDelete, { key, ifRevision }, new HttpContext(request, idempotencyKey, limits)),
    )
    return revisionText(key, revision)
  }

  #deadlineOf(incoming: IncomingMessage, outgoing: ServerResponse): Deadline {
    return new Deadline({ clock: this.#options.clock, timeoutMs: timeoutOf(incoming), client: outgoing })
  }

  #fail(error: unknown, incoming: IncomingMessage, outgoing: ServerResponse): void {
    const answer = this.#options.answerFailure(error, incoming)
    if (answer.status === httpStatus['method-not-allowed']) outgoing.setHeader('allow', allow)
    sendError(outgoing, answer)
    discardBody(incoming, this.#options.clock)
  }
}

const keyPrefix = '/v1/kv/'
const allow = 'GET, PUT, DELETE, HEAD, OPTIONS'

type Write = { readonly key: string; readonly ifRevision: number | undefined; readonly idempotencyKey: string | null }

function writeOf(incoming: IncomingMessage): Write {
  refuseUnsupportedConditions(incoming)
  const key = restOfPath(incoming, keyPrefix)
  // A write accepts no query parameters, so this only refuses them.
  queryOf(incoming, [])
  return { key, ifRevision: ifMatchOf(incoming), idempotencyKey: idempotencyKeyOf(incoming) }
}

function revisionText(key: string, revision: number): string {
  return `{"key":${JSON.stringify(key)},"revision":${revision}}`
}
