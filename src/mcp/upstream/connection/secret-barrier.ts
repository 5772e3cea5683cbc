/**
 * Keeps a team's secrets from the clients of one connection. Diagnostics and listings are masked (mask-message.ts). But
 * masking would corrupt data, so any other message passes whole or not at all.
 */
import { replaceJson, sliceJson, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { blockedSecretError, describeSecret } from '../../calls/blocked-secret.ts'
import { eventNotifications } from '../../protocol/events.ts'
import { patched, resultTypeOf, textAt } from '../../protocol/modern.ts'
import { isToolError, jsonOf, resultOutline } from '../../protocol/results.ts'
import {
  readServerMessages,
  type ServerMessage,
  type ServerNotification,
  type ServerRequest,
} from '../../protocol/server-messages.ts'
import { LogBudget } from '../../../process/child/log-budget.ts'
import type { FindSecret } from '../secret-finder.ts'
import type { Link } from './link.ts'
import { isDiagnostic, isListing } from './mask-message.ts'
import type { ConnectionOptions } from './mcp-connection.ts'
import type { Requests } from './requests.ts'
import { dismissalOf } from './server-requests.ts'

type Answer = Extract<ServerMessage, { kind: 'result' | 'error' }>

export class SecretBarrier {
  readonly #find: FindSecret
  readonly #options: ConnectionOptions
  readonly #link: Link
  readonly #requests: Requests
  readonly #logBudget: LogBudget
  /** The calls during which a request was blocked, with the error that takes the place of their answer. */
  readonly #failing = new WeakMap<object, JsonText>()

  constructor(find: FindSecret, options: ConnectionOptions, { link, requests }: { link: Link; requests: Requests }) {
    this.#find = find
    this.#options = options
    this.#link = link
    this.#requests = requests
    this.#logBudget = new LogBudget(options.clock, options.limits.logLinesPerSecond)
  }

  /** Returns the message, what takes its place, or null if it has been dealt with. */
  check(message: ServerMessage, streamId: number | null): ServerMessage | null {
    if (message.kind === 'result' || message.kind === 'error') return this.#checkAnswer(message)
    if (message.kind === 'request') return this.#checkRequest(message, streamId)
    return message.kind === 'notification' ? this.#checkNotification(message, streamId) : message
  }

  #checkAnswer(answer: Answer): Answer {
    const request = this.#requests.find(answer.id)
    if (request === undefined || isListing(request.method)) return answer
    const error = this.#failing.get(request) ?? this.#errorFor(answer)
    return error === null ? answer : { kind: 'error', id: answer.id, error }
  }

  #errorFor(answer: Answer): JsonText | null {
    if (answer.kind === 'error') return null
    const found = this.#find(jsonOf(answer))
    if (found === null || isDiagnostic(answer)) return null
    const isQuestion = resultTypeOf(resultOutline(answer)) === 'input_required'
    return blockedSecretError(this.#options.server, isQuestion ? 'request' : 'result', found)
  }

  /**
   * The tool goes on without its answer, and may then report a success. So the call fails, but only once the server has
   * ended it. A request outside a call's stream does not say which call has sent it, and fails all that may have.
   */
  #checkRequest(request: ServerRequest, streamId: number | null): ServerRequest | null {
    const found = this.#find(request.text)
    if (found === null) return request
    const error = blockedSecretError(this.#options.server, 'request', found)
    const sender = streamId === null ? null : this.#requests.inFlight(streamId)
    for (const call of sender === null ? this.#requests.allInFlight() : [sender]) this.#failing.set(call, error)
    this.#log(request.method, describeSecret(found))
    this.#link.answer(dismissalOf(request.method, request.id, error))
    return null
  }

  #checkNotification(notification: ServerNotification, streamId: number | null): ServerMessage | null {
    const { method, text } = notification
    if (method === 'notifications/tasks') return this.#checkTask(notification)
    const found = isDiagnostic(notification) ? null : this.#find(text)
    if (found === null) return notification
    // A subscriber must not miss an event without knowing.
    if (method === eventNotifications.event)
      this.#requests.failStream(text, streamId, blockedSecretError(this.#options.server, 'event', found))
    this.#log(method, describeSecret(found))
    return null
  }

  /** The notification of a task's status also carries its result or its questions. */
  #checkTask(notification: ServerNotification): ServerMessage | null {
    const range = notification.members.get('params')
    if (range === undefined) return notification
    const task = sliceJson(notification.text, range)
    const result = textAt(task, 'result')
    const data = result ?? textAt(task, 'inputRequests')
    const found = data === undefined || isToolError({ kind: 'result', result: data }) ? null : this.#find(data)
    if (found === null) return notification
    const error = blockedSecretError(this.#options.server, result === undefined ? 'request' : 'result', found)
    const failed = patched(task, { status: toJsonText('failed'), error, result: undefined, inputRequests: undefined })
    return readServerMessages(replaceJson(notification.text, range, failed))[0] ?? null
  }

  #log(method: string, secret: string): void {
    const { log, mask } = this.#options
    if (this.#logBudget.take() !== null) log.warn('upstream-secret-blocked', { method: mask(method), secret })
  }
}
