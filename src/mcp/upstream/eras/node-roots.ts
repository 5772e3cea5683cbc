import { jsonScalarAt, toJsonText, type JsonText } from '../../../std/json-text.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { emptyObject, membersOf, objectAt, objectText, patched, resultTypeOf, textAt } from '../../protocol/modern.ts'
import type { Log } from '../../../std/log/log.ts'
import { rootsResponse, type RootsSource } from '../connection/roots.ts'
import { undeliveredInput } from './input-rounds.ts'
import { resultOutline } from '../../protocol/results.ts'

/**
 * Gives a modern server the node's roots instead of the client's. A round that asks only for roots is answered here. In
 * a mixed round the client is asked too, and its roots are replaced.
 */
export async function sendWithRoots(
  call: Call,
  { roots, log }: { readonly roots: RootsSource; readonly log: Log },
  send: (call: Call) => Promise<Outcome>,
): Promise<Outcome> {
  let { params } = call
  for (let round = 0; round < roundsMax; round += 1) {
    const responses = membersOf(objectAt(params, 'inputResponses') ?? emptyObject)
    if (responses.some(([, response]) => listsRoots(response))) {
      const own = textAt(await rootsResponse(toJsonText(0), roots, call.context?.principal, log), 'result')
      if (own === undefined) break
      params = patched(params, {
        inputResponses: objectText(responses.map(([key, response]) => [key, listsRoots(response) ? own : response])),
      })
    }
    const outcome = await send({ ...call, params })
    if (round > 0 && (outcome.kind === 'not-sent' || outcome.kind === 'rejected'))
      return undeliveredInput(outcome.error.message)
    if (outcome.kind !== 'result' || resultTypeOf(resultOutline(outcome)) !== 'input_required') return outcome
    const requests = membersOf(objectAt(outcome.result, 'inputRequests') ?? emptyObject)
    if (requests.length === 0 || requests.some(([, request]) => jsonScalarAt(request, 'method') !== 'roots/list'))
      return outcome
    const inputResponses = objectText(requests.map(([key]) => [key, toJsonText({ roots: [] })]))
    params = patched(params, { inputResponses, requestState: textAt(outcome.result, 'requestState') })
  }
  return { kind: 'error', error: rpcError(rpcCodes.internalError, `cannot give roots to server ${call.server}`) }
}

const roundsMax = 8

function listsRoots(response: JsonText): boolean {
  return textAt(response, 'roots') !== undefined
}
