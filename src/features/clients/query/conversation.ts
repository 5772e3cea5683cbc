import { z } from 'zod'
import type { Config } from '../../../config/schema.ts'
import { parseObject } from '../../../mcp/protocol/json-rpc.ts'
import { isGuardFailure, isLostState } from '../../../model/failure-phrases.ts'
import {
  callAsText,
  callAsTextAdvice,
  correctionFor,
  whyUnfinished,
  withoutThoughts,
} from '../../../model/language-model/answer-text.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Clock } from '../../../std/clock.ts'
import { exceededLimit } from '../../../std/json/json-budget.ts'
import { isObject } from '../../../std/is-object.ts'
import { isJson } from '../../../std/json/json-syntax.ts'
import { asJsonText, jsonMember, sliceJson, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import type { Log } from '../../../std/log/log.ts'
import { within } from '../../../std/within.ts'
import { RawJson } from '../../../operations/raw-json.ts'
import { quoted } from '../../../operations/validation.ts'
import { toServerNames } from './core/argument-names.ts'
import { instructions, truncate } from './core/prompt.ts'
import { givenText, type Model, type ModelMessage, type ModelRequest, type ModelToolCall } from './model.ts'
import type { TracedCall } from './operations.ts'
import { argumentProblem, type OfferedTool } from './toolbox.ts'

/**
 * Alternates between the model and its tool calls until it answers. An invalid call is not sent; the model is told why.
 */
export class Conversation {
  readonly #options: ConversationOptions
  readonly #ended = new AbortController()
  readonly #messages: ModelMessage[] = []
  readonly #calls: TracedCall[] = []
  readonly #warnings: Set<string>
  #charsLeft: number
  #mayHaveWritten = false
  #deadline = 0
  /** Why the current request to the model is being repeated. */
  #retryReason: string | undefined

  constructor(options: ConversationOptions) {
    this.#options = options
    this.#warnings = new Set(options.warnings)
    const tools = JSON.stringify(options.tools.map(({ definition }) => definition))
    this.#charsLeft = options.limits.contextCharsMax - instructions.length - tools.length
  }

  /** A failure carries the calls made so far in `details.calls`, and the warnings in `details.warnings`. */
  async run(prompt: string, cancelled: AbortSignal): Promise<Answer> {
    const { clock, limits } = this.#options
    this.#deadline = clock.monotonic() + limits.timeoutMs
    this.#append({ role: 'user', text: prompt })
    try {
      const answer = cancelled.aborted
        ? 'late'
        : await within(this.#rounds(), { clock, ms: limits.timeoutMs, cancelled })
      if (answer !== 'late') return answer
      if (cancelled.aborted) throw new OperatingError('cancelled', 'the query was cancelled')
      throw timedOut(`the query did not finish within ${limits.timeoutMs} ms`, 'see query.timeoutMs', this.#retryReason)
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error
      const { code, message, retry, retryAfterMs, details } = error
      throw new OperatingError(code, message, {
        ...(this.#mayHaveWritten ? { retry: 'outcome-unknown' } : { retry, ...(retryAfterMs && { retryAfterMs }) }),
        details: {
          ...(details?.['stateLost'] === true && { stateLost: true }),
          calls: [...this.#calls],
          warnings: [...this.#warnings],
        },
      })
    } finally {
      this.#ended.abort()
    }
  }

  async #rounds(): Promise<Answer> {
    const { tools, limits } = this.#options
    const { roundsMax } = limits
    const names = tools.map(({ definition }) => definition.name)
    for (let round = 1; ; round += 1) {
      this.#checkSize()
      const isLast = round === roundsMax || this.#charsLeft < roundCharsMin
      const { text, toolCalls = [], truncated, providerMessage, warning } = await this.#generate(round, isLast)
      if (warning !== undefined) this.#warnings.add(warning)
      if (truncated === true)
        throw generationFailed(`the model's reply was truncated; ${warning ?? 'raise its output token limit'}`)
      if (toolCalls.length === 0) {
        if (!text?.trim()) throw generationFailed('the model returned neither an answer nor a tool call')
        const problem = whyUnfinished(text, names)
        if (problem === null) return { answer: text, calls: this.#calls, rounds: round, warnings: [...this.#warnings] }
        const advice = problem === callAsText ? callAsTextAdvice : 'see query.roundsMax'
        if (isLast) throw generationFailed(`the model gave no valid answer in ${round} rounds (${problem}); ${advice}`)
        this.#append({ role: 'assistant', text, toolCalls: [], providerMessage })
        this.#append({ role: 'user', text: correctionFor(problem) })
        continue
      }
      if (isLast) {
        const limit = round === roundsMax ? 'roundsMax' : 'contextCharsMax'
        throw generationFailed(`the model gave no answer in ${round} rounds; see query.${limit}`)
      }
      if (toolCalls.length > roundCallsMax)
        throw generationFailed(`the model requested ${toolCalls.length} calls at once; the limit is ${roundCallsMax}`)
      const calls = toolCalls.map((call, at) => requestedCall(call, `call_${round}_${at}`, tools))
      // Endpoints refuse a history that contains malformed arguments.
      const echoed = calls.map(({ id, name, written, value }) => ({ id, name, arguments: value ? written : '{}' }))
      const original = providerMessage === undefined ? {} : { providerMessage }
      this.#append({ role: 'assistant', text: text ?? '', toolCalls: echoed, ...original })
      this.#checkSize()
      // Half of the remaining context stays free for later rounds.
      const outputMax = Math.floor(this.#charsLeft / 2 / calls.length)
      for (const call of calls) await this.#perform(call, round, outputMax)
    }
  }

  async #generate(round: number, isLast: boolean): Promise<z.output<typeof replySchema>> {
    const { model, tools, progress, log, clock } = this.#options
    const startedAt = clock.monotonic()
    const { signal } = this.#ended
    signal.throwIfAborted()
    progress(`asking the model (round ${round})`)
    const reply = await checkedReply(
      model,
      {
        system: instructions,
        messages: [...this.#messages],
        sharedChars: this.#options.sharedChars,
        tools: tools.map(({ definition }) => definition),
        toolChoice: isLast ? 'none' : 'auto',
        signal,
        timeLeftMs: () => this.#deadline - clock.monotonic(),
        onRetry: (reason) => {
          this.#retryReason = reason
        },
      },
      log,
    )
    this.#retryReason = undefined
    const durationMs = Math.round(clock.monotonic() - startedAt)
    log.debug('query-round', { round, messages: this.#messages.length, calls: reply.toolCalls?.length, durationMs })
    return reply
  }

  async #perform(call: RequestedCall, round: number, outputMax: number): Promise<void> {
    const { clock, log } = this.#options
    this.#ended.signal.throwIfAborted()
    const { tool } = call
    const startedAt = clock.monotonic()
    const traced = {
      round,
      tool: tool?.publicName ?? call.name,
      arguments: new RawJson(call.value ? asJsonText(call.json) : toJsonText(call.json)),
    }
    // The trace shows this entry if the query times out during the call.
    const at = this.#calls.push({ ...traced, status: 'unknown', output: '', durationMs: 0 }) - 1
    const { status, output: whole, failure } = await this.#execute(call)
    const output = truncate(whole, outputMax)
    const durationMs = Math.round(clock.monotonic() - startedAt)
    this.#calls[at] = { ...traced, status, output, durationMs }
    log.debug('query-call', { round, tool: truncate(traced.tool, 200), status, chars: whole.length, durationMs })
    // The lost-state notification is for the caller, and comes only once.
    if (failure !== undefined && isLostState(failure)) throw failure
    // The model would probably try again, which could apply the change twice.
    if (status === 'unknown' && tool?.isReadOnly === false)
      throw new OperatingError('outcome-unknown', `the query stopped because ${traced.tool} may have run: ${output}`)
    if (output !== whole)
      this.#warnings.add(`the model saw only the start of a result of ${traced.tool}; see query.contextCharsMax`)
    if (failure !== undefined)
      this.#warnings.add(`the model got no result from ${traced.tool}: ${truncate(failure.message, 300)}`)
    this.#append({ role: 'tool', toolCallId: call.id, text: output, isError: status !== 'succeeded' })
  }

  async #execute({ name, json, value, tool }: RequestedCall): Promise<CallResult> {
    if (tool === undefined) return { status: 'rejected', output: `tool ${quoted(name)} is not available` }
    const problem = value ? argumentProblem(tool, value) : `expected a JSON object, got ${quoted(json)}`
    if (problem !== null) return { status: 'rejected', output: `invalid arguments: ${problem}` }
    this.#options.progress(`calling ${tool.publicName}`)
    this.#mayHaveWritten ||= !tool.isReadOnly
    try {
      return resultOf(await this.#options.callTool(tool.publicName, asJsonText(json), this.#ended.signal))
    } catch (error) {
      if (!(error instanceof OperatingError) || error.code === 'internal') throw error
      const isUnknown = error.code === 'outcome-unknown' || error.retry === 'outcome-unknown'
      // An error of the server, or a denial by a policy, is an answer. A guard that could not do its check is not.
      const isAnswer =
        error.code === 'denied' ? !isGuardFailure(error) : error.code === 'server-failed' && error.said !== undefined
      return {
        status: isUnknown ? 'unknown' : 'failed',
        output: error.said ?? error.message,
        ...(!isAnswer && { failure: error }),
      }
    }
  }

  #append(message: ModelMessage): void {
    this.#messages.push(message)
    this.#charsLeft -= sizeOf(message)
  }

  #checkSize(): void {
    if (this.#charsLeft < 0) throw generationFailed('the conversation exceeds query.contextCharsMax')
  }
}

export type ConversationOptions = {
  readonly model: Model
  readonly tools: readonly OfferedTool[]
  readonly limits: Config['query']
  readonly sharedChars?: ModelRequest['sharedChars']
  /** Those known before the first round. */
  readonly warnings?: readonly string[]
  readonly callTool: (name: string, args: JsonText, signal: AbortSignal) => Promise<JsonText>
  readonly progress: (message: string) => void
  readonly clock: Clock
  readonly log: Log
}

type Answer = {
  readonly answer: string
  readonly calls: readonly TracedCall[]
  readonly rounds: number
  readonly warnings: readonly string[]
}
/** `failure` is set if neither the tool nor a policy has answered the call. */
type CallResult = Pick<TracedCall, 'status' | 'output'> & { readonly failure?: OperatingError }
type RequestedCall = {
  readonly id: string
  readonly name: string
  readonly tool: OfferedTool | undefined
  /** The arguments as the model wrote them. */
  readonly written: string
  /** The arguments under the server's names. */
  readonly json: string
  /** Undefined unless `json` is a JSON object. */
  readonly value: object | undefined
}

export const roundCallsMax = 32
export const roundCharsMin = 1000

const replySchema = z.object({
  text: z.string().nullish(),
  toolCalls: z
    .array(z.object({ id: z.string().nullish(), name: z.string(), arguments: z.unknown().optional() }))
    .optional(),
  truncated: z.boolean().optional(),
  providerMessage: z.unknown().optional(),
  warning: z.string().optional(),
  isPromptCut: z.boolean().optional(),
})

/** Returns the reply without the model's thoughts. Throws `generation-failed`, unless the request was aborted. */
export async function checkedReply(
  model: Model,
  request: ModelRequest,
  log: Log,
): Promise<z.output<typeof replySchema>> {
  try {
    const reply = await model(request)
    const { data } = replySchema.safeParse(typeof reply === 'string' ? { text: reply } : reply)
    if (data !== undefined) return { ...data, text: withoutThoughts(data.text ?? '', givenText(request)) }
  } catch (error) {
    if (request.signal.aborted || (error instanceof OperatingError && error.code === 'generation-failed')) throw error
    log.warn('model-failed', { error })
    throw generationFailed('the model function threw an error; see model-failed in the node log')
  }
  throw generationFailed('the model function must return a string or {text, toolCalls}')
}

export function sizeOf(message: ModelMessage): number {
  if (message.role !== 'assistant') return message.text.length
  const plain = message.text.length + JSON.stringify(message.toolCalls).length
  return Math.max(plain, JSON.stringify(message.providerMessage ?? null).length)
}

export function generationFailed(message: string): OperatingError {
  return new OperatingError('generation-failed', message)
}

/** More time would not help if the attempts fail for a reason of their own, such as `llm.timeoutMs`. */
export function timedOut(finding: string, advice: string, retryReason: string | undefined): OperatingError {
  return generationFailed(
    retryReason === undefined ? `${finding}; ${advice}` : `${finding}, after a failed attempt: ${retryReason}`,
  )
}

export function requestedCall(
  { id, name, arguments: given }: ModelToolCall,
  fallbackId: string,
  tools: readonly OfferedTool[],
): RequestedCall {
  const tool = tools.find(({ definition }) => definition.name === name)
  const written = typeof given === 'string' ? given.trim() || '{}' : JSON.stringify(given ?? {})
  const json = isJson(written) ? toServerNames(written, tool?.aliases) : written
  return { id: id || fallbackId, name, tool, written, json, value: parseObject(json) }
}

export function resultOf(result: JsonText): CallResult {
  const exceeded = exceededLimit(result)
  if (exceeded !== null) return { status: 'failed', output: `the call finished, but its result ${exceeded.message}` }
  const { content, isError } = parseObject(result) ?? {}
  const texts = (Array.isArray(content) ? content : []).filter(isObject).map((block) => {
    const { text, uri } = isObject(block['resource']) ? block['resource'] : block
    return typeof text === 'string' ? text : JSON.stringify({ type: block['type'], uri })
  })
  const structured = jsonMember(result, 'structuredContent')
  const output = texts.join('\n') || (structured === undefined ? '' : sliceJson(result, structured))
  return { status: isError === true ? 'failed' : 'succeeded', output }
}
