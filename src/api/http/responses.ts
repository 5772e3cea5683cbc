/** Writes the API's responses whose body is complete. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Clock } from '../../std/clock.ts'
import { byteLengthOf, endWhole, type Content } from '../../net/flow/response-writer.ts'
import type { ErrorAnswer } from './error-response.ts'

/** Alternating names and values. node:http takes several times as long to write headers from an object. */
export type HeaderList = readonly string[]

export const commonHeaders: HeaderList = ['cache-control', 'no-store', 'x-content-type-options', 'nosniff']
export const jsonHeaders: HeaderList = [...commonHeaders, 'content-type', 'application/json']

export type Answer = {
  readonly status: number
  readonly headers: HeaderList
  readonly body?: Content
}

export function send(outgoing: ServerResponse, { status, headers, body }: Answer): void {
  if (body === undefined) outgoing.writeHead(status, [...headers]).end()
  else endWhole(outgoing.writeHead(status, [...headers, 'content-length', String(byteLengthOf(body))]), body)
}

export function sendError(outgoing: ServerResponse, { status, headers, body }: ErrorAnswer): void {
  if (outgoing.headersSent) outgoing.destroy()
  else send(outgoing, { status, headers: [...commonHeaders, ...Object.entries(headers).flat()], body })
}

/** Discards the rest of an unread body for a moment, so that the response arrives, then closes the connection. */
export function discardBody(incoming: IncomingMessage, clock: Clock): void {
  if (incoming.readableEnded || incoming.destroyed) return
  if (!incoming.complete) {
    const timer = clock.after(bodyGraceMs, () => incoming.destroy())
    incoming.once('close', () => timer.cancel())
  }
  incoming.resume()
}

const bodyGraceMs = 500
