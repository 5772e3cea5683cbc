/**
 * A `model` step: turns of the model, with the tool calls that it chooses between them, until it gives a valid answer.
 */
import { ValueError } from '../../../expressions/budget.ts'
import type { TurnReply } from '../../../model/model-turn.ts'
import { isJson } from '../../../std/json-syntax.ts'
import type { ModelAction } from '../definition/step.ts'
import type { Task } from '../state/records.ts'
import { partKey } from '../state/task-key.ts'
import type { Draft, TaskRef } from './draft.ts'
import { endWith, runPart, type Parts } from './parts.ts'
import { ValueReader } from './value-reader.ts'

/** The input of a turn. The rest of its request is in the records of the earlier parts. */
export type TurnInput = { readonly isLast: boolean; readonly correction?: string }

export function* converse(draft: Draft, ref: TaskRef<ModelAction>): Parts {
  // Each retry of the run grants the turns anew.
  const turnsMax = ref.action.turnsMax * (draft.get(ref.key).attempts ?? 1)
  let correction: string | undefined
  for (let turns = 0, calls = 0; turns < turnsMax; turns++) {
    const input: TurnInput = { isLast: turns === turnsMax - 1, ...(correction !== undefined && { correction }) }
    const turn = yield* runPart(draft, partKey(ref.key, 'turn', turns), input)
    if (turn.status !== 'succeeded') return endWith(draft, ref, turn)
    const reply = draft.output(turn.result ?? 'null') as TurnReply
    const answer = reply.calls.length === 0 ? answerIn(reply.text, ref.action) : undefined
    if (answer !== undefined && 'value' in answer)
      return draft.finish(ref, 'succeeded', { result: draft.ports.store(answer.value) })
    correction = answer?.problem

    for (const chosen of reply.calls) {
      if ('refusal' in chosen) continue
      if (!ref.action.tools.includes(chosen.tool))
        throw new ValueError(`the tool "${chosen.tool}" is not in model.tools`)
      const fields = { tool: chosen.tool, mayWrite: chosen.mayWrite || undefined }
      const call = yield* runPart(
        draft,
        partKey(ref.key, 'call', calls++),
        new ValueReader().parse(chosen.arguments),
        fields,
      )
      if (!goesBackToModel(call)) return endWith(draft, ref, call)
    }
  }
  const message = `the model gave no valid answer in ${turnsMax} turns${correction === undefined ? '' : ` (${correction})`}; raise model.turnsMax, or change the prompt`
  draft.fail(ref, { code: 'generation-failed', message })
}

/** A model that heard of an unknown outcome would probably call again, which could apply a change twice. */
export function goesBackToModel({ status, error, isInDoubt, isUnrepeatable }: Task): boolean {
  return (
    status === 'succeeded' ||
    (status === 'failed' && !isInDoubt && !isUnrepeatable && error?.code !== 'resolved-failed')
  )
}

function answerIn(text: string, { checkAnswer }: ModelAction): { value: unknown } | { problem: string } {
  if (text.trim() === '') return { problem: 'the answer is empty' }
  // llama.cpp passes a call on as text in a turn that allows none.
  if (text.trimStart().startsWith('<tool_call>')) return { problem: 'it is a tool call, not an answer' }
  if (checkAnswer === null) return { value: text }
  const json = jsonIn(text)
  try {
    return { value: checkAnswer(json === undefined ? text.trim() : new ValueReader().parse(json)) }
  } catch (error) {
    if (!(error instanceof ValueError)) throw error
    return { problem: json === undefined ? `the answer is not JSON, and as text: ${error.message}` : error.message }
  }
}

/** Models put JSON into a code fence, or a sentence around it. */
function jsonIn(text: string): string | undefined {
  const fenced = text.slice(text.indexOf('```') + 3, Math.max(0, text.lastIndexOf('```'))).replace(/^json/i, '')
  const bracketed = text.slice(text.search(/[[{]/), Math.max(text.lastIndexOf('}'), text.lastIndexOf(']')) + 1)
  return [text, fenced, bracketed].map((each) => each.trim()).find((each) => isJson(each))
}
