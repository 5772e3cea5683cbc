import type { JsonObject } from '../content.ts'
import type { Session } from '../session.ts'
import type { Requester, Extra } from './context.ts'

/** The port between a proxy's definition and the server behind it. */
export type Remote = {
  /** Resolves when the definition has the server's entries. Does nothing if it is open. */
  open(): Promise<void>
  /** Lets the calls in flight finish, and then ends the connections and processes. */
  close(): Promise<void>
  /** Rejects with the server's JSON-RPC error as a `Rejection`. */
  forward(
    method: string,
    params: JsonObject,
    from: { readonly extra: Extra; readonly caller: Requester },
  ): Promise<JsonObject>
  /** Ends the connection that the session had for itself. */
  sessionEnded(session: Session): void
  /** Returns the function that ends the subscription. */
  subscribe(uri: string): Promise<() => void>
}
