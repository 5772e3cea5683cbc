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
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { paramOf, type ServerRequest } from '../../protocol/server-messages.ts'
import type { Clients } from '../connection/clients.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import type { InFlightCall } from '../connection/requests.ts'
import { dismissalOf } from '../connection/server-requests.ts'
import { userOf, type CallUser } from '../connection/unfinished-calls.ts'
import { LikelyClient } from './likely-client.ts'
import { causesOf, UnansweredQuestions } from './unanswered-questions.ts'

/** Who may be asked for a server's request. */
export type Recipients = {
  /** The calls that may have caused it. */
  readonly calls: readonly InFlightCall[]
  /** Chooses among them. */
  readonly likely: LikelyClient | undefined
  /** The session to ask if there is no such call. */
  readonly session?: SessionId | undefined
  /** Called if the user does not accept. */
  readonly onDeclined?: (() => void) | undefined
}

export class SharedQuestions {
  readonly unanswered = new UnansweredQuestions()
  readonly #clients: Clients
  readonly #likely: LikelyClient

  constructor(clients: Clients) {
    this.#clients = clients
    this.#likely = new LikelyClient(clients, { knowsCapabilities: false })
  }

  /** Returns null if the node has answered the question itself. `on` is the call whose stream has carried it. */
  route(connection: McpConnection, question: ServerRequest, on: InFlightCall | null): Recipients | null {
    const { inFlight, unfinished, isNamed } = causesOf(connection, question, on)
    const running: CallUser[] = [...inFlight.map(userOf), ...unfinished]

    const kind = question.method === 'elicitation/create' ? 'elicitation' : 'sampling'
    const mode = kind === 'sampling' ? kind : String(paramOf(question, 'mode') ?? 'form')
    const canAnswer = ({ session }: CallUser): boolean => this.#abilitiesOf(session)?.includes(mode) === true
    const calls = inFlight.filter((call) => !call.isAbandoned && canAnswer(userOf(call)))
    const session = (isNamed ? unfinished.find(canAnswer)?.session : null) ?? undefined
    const isOneUser = running.every(({ user }) => user === running[0]?.user)
    if (isOneUser && (calls.length > 0 || session !== undefined)) {
      // The question may be that of the user's workflow, whose step must not succeed if the user declines.
      const unasked = {
        inFlight: inFlight.filter((call) => !canAnswer(userOf(call))),
        unfinished: isNamed ? [] : unfinished.filter((each) => !canAnswer(each)),
      }
      return { calls, likely: this.#likely, session, onDeclined: () => this.unanswered.record(unasked, 'dismissed') }
    }

    if (running.length > 0 && !running.some((each) => this.#mayAnswer(each, kind))) {
      this.unanswered.record({ inFlight, unfinished }, kind)
      connection.refuse(question)
    } else {
      this.unanswered.record({ inFlight, unfinished: isNamed ? unfinished : connection.unfinished.tasks }, 'dismissed')
      connection.requester.answer(dismissalOf(question.method, question.id, unknownRecipient))
    }
    return null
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
