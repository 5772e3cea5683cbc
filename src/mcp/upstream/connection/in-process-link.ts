import { exceededLimit, jsonBudget } from '../../../std/json/json-budget.ts'
import { toJsonText } from '../../../std/json/json-text.ts'
import { errorText, rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { textAt } from '../../protocol/modern.ts'
import type { Link, LinkEvents, LinkSource } from './link.ts'
import type { Call } from '../../calls/call.ts'
import { wholeText } from '../../../std/json/large-json.ts'
import { withWholeParams } from '../../calls/large-params.ts'

/** Links to an MCP server that runs inside the node's process and exchanges JSON-RPC messages as text. */
export function inProcessLinks(accept: InProcessServer): LinkSource {
  return { open: (events) => openLink(accept, events), close: () => Promise.resolve() }
}

/** Called once for each connection. */
export type InProcessServer = (client: InProcessClient) => {
  /** `call` comes with a client's request and carries its session and principal. */
  receive(text: string, call?: Call): void
  close(): void | Promise<void>
}

export type InProcessClient = {
  /** `relatedRequestId` routes a notification or a server-initiated request to the caller of that request. */
  send(text: string, relatedRequestId?: number): void
  /** Ends the connection from the server's side. The node reconnects with backoff. */
  close(reason: string): void
}

/** The server parses each message on the node's own heap. The arguments are two levels down. */
const messageBudget = { ...jsonBudget, wrapperDepth: 2 }

function openLink(accept: InProcessServer, events: LinkEvents): Link {
  let hasEnded = false
  const end = (reason: string): void => {
    if (hasEnded) return
    hasEnded = true
    events.ended({ kind: 'dead', reason })
  }
  // Delivery is deferred in both directions, so that neither side is re-entered.
  const server = accept({
    send: (text, relatedRequestId) =>
      queueMicrotask(() => {
        if (!hasEnded) events.message(text, relatedRequestId ?? null)
      }),
    close: (reason) => queueMicrotask(() => end(reason)),
  })
  const deliver = (text: string, call?: Call): void =>
    queueMicrotask(() => {
      try {
        if (!hasEnded) server.receive(text, call)
      } catch (error) {
        end(`failed: ${error instanceof Error ? error.message : 'unknown error'}`)
      }
    })
  const ignore = (): void => undefined
  return {
    hasSession: false,
    hasStreams: true,
    request(id, message, call) {
      const text = wholeText(message)
      const exceeded = exceededLimit(text, messageBudget)
      if (exceeded === null) return deliver(text, call && withWholeParams(call))
      const error = rpcError(rpcCodes.invalidParams, `the request ${exceeded.message}`)
      queueMicrotask(() => hasEnded || events.message(errorText(toJsonText(id), error), null))
    },
    notify: (text) => Promise.resolve(exceededLimit(text, messageBudget) === null ? deliver(text) : undefined),
    answer(text) {
      const exceeded = exceededLimit(text, messageBudget)
      if (exceeded === null) return deliver(text)
      deliver(
        errorText(textAt(text, 'id') ?? null, rpcError(rpcCodes.invalidRequest, `the response ${exceeded.message}`)),
      )
    },
    withdraw: () => false,
    abandon(_id, cancelText) {
      deliver(cancelText)
      return 'sent'
    },
    setHeld: ignore,
    release: ignore,
    negotiated: ignore,
    listen: () => Promise.resolve(),
    async close() {
      end('was stopped')
      await server.close()
    },
  }
}
