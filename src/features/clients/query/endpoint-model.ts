import type { ChatCompletionMessageParam } from 'openai/resources/chat/completions'
import type { Dispatcher } from 'undici'
import { z } from 'zod'
import type { Config } from '../../../config/schema.ts'
import { parseObject } from '../../../mcp/protocol/json-rpc.ts'
import { openPool } from '../../../net/http-client/http-pool.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { redactText } from '../../../model/secrets.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'
import type { Clock } from '../../../std/clock.ts'
import { isObject } from '../../../std/is-object.ts'
import { pause } from '../../../std/pause.ts'
import type { Model, ModelMessage, ModelReply, ModelRequest } from './model.ts'

/**
 * A model behind an OpenAI-compatible Chat Completions endpoint. Requests go only to `baseUrl` and follow no redirect.
 * The `openai` client supplies only types: it has a default endpoint, adds headers from the environment, and waits for
 * Retry-After without a limit or a way to cancel.
 */
export function endpointModel(endpoint: Endpoint, clock: Clock): Model {
  return async (request) => {
    const { signal } = request
    const body = JSON.stringify({ ...endpoint.parameters, ...bodyOf(request), model: endpoint.model, stream: false })
    for (let attempt = 1; ; attempt += 1) {
      const response = await post(endpoint, body, signal)
      if (typeof response === 'string') return replyOf(response)
      const delayMs = response.retryAfterMs ?? retryDelayMs * 2 ** (attempt - 1)
      if (response.retry === 'never' || attempt >= endpoint.maxAttempts || delayMs > retryDelayMaxMs) throw response
      await pause(delayMs, { clock, signal })
      signal.throwIfAborted()
    }
  }
}

type Endpoint = Config['llm'] & { readonly baseUrl: string }

const retryDelayMs = 500
const retryDelayMaxMs = 60_000
const responseBytesMax = 8 * 1024 * 1024

const toolCall = z.object({
  id: z.string().nullish(),
  function: z.object({ name: z.string(), arguments: z.unknown().optional() }),
})
const choice = z.object({
  finish_reason: z.string().nullish(),
  message: z.object({
    content: z.union([z.string(), z.array(z.object({ text: z.string().optional() }))]).nullish(),
    refusal: z.string().nullish(),
    tool_calls: z.array(toolCall).nullish(),
  }),
})
const completion = z.object({ choices: z.array(choice) })

function bodyOf({ system, messages, tools, toolChoice }: ModelRequest): object {
  const functions = tools.map(({ name, description, inputSchema }) => ({
    type: 'function',
    function: { name, description, parameters: { properties: {}, ...inputSchema } },
  }))
  return {
    messages: [{ role: 'system', content: system }, ...messages.map(messageOf)],
    // The API refuses an empty list of tools.
    ...(tools.length > 0 && { tools: functions, tool_choice: toolChoice }),
  }
}

function messageOf(message: ModelMessage): ChatCompletionMessageParam {
  const { text } = message
  if (message.role === 'user') return { role: 'user', content: text }
  if (message.role === 'tool')
    return { role: 'tool', tool_call_id: message.toolCallId, content: message.isError ? `Error: ${text}` : text }
  const calls = message.toolCalls.map(({ id, ...call }) => ({ id, type: 'function' as const, function: call }))
  return { role: 'assistant', content: text || null, tool_calls: calls }
}

function replyOf(body: string): ModelReply {
  const first = completion.safeParse(parseObject(body)).data?.choices[0]
  if (first === undefined)
    throw new OperatingError('generation-failed', 'the model endpoint returned no chat completion; check llm.baseUrl')
  const { content, refusal, tool_calls: calls } = first.message
  if (refusal || first.finish_reason === 'content_filter')
    throw new OperatingError('generation-failed', `the model refused: ${refusal?.slice(0, 500) ?? 'content filter'}`)
  return {
    text: Array.isArray(content) ? content.map(({ text = '' }) => text).join('') : content,
    toolCalls: calls?.map((call) => ({ id: call.id, ...call.function })),
    truncated: first.finish_reason === 'length',
  }
}

async function post(endpoint: Endpoint, body: string, cancelled: AbortSignal): Promise<string | OperatingError> {
  const { baseUrl, apiKey, timeoutMs } = endpoint
  const { origin, pathname, search } = new URL(baseUrl)
  const path = `${pathname.replace(/(?:\/chat\/completions)?\/*$/, '')}/chat/completions${search}`
  const headers = { 'content-type': 'application/json', ...(apiKey && { authorization: `Bearer ${apiKey}` }) }
  const pool = openPool(origin, { maxResponseSize: responseBytesMax, headersTimeout: 0, bodyTimeout: 0 }, process.env)
  const timeout = AbortSignal.timeout(timeoutMs)
  try {
    const signal = AbortSignal.any([cancelled, timeout])
    const response = await pool.request({ origin, path, method: 'POST', headers, body, signal })
    const text = await response.body.text()
    return response.statusCode === 200 ? text : statusError(response, text, apiKey ?? '')
  } catch (error) {
    const code = isObject(error) && typeof error['code'] === 'string' ? error['code'] : 'connection error'
    const message = timeout.aborted
      ? `the model did not answer within ${timeoutMs} ms; see llm.timeoutMs`
      : `the request to the model endpoint failed (${code}); check llm.baseUrl`
    return new OperatingError('generation-failed', message, { retry: 'after' })
  } finally {
    await pool.destroy()
  }
}

function statusError(
  { statusCode: status, headers }: Dispatcher.ResponseData,
  body: string,
  apiKey: string,
): OperatingError {
  const error = parseObject(body)?.['error']
  const { message, code } = isObject(error) ? error : { message: error, code: null }
  const masked = typeof message === 'string' ? new KnownSecrets([apiKey]).mask(message) : null
  const reason = masked === null ? '' : `: ${redactText(masked.slice(0, 2000)).slice(0, 500)}`
  // Providers quote part of a rejected key.
  const detail = status === 401 ? '; check llm.apiKey' : reason
  const hint = status === 404 || status < 400 ? '; check llm.baseUrl and llm.model' : ''
  const isTransient = status >= 500 || status === 408 || (status === 429 && code !== 'insufficient_quota')
  const retryAfter = String(headers['retry-after'])
  const waitMs = /^[\d.]+$/.test(retryAfter) ? Number(retryAfter) * 1000 : Date.parse(retryAfter) - Date.now()
  return new OperatingError('generation-failed', `the model endpoint returned HTTP ${status}${detail}${hint}`, {
    retry: isTransient ? 'after' : 'never',
    ...(waitMs >= 0 && { retryAfterMs: waitMs }),
  })
}
