/**
 * Sends a request to one of several servers. Names, links and the choice of the server are those of a node's `/mcp`
 * endpoint.
 */
import type { Outcome } from '../../mcp/calls/call.ts'
import { findTarget, type TargetCall } from '../../mcp/gateway/shared/call-targets.ts'
import { withLinks, withQualifiedContents } from '../../mcp/gateway/shared/result-links.ts'
import { rpcCodes, rpcError } from '../../mcp/protocol/json-rpc.ts'
import type { Catalog } from '../../mcp/routing/catalog.ts'
import type { JsonText } from '../../std/json/json-text.ts'

/** `isNotFound`: no server has what the request names. */
export type CombinedOutcome = Outcome & { readonly isNotFound?: true }

export async function callCombined(
  catalog: Catalog,
  request: { readonly method: string; readonly params: JsonText },
  send: (call: TargetCall) => Promise<Outcome>,
): Promise<CombinedOutcome> {
  const endpoint = { catalog, lists: catalog.all }
  const target = findTarget(request, { ...endpoint, searchServersMax: Infinity, subscriptions: () => [] })
  if (target === undefined) return notFound(rpcError(rpcCodes.methodNotFound, 'Method not found'))
  if (target.kind === 'answer') return { kind: 'result', result: target.result }
  if (target.kind !== 'call' && target.kind !== 'search') return notFound(target.error)
  const sendTo = async (call: TargetCall): Promise<Outcome> => {
    const outcome = await send(call)
    if (outcome.kind !== 'result') return outcome
    const result =
      call.result === 'linked'
        ? withQualifiedContents(call.server, outcome.result)
        : withLinks(call.server, outcome.result, () => endpoint)
    return { kind: 'result', result }
  }
  if (target.kind === 'call') return sendTo(target)
  // A resource that no server lists is asked of each in turn.
  for (const call of target.calls) {
    const outcome = await sendTo(call)
    if (outcome.kind !== 'error') return outcome
  }
  return notFound(target.notFound)
}

function notFound(error: JsonText): CombinedOutcome {
  return { kind: 'error', error, isNotFound: true }
}
