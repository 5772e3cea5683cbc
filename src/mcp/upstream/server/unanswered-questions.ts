/**
 * A tool whose question gets no answer often returns an ordinary result, such as "nothing was deleted". This file
 * remembers which calls were running at that moment, so that their outcomes can say so.
 */
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import { isAnswer } from '../../calls/effect.ts'
import type { ServerRequest } from '../../protocol/server-messages.ts'
import { isWork } from '../connection/call-params.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import { withRefusal, type QuestionRefusal } from '../connection/refused-questions.ts'
import type { InFlightCall } from '../connection/requests.ts'
import type { UnfinishedCall } from '../connection/unfinished-calls.ts'
import { relatedTask } from '../eras/required-tasks.ts'

/** The calls that may have caused a question. */
type Causes = {
  readonly inFlight: readonly InFlightCall[]
  /** Tasks, and calls that nobody waits for any more. */
  readonly unfinished: readonly UnfinishedCall[]
  /** The question has named its call, by the stream that carried it or by a task's id. */
  readonly isNamed: boolean
}

/** `on` is the call whose stream has carried the question. */
export function causesOf(connection: McpConnection, question: ServerRequest, on: InFlightCall | null): Causes {
  const { unfinished } = connection
  const task = unfinished.task(jsonScalarAt(question.text, 'params', '_meta', relatedTask, 'taskId'))
  const mayBeCause = ({ party }: InFlightCall): boolean =>
    party.method === 'tasks/result'
      ? task === undefined || task === unfinished.task(jsonScalarAt(party.params, 'taskId'))
      : task === undefined && isWork(party.method)
  const inFlight = on === null ? connection.callsInFlight().filter(mayBeCause) : [on]
  if (task !== undefined) return { inFlight, unfinished: [task], isNamed: true }
  return { inFlight, unfinished: on === null ? unfinished.running : [], isNamed: on !== null }
}

export class UnansweredQuestions {
  /** Each call in flight has a listener of its own. */
  readonly #refusals = new WeakMap<CallListener | UnfinishedCall, QuestionRefusal>()

  record({ inFlight, unfinished }: Omit<Causes, 'isNamed'>, refusal: QuestionRefusal): void {
    for (const call of [...inFlight.map(({ party }) => party.listener), ...unfinished])
      if (this.#refusals.get(call) !== 'dismissed') this.#refusals.set(call, refusal)
  }

  /**
   * For a process that users do not share. Returns the function to call if nobody accepts the question. It concerns the
   * calls without a session, because those have no client that could have been asked.
   */
  watch(connection: McpConnection, question: ServerRequest, on: InFlightCall | null): () => void {
    const causes = causesOf(connection, question, on)
    const inFlight = causes.inFlight.filter(({ party }) => party.origin === null)
    const unfinished = causes.unfinished.filter(({ session }) => session === null)
    return () => this.record({ inFlight, unfinished }, 'elicitation')
  }

  /** The outcome that tells of a question that got no answer while the call ran. Null if there was none. */
  explain(connection: McpConnection | null, call: Call, listener: CallListener, outcome: Outcome): Outcome | null {
    const own = this.#refusals.get(listener)
    if (own !== undefined) this.#refusals.delete(listener)
    if (!isAnswer(outcome)) return null
    const taskOf = (taskId: unknown): UnfinishedCall | undefined => connection?.unfinished.task(taskId)
    const created = own && outcome.kind === 'result' && taskOf(jsonScalarAt(outcome.result, 'task', 'taskId'))
    if (created) {
      // The caller learns of it with the task's result.
      this.record({ inFlight: [], unfinished: [created] }, own)
      return null
    }
    const fetched = call.method === 'tasks/result' ? taskOf(jsonScalarAt(call.params, 'taskId')) : undefined
    const refusal = (fetched && this.#refusals.get(fetched)) ?? own
    return refusal ? withRefusal(outcome, call, refusal) : null
  }
}
