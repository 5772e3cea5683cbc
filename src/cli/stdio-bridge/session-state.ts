/**
 * Remembers on which servers the bridge's sessions have left state, so that the cluster can tell the user when it is
 * gone.
 */
import type { IncomingHttpHeaders } from 'node:http'
import {
  changedHeader,
  earlierHeader,
  reachedHeader,
  serversIn,
  serversText,
} from '../../mcp/protocol/session-renewal.ts'
import { jsonScalarAt } from '../../std/json/json-text.ts'
import type { NodeLine } from './stdio-lines.ts'

/** Their names fit into the head of a request. Beyond it, the server that was called longest ago is forgotten. */
const serversMax = 100

export class SessionState {
  /** The servers on which the current session may have state. */
  readonly #current = new Set<string>()
  /** Those of ended sessions, until the cluster has reported the loss or found none. */
  readonly #earlier = new Set<string>()

  /** For every request in a session. */
  get headers(): Readonly<Record<string, string>> {
    return { [earlierHeader]: serversText([...this.#earlier].slice(-serversMax)) }
  }

  /** `head` is that of the response to the request's POST. */
  answered(head: IncomingHttpHeaders, { result, error }: Extract<NodeLine, { kind: 'answer' }>): void {
    if (error !== null && jsonScalarAt(error, 'data', 'details', 'stateLost') === true)
      for (const server of serversIn(head[reachedHeader])) this.#forget(server)
    if (result === null) return
    for (const server of serversIn(head[changedHeader])) {
      this.#forget(server)
      this.#current.add(server)
    }
  }

  sessionEnded(): void {
    for (const server of this.#current) this.#earlier.add(server)
    this.#current.clear()
  }

  /** The client has started anew, and expects no state. */
  reset(): void {
    this.#current.clear()
    this.#earlier.clear()
  }

  #forget(server: string): void {
    this.#current.delete(server)
    this.#earlier.delete(server)
  }
}
