/** Translates between a query's conversation and the request and response bodies of OpenAI's Responses API. */
import { z } from 'zod'
import { OperatingError } from '../../../model/operating-error.ts'
import { asJsonText, jsonScalarAt } from '../../../std/json/json-text.ts'
import { markedMessage } from './cache-breakpoint.ts'
import { cacheUsage, signsOfCut, wholeCount } from './cut-warning.ts'
import type { ModelMessage, ModelReply, ModelRequest } from './model.ts'

/**
 * The provider stores nothing, so each request repeats the conversation, with the model's reasoning in encrypted form.
 */
export function bodyOf(request: ModelRequest): object {
  const { system, messages, tools, toolChoice } = request
  const marked = markedMessage(request, 'input_text')
  const items: object[] = messages.flatMap(itemsOf)
  if (marked !== null) items[0] = marked
  // This API makes a function strict by default, which would turn its optional arguments into required ones.
  const functions = tools.map(({ name, description, inputSchema }) => ({
    type: 'function',
    name,
    description,
    parameters: { properties: {}, ...inputSchema },
    strict: false,
  }))
  return {
    instructions: toolChoice === 'none' ? `${system}\nAnswer now, without calling tools.` : system,
    input: items,
    ...(tools.length > 0 && { tools: functions, tool_choice: toolChoice }),
  }
}

/** `llm.parameters` may replace these: a model without reasoning can refuse `include`. */
export const defaults = { store: false, include: ['reasoning.encrypted_content'] }

/** Null if the body is no response. `sent` is the body of the request. */
export function replyOf(body: unknown, sent: string): ModelReply | null {
  const { data } = response.safeParse(body)
  if (data === undefined) return null
  const { status, output, incomplete_details: details } = data
  const messages = output.filter(({ type }) => type === 'message')
  const refusal = messages.flatMap(({ content }) => content ?? []).find(({ type }) => type === 'refusal')
  if (refusal !== undefined || details?.reason === 'content_filter')
    throw new OperatingError(
      'generation-failed',
      `the model refused: ${refusal?.refusal?.slice(0, 500) ?? 'content filter'}`,
    )
  if (status && status !== 'completed' && status !== 'incomplete')
    throw new OperatingError('generation-failed', `the model stopped early: ${status.slice(0, 200)}`, {
      retry: 'after',
    })
  // Commentary says what the model is about to do, and is no part of an answer.
  const answers = messages.filter(({ phase }) => phase !== 'commentary')
  const texts = answers.map(({ content }) => (content ?? []).map(({ text }) => text ?? '').join(''))
  return {
    text: texts.filter((text) => text !== '').join('\n\n'),
    toolCalls: output
      .filter(isCall)
      .map(({ call_id: id, name, arguments: given }) => ({ id, name: name ?? '', arguments: given })),
    truncated:
      [data, ...output].some((each) => each.status === 'incomplete') || isAtTokenLimit(sent, data.usage?.output_tokens),
    providerMessage: output,
    ...signsOfCut(sent, data.usage ? wholeCount(data.usage.input_tokens, data.usage) : 0),
  }
}

/** llama.cpp calls a response `completed` although `max_output_tokens` has cut it off. */
function isAtTokenLimit(sent: string, tokens: number | null | undefined): boolean {
  const limit = jsonScalarAt(asJsonText(sent), 'max_output_tokens')
  return typeof limit === 'number' && limit > 0 && (tokens ?? 0) >= limit
}

const item = z.looseObject({
  type: z.string(),
  content: z
    .array(z.looseObject({ type: z.string(), text: z.string().nullish(), refusal: z.string().nullish() }))
    .nullish(),
  status: z.string().nullish(),
  phase: z.string().nullish(),
  call_id: z.string().nullish(),
  name: z.string().nullish(),
  arguments: z.unknown().optional(),
})
const response = z.object({
  status: z.string().nullish(),
  output: z.array(item),
  incomplete_details: z.object({ reason: z.string().nullish() }).nullish(),
  usage: cacheUsage.extend({ input_tokens: z.number(), output_tokens: z.number().nullish() }).nullable().catch(null),
})

const isCall = ({ type }: { readonly type: string }): boolean => type === 'function_call'

function itemsOf(message: ModelMessage): object[] {
  const { text } = message
  if (message.role === 'user') return [{ role: 'user', content: text }]
  if (message.role === 'tool')
    return [
      { type: 'function_call_output', call_id: message.toolCallId, output: message.isError ? `Error: ${text}` : text },
    ]
  const calls = message.toolCalls.map(({ id, ...call }) => ({ type: 'function_call', call_id: id, ...call }))
  const original = z.array(item).safeParse(message.providerMessage).data
  if (original === undefined) return [...(text === '' ? [] : [{ role: 'assistant', content: text }]), ...calls]
  // The API refuses reasoning that nothing follows.
  if (text === '' && calls.length === 0) return []
  // A call is accepted only after the reasoning that led to it, so the items keep their order.
  return original.map((each) => (isCall(each) ? { ...each, ...calls.shift() } : each))
}
