/**
 * If the node cannot pass a server's question on, the tool usually fails with an error that does not say why. This file
 * adds the reason to that failure. It never changes a successful result, because the call has run.
 */
import { jsonScalarAt, toJsonText } from '../../../std/json/json-text.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { patched } from '../../protocol/modern.ts'
import { editResult, isToolError, resultOutline } from '../../protocol/results.ts'
import type { InFlightCall } from './requests.ts'
import { withNote } from './result-note.ts'

/**
 * What the server gets for a question that has no certain recipient. It would take "Method not found" for a client that
 * cannot answer, and the action `cancel` for the user's choice.
 */
export const unknownRecipient = rpcError(rpcCodes.internalError, 'Quorate cannot tell which user this question is for')

export class RefusedQuestions {
  /** The calls that were in flight when a question was refused. Each call has a listener of its own. */
  readonly #affected = new WeakSet<CallListener>()

  add(calls: readonly InFlightCall[]): void {
    for (const { party } of calls) this.#affected.add(party.listener)
  }

  /** Whether a question was refused during this call, which has now ended. */
  take(listener: CallListener): boolean {
    return this.#affected.delete(listener)
  }
}

export function refusedQuestionNote(server: string): string {
  return `Note: server ${server} asked a question during this call. The question was refused, because the server's process was shared by several users. The call may have partly run. Later calls can ask, because each user now gets a process.`
}

/** Some SDKs do not send a question to a client that has not declared the capability, and fail the call instead. */
export function blamesMissingCapability(outcome: Outcome): boolean {
  return /does not support (?:\w+ )?(?:elicitation|sampling)/i.test(failureTextOf(outcome))
}

/** Empty unless the outcome is the server's own failure. */
export function failureTextOf(outcome: Outcome): string {
  if (outcome.kind === 'error') return outcome.error
  return outcome.kind === 'result' && isToolError(outcome) ? resultOutline(outcome) : ''
}

/** Returns any other outcome than the server's own failure unchanged. */
export function withFailureNote(
  outcome: Outcome,
  call: Call,
  text: string,
  member = 'quorate/questionRefused',
): Outcome {
  if (outcome.kind === 'error') {
    const message = `${String(jsonScalarAt(outcome.error, 'message'))}\n${text}`
    return { ...outcome, error: patched(outcome.error, { message: toJsonText(message) }) }
  }
  if (outcome.kind !== 'result' || !isToolError(outcome)) return outcome
  return editResult(outcome, (result) => withNote(result, call, { member, text }).result)
}
