import type { SessionId } from '../../../model/ids.ts'
import type { Clock } from '../../../std/clock.ts'
import { jsonScalarAt, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { pause } from '../../../std/pause.ts'
import type { Random } from '../../../std/random.ts'
import { within } from '../../../std/within.ts'
import type { Call, CallListener, Flow, Outcome } from '../../calls/call.ts'
import { requestText, rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import {
  capabilityFor,
  emptyObject,
  membersOf,
  metaKeys,
  modernCodes,
  objectAt,
  objectText,
  patched,
  resultTypeOf,
  textAt,
  withMeta,
} from '../../protocol/modern.ts'
import { errorCodeOf, readServerMessages } from '../../protocol/server-messages.ts'
import type { Requester, ServerRequests } from '../connection/server-requests.ts'
import { withObjectSchemasOnly } from '../../protocol/structured-output.ts'
import { editResult, resultOutline } from '../../protocol/results.ts'

/**
 * A modern (stateless) server asks for input by returning `input_required`, and expects the call again with the
 * answers. A legacy client cannot do that. So this file sends the questions to it as server-initiated requests, and
 * repeats the call itself.
 */
export type InputRounds = {
  readonly call: Call
  readonly capabilities: JsonText
  readonly listener: CallListener
  readonly cancelled: AbortSignal
  readonly serverRequests: ServerRequests
  readonly clock: Clock
  readonly random: Random
  /** For all rounds together. */
  readonly timeoutMs: number
  readonly send: (call: Call) => Promise<Outcome>
}

const roundsMax = 32
const inputRequestsMax = 64
/** A result without input requests only asks for a retry, which must not become a busy loop. */
const emptyRoundMs = 250

export const unpacedFlow: Flow = { hold: () => undefined, release: () => undefined }

export async function runInputRounds(rounds: InputRounds): Promise<Outcome> {
  const { call, clock, cancelled, send } = rounds
  const deadline = clock.monotonic() + rounds.timeoutMs
  const leftMs = (): number => Math.max(1, Math.ceil(deadline - clock.monotonic()))
  let outcome = await send(call)
  for (
    let round = 1;
    outcome.kind === 'result' && resultTypeOf(resultOutline(outcome)) === 'input_required';
    round += 1
  ) {
    const requests = membersOf(objectAt(outcome.result, 'inputRequests') ?? emptyObject)
    if (round > roundsMax || requests.length > inputRequestsMax)
      return failure(
        `server ${call.server} exceeded the limit of ${roundsMax} rounds of ${inputRequestsMax} input requests`,
      )
    const unsupported = unsupportedInput(rounds, requests)
    if (unsupported !== null) return unsupported
    let inputResponses: JsonText | undefined
    if (requests.length === 0 || call.origin === null) await pause(emptyRoundMs, { clock, signal: cancelled })
    else {
      const answers = await askClient(rounds, call.origin.session, requests, leftMs())
      if (answers.kind !== 'result') return answers
      inputResponses = answers.result
    }
    const params = patched(call.params, { inputResponses, requestState: textAt(outcome.result, 'requestState') })
    outcome = await send({ ...call, params, timeoutMs: call.timeoutMs && leftMs() })
    if (outcome.kind === 'not-sent' || outcome.kind === 'rejected') return undeliveredInput(outcome.error.message)
  }
  return toLegacy(call, outcome)
}

/** Ends a call of which an earlier round has run, so that it does not start over on another replica. */
export function undeliveredInput(reason: string): Outcome {
  return { kind: 'error', error: rpcError(rpcCodes.outcomeUnknown, `cannot deliver the input: ${reason}`) }
}

type InputRequests = readonly (readonly [key: string, request: JsonText])[]

function unsupportedInput({ call, capabilities }: InputRounds, requests: InputRequests): Outcome | null {
  for (const [, request] of requests) {
    const capability = capabilityFor(jsonScalarAt(request, 'method'))
    if (capability === undefined) return failure(`server ${call.server} asked for an unknown kind of input`)
    if (objectAt(capabilities, capability) === undefined)
      return failure(`server ${call.server} needs input; call it from an MCP client that supports ${capability}`)
  }
  return null
}

/** On success, the result is the `inputResponses` object. */
async function askClient(
  rounds: InputRounds,
  session: SessionId,
  requests: InputRequests,
  ms: number,
): Promise<Outcome> {
  const { serverRequests, listener, clock, cancelled } = rounds
  const responses = new Map<string, JsonText>()
  const done = Promise.withResolvers<Outcome>()
  const requester: Requester = {
    open: new Map(),
    notify: () => undefined,
    answer(text) {
      const [key = ''] = requests[Number(jsonScalarAt(text, 'id'))] ?? []
      const result = textAt(text, 'result')
      if (result === undefined)
        return done.resolve(
          failure(`the client did not provide input: ${String(jsonScalarAt(text, 'error', 'message'))}`),
        )
      if (responses.set(key, result).size === requests.length)
        done.resolve({ kind: 'result', result: objectText(responses) })
    },
  }
  const deliver = (message: JsonText): void => listener.onEvent(message, unpacedFlow)
  for (const [index, [, input]] of requests.entries()) {
    let params = objectAt(input, 'params') ?? emptyObject
    if (jsonScalarAt(params, 'mode') === 'url')
      params = patched(params, { elicitationId: toJsonText(rounds.random.uuid()) })
    const [request] = readServerMessages(requestText(index, String(jsonScalarAt(input, 'method')), params))
    if (request?.kind === 'request') serverRequests.ask(request, { requester, on: null, session, calls: [], deliver })
  }
  const outcome = await within(done.promise, { clock, ms, cancelled })
  serverRequests.lost(requester)
  if (cancelled.aborted) return { kind: 'cancelled' }
  return outcome === 'late' ? failure(`the client did not provide input within ${rounds.timeoutMs} ms`) : outcome
}

function toLegacy({ method, server }: Call, outcome: Outcome): Outcome {
  if (outcome.kind === 'result') {
    if (resultTypeOf(resultOutline(outcome)) !== 'complete')
      return failure(`server ${server} returned an unsupported resultType`)
    return editResult(outcome, (result) =>
      legacyResult(method === 'tools/list' ? withObjectSchemasOnly(result) : result),
    )
  }
  if (outcome.kind !== 'error') return outcome
  const code = errorCodeOf(outcome.error)
  const withCode = (other: number): Outcome => ({
    kind: 'error',
    error: patched(outcome.error, { code: toJsonText(other) }),
  })
  if (code === modernCodes.missingCapability) return withCode(rpcCodes.invalidRequest)
  const isNotFound =
    method === 'resources/read' && code === rpcCodes.invalidParams && textAt(outcome.error, 'data', 'uri') !== undefined
  return isNotFound ? withCode(rpcCodes.resourceNotFound) : outcome
}

function legacyResult(modern: JsonText): JsonText {
  const structured = textAt(modern, 'structuredContent')
  const result = patched(modern, {
    resultType: undefined,
    ttlMs: undefined,
    cacheScope: undefined,
    // Legacy clients accept only objects here.
    structuredContent: structured && (objectAt(modern, 'structuredContent') ?? objectText([['result', structured]])),
  })
  return withMeta(result, { [metaKeys.serverInfo]: undefined })
}

function failure(message: string): Outcome {
  return { kind: 'error', error: rpcError(rpcCodes.invalidRequest, message) }
}
