/** Translates between a query's conversation and the request and response bodies of the Chat Completions API. */
import type { ChatCompletionMessageParam } from 'openai/resources/chat/completions'
import { z } from 'zod'
import { OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'
import { markedMessage } from './cache-breakpoint.ts'
import { cacheUsage, signsOfCut, wholeCount } from './cut-warning.ts'
import { endingOf } from './finish-reason.ts'
import type { ModelMessage, ModelReply, ModelRequest } from './model.ts'

export function bodyOf(request: ModelRequest): object {
  const { system, messages, tools, toolChoice } = request
  const marked = markedMessage(request, 'text')
  const items: object[] = messages.map(messageOf)
  if (marked !== null) items[0] = marked
  const functions = tools.map(({ name, description, inputSchema }) => ({
    type: 'function',
    function: { name, description, parameters: { properties: {}, ...inputSchema } },
  }))
  // Ollama ignores `tool_choice`, so the last round also asks in words.
  const content = toolChoice === 'none' ? `${system}\nAnswer now, without calling tools.` : system
  return {
    messages: [{ role: 'system', content }, ...items],
    // The API refuses an empty list of tools.
    ...(tools.length > 0 && { tools: functions, tool_choice: toolChoice }),
  }
}

/** The request as one message without tools. Some endpoints refuse earlier calls in a request that has no tools. */
export function withoutTools(request: ModelRequest): ModelRequest {
  const parts = request.messages.map((message) => {
    if (message.role === 'user') return message.text
    if (message.role === 'assistant' && message.toolCalls.length === 0) return `Earlier answer: ${message.text}`
    if (message.role === 'assistant') return `Earlier tool calls: ${JSON.stringify(message.toolCalls)}`
    return `${message.isError ? 'Error' : 'Result'} of ${JSON.stringify(message.toolCallId)}: ${JSON.stringify(message.text)}`
  })
  const text = [...parts, 'Answer the question from these results.'].join('\n')
  return { ...request, tools: [], messages: [{ role: 'user', text }] }
}

/** Null if the body is no chat completion. `sent` is the body of the request. */
export function replyOf(body: unknown, sent: string): ModelReply | null {
  const { data } = completion.safeParse(body)
  const first = data?.choices[0]
  if (first === undefined) return null
  const { message, finish_reason: reason } = first
  const { content, tool_calls: calls } = message
  const parts = Array.isArray(content) ? content : []
  const refusal = message.refusal || parts.find(({ type }) => type === 'refusal')?.refusal
  if (refusal) throw new OperatingError('generation-failed', `the model refused: ${refusal.slice(0, 500)}`)
  const legacyCall = message['function_call']
  if (isObject(legacyCall) && legacyCall['name'] && (calls ?? []).length === 0)
    throw new OperatingError(
      'generation-failed',
      'the endpoint has put a call into the legacy field function_call; use one that supports tool_calls',
    )
  // Other parts hold reasoning or references.
  const texts = parts.filter(({ type }) => ['text', 'output_text'].includes(type ?? 'text'))
  return {
    text: Array.isArray(content) ? texts.map(({ text = '' }) => text).join('') : content,
    toolCalls: calls?.map(({ id, function: { name, arguments: given } }) => ({ id, name, arguments: given })),
    truncated: endingOf(reason, calls?.length ?? 0) === 'truncated',
    providerMessage: message,
    ...signsOfCut(sent, data?.usage ? wholeCount(data.usage.prompt_tokens, data.usage) : 0),
  }
}

const toolCall = z.looseObject({
  id: z.string().nullish(),
  function: z.looseObject({ name: z.string(), arguments: z.unknown().optional() }),
})
const contentPart = z.looseObject({
  type: z.string().nullish(),
  text: z.string().optional(),
  refusal: z.string().nullish(),
})
const assistantMessage = z.looseObject({
  content: z.union([z.string(), z.array(contentPart)]).nullish(),
  refusal: z.string().nullish(),
  tool_calls: z.array(toolCall).nullish(),
})
const completion = z.object({
  choices: z.array(z.object({ finish_reason: z.string().nullish(), message: assistantMessage.prefault({}) })),
  usage: cacheUsage.extend({ prompt_tokens: z.number() }).nullable().catch(null),
})

function messageOf(message: ModelMessage): ChatCompletionMessageParam {
  const { text } = message
  if (message.role === 'user') return { role: 'user', content: text }
  if (message.role === 'tool')
    return { role: 'tool', tool_call_id: message.toolCallId, content: message.isError ? `Error: ${text}` : text }
  // Providers add fields that they need back, such as Gemini's thought signatures and DeepSeek's reasoning.
  const whole: Record<string, unknown> = isObject(message.providerMessage)
    ? message.providerMessage
    : { content: text || null }
  const { tool_calls: given, ...original } = whole
  // This is an answer that the model is asked to correct. The API refuses an empty list of calls, and empty content.
  if (message.toolCalls.length === 0)
    return { ...original, role: 'assistant', content: text.trim() ? text : '(no answer)' }
  const originalCalls = z.array(toolCall).safeParse(given).data
  const calls = message.toolCalls.map(({ id, ...call }, at) => ({
    ...originalCalls?.[at],
    id,
    type: 'function' as const,
    function: { ...originalCalls?.[at]?.function, ...call },
  }))
  return { ...original, role: 'assistant', tool_calls: calls }
}
