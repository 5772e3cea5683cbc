/**
 * Decides who gets a question of a server that has one connection for all users. Over stdio, a question does not name
 * its call, so it goes to the user whose calls are running:
 *
 * | When a question arrives                                                        | The node                   |
 * | ------------------------------------------------------------------------------ | -------------------------- |
 * | All running calls are one user's, and a client that can answer waits for one   | Asks that client           |
 * | Calls are running, and none came from a client that can answer                 | Answers "Method not found" |
 * | Anything else: several users, a cancelled call, or no call                     | Dismisses the question     |
 *
 * If a question does name its call, by the stream that carries it or by a task's id, only that call counts.
 */
import type { SessionId } from '../../../model/ids.ts'
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import { isAnswer } from '../../calls/effect.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { paramOf, type ServerRequest } from '../../protocol/server-messages.ts'
import { isWork } from '../connection/call-params.ts'
import type { Clients } from '../connection/clients.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import { withCapabilityNote, withRefusal, type QuestionRefusal } from '../connection/refused-questions.ts'
import type { InFlightCall } from '../connection/requests.ts'
import { dismissalOf } from '../connection/server-requests.ts'
import { userOf, type CallUser, type UnfinishedCall } from '../connection/unfinished-calls.ts'
import { relatedTask } from '../eras/required-tasks.ts'
import { LikelyClient } from './likely-client.ts'

/** Who may be asked for a server's request. */
export type Recipients = {
  /** The calls that may have caused it. */
  readonly calls: readonly InFlightCall[]
  /** Chooses among them. */
  readonly likely: LikelyClient | undefined
  /** The session to ask if there is no such call. */
  readonly session?: SessionId | undefined
  /** Called if the user does not accept. */
  readonly onDeclined?: () => void
}

export class SharedQuestions {
  readonly #clients: Clients
  readonly #likely: LikelyClient
  /** Each call in flight has a listener of its own. */
  readonly #refusals = new WeakMap<CallListener | UnfinishedCall, QuestionRefusal>()

  constructor(clients: Clients) {
    this.#clients = clients
    this.#likely = new LikelyClient(clients, { knowsCapabilities: false })
  }

  /** Returns null if the node has answered the question itself. `on` is the call whose stream has carried it. */
  route(connection: McpConnection, question: ServerRequest, on: InFlightCall | null): Recipients | null {
    const { unfinished } = connection
    const task = unfinished.task(jsonScalarAt(question.text, 'params', '_meta', relatedTask, 'taskId'))
    const mayBeCause = ({ party }: InFlightCall): boolean =>
      party.method === 'tasks/result'
        ? task === undefined || task === unfinished.task(jsonScalarAt(party.params, 'taskId'))
        : task === undefined && isWork(party.method)
    const inFlight = on === null ? connection.callsInFlight().filter(mayBeCause) : [on]
    const named = task === undefined ? [] : [task]
    const isNamed = on !== null || task !== undefined
    const running: CallUser[] = [...inFlight.map(userOf), ...(isNamed ? named : unfinished.running)]

    const kind = question.method === 'elicitation/create' ? 'elicitation' : 'sampling'
    const mode = kind === 'sampling' ? kind : String(paramOf(question, 'mode') ?? 'form')
    const canAnswer = ({ session }: CallUser): boolean => this.#abilitiesOf(session)?.includes(mode) === true
    const calls = inFlight.filter((call) => !call.isAbandoned && canAnswer(userOf(call)))
    const session = named.find(canAnswer)?.session ?? undefined
    const isOneUser = running.every(({ user }) => user === running[0]?.user)
    const listenersOf = (some: readonly InFlightCall[]): CallListener[] => some.map(({ party }) => party.listener)
    if (isOneUser && (calls.length > 0 || session !== undefined)) {
      // The question may be that of the user's workflow, whose step must not succeed if the user declines.
      const unasked = [
        ...listenersOf(inFlight.filter((call) => !canAnswer(userOf(call)))),
        ...(isNamed ? [] : unfinished.running.filter((each) => !canAnswer(each))),
      ]
      return { calls, likely: this.#likely, session, onDeclined: () => this.#record(unasked, 'dismissed') }
    }

    if (running.length > 0 && !running.some((each) => this.#mayAnswer(each, kind))) {
      this.#record([...listenersOf(inFlight), ...(isNamed ? named : unfinished.running)], kind)
      connection.refuse(question)
    } else {
      this.#record([...listenersOf(inFlight), ...(isNamed ? named : unfinished.tasks)], 'dismissed')
      connection.requester.answer(dismissalOf(question.method, question.id, unknownRecipient))
    }
    return null
  }

  /** Tells a call's caller of a question that was refused while the call ran. */
  explain(connection: McpConnection | null, call: Call, listener: CallListener, outcome: Outcome): Outcome {
    const own = this.#refusals.get(listener)
    if (own !== undefined) this.#refusals.delete(listener)
    if (!isAnswer(outcome)) return outcome
    const taskOf = (taskId: unknown): UnfinishedCall | undefined => connection?.unfinished.task(taskId)
    const created = own && outcome.kind === 'result' && taskOf(jsonScalarAt(outcome.result, 'task', 'taskId'))
    if (created) {
      // The caller learns of it with the task's result.
      this.#record([created], own)
      return outcome
    }
    const fetched = call.method === 'tasks/result' ? taskOf(jsonScalarAt(call.params, 'taskId')) : undefined
    const refusal = (fetched && this.#refusals.get(fetched)) ?? own
    return refusal ? withRefusal(outcome, call, refusal) : withCapabilityNote(outcome, call, { mayAsk: true })
  }

  #record(calls: readonly (CallListener | UnfinishedCall)[], refusal: QuestionRefusal): void {
    for (const call of calls) if (this.#refusals.get(call) !== 'dismissed') this.#refusals.set(call, refusal)
  }

  /** A session that has ended may have been able to. */
  #mayAnswer({ session }: CallUser, kind: 'elicitation' | 'sampling'): boolean {
    if (session === null) return false
    const client = this.#clients.find(session)
    return client === undefined || this.#clients.answerAbilitiesOf(client)?.capabilities[kind] !== undefined
  }

  #abilitiesOf(session: SessionId | null): readonly string[] | undefined {
    const client = session === null ? undefined : this.#clients.find(session)
    return client && this.#clients.answerAbilitiesOf(client)?.name.split(',')
  }
}

const unknownRecipient = rpcError(rpcCodes.internalError, 'Quorate cannot tell which user this question is for')
