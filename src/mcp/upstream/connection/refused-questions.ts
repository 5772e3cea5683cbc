/** If a server's question reaches no user, the tool's outcome does not say why. This file adds the reason. */
import { OperatingError } from '../../../model/operating-error.ts'
import { cannotAskNote, questionLimit } from '../../../model/server/questions.ts'
import { jsonScalarAt, toJsonText } from '../../../std/json/json-text.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import type { Answer } from '../../calls/effect.ts'
import { patched } from '../../protocol/modern.ts'
import { editResult, isToolError, resultOutline } from '../../protocol/results.ts'
import { hasReader } from './lost-state.ts'
import { withNote } from './result-note.ts'

/**
 * Why a server's question got no answer. With `elicitation` and `sampling`, the call did not come from a client that can
 * answer that kind. A question is `dismissed` if its user is not certain.
 */
export type QuestionRefusal = 'dismissed' | 'elicitation' | 'sampling'

const samplingAdvice = 'use a client that supports sampling, and give each user a process or connection with --stateful'

const confirmationAdvice = 'let its tools act without their confirmation, set "questions: false" in its entry'

/** A tool often reports an unanswered question as a success, so a caller that reads no note must not get that result. */
export function withRefusal(answer: Answer, call: Call, refusal: QuestionRefusal): Outcome {
  const asked = `server ${call.server} asked a question during this call`
  if (refusal === 'elicitation') {
    const wouldStepSucceed = call.context?.workflow !== undefined && answer.kind === 'result' && !isToolError(answer)
    if (wouldStepSucceed)
      return unknownAfter(
        `${asked}, and got no confirmation; the tool may not have done its work; to ${confirmationAdvice}`,
      )
    return withFailureNote(answer, call, `Note: ${asked}, which its caller cannot answer. To ${confirmationAdvice}.`)
  }
  if (refusal === 'sampling')
    return withFailureNote(answer, call, `Note: ${asked} for its caller's model; ${samplingAdvice}.`)
  const dismissed = `${asked}, and the question was dismissed, because it could have been another caller's`
  if (hasReader(call)) return noted(answer, call, `Note: ${dismissed}. If the call needed a confirmation, repeat it.`)
  return unknownAfter(`${dismissed}; the tool may not have done its work`)
}

function unknownAfter(message: string): Outcome {
  return {
    kind: 'unknown',
    error: new OperatingError('outcome-unknown', message, { details: { limit: questionLimit } }),
  }
}

/** Some SDKs do not send a question to a client that has not declared the capability, and fail the call instead. */
export function withCapabilityNote(answer: Answer, call: Call, { mayAsk }: { readonly mayAsk: boolean }): Outcome {
  const failure = answer.kind === 'error' ? answer.error : isToolError(answer) ? resultOutline(answer) : ''
  const missing = /does not support (?:\w+ )?(elicitation|sampling)/i.exec(failure)?.[1]?.toLowerCase()
  if (missing === undefined) return answer
  if (!mayAsk) return noted(answer, call, `Note: server ${call.server} ${cannotAskNote}.`)
  const note = `Note: users share server ${call.server}, so it is told that its client lacks sampling; ${samplingAdvice}.`
  return missing === 'sampling' ? noted(answer, call, note) : answer
}

function withFailureNote(answer: Answer, call: Call, text: string): Outcome {
  return answer.kind === 'error' || isToolError(answer) ? noted(answer, call, text) : answer
}

function noted(answer: Answer, call: Call, text: string): Outcome {
  if (answer.kind === 'result')
    return editResult(answer, (result) => withNote(result, call, { member: 'quorate/questionRefused', text }).result)
  const message = `${String(jsonScalarAt(answer.error, 'message'))}\n${text}`
  return { ...answer, error: patched(answer.error, { message: toJsonText(message) }) }
}
