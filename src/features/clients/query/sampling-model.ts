import { z } from 'zod'
import { parseObject } from '../../../mcp/protocol/json-rpc.ts'
import { withoutThoughts } from '../../../model/language-model/answer-text.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'
import type { McpCaller } from '../../../operations/operation.ts'
import { endingOf } from './finish-reason.ts'
import { givenText, type Model, type ModelMessage, type ModelReply, type ModelRequest } from './model.ts'

/**
 * The model of the calling MCP client, or null if the client does not support sampling. A client without
 * `sampling.tools` gets the tools as text, and its model requests calls by replying with JSON.
 */
export function samplingModel(caller: McpCaller | undefined): Model | null {
  const sampling = caller?.capabilities['sampling']
  if (caller === undefined || !isObject(sampling)) return null
  const hasTools = isObject(sampling['tools'])
  return async (request) => {
    const params = { ...(hasTools ? nativeParams(request) : textParams(request)), maxTokens }
    const result = await caller.request('sampling/createMessage', params, request.signal).catch((error: unknown) => {
      const reason = describeError(error).slice(0, 500)
      throw new OperatingError('generation-failed', `sampling failed: ${reason}`)
    })
    const reply = replyOf(result)
    return hasTools || reply.truncated === true
      ? reply
      : callsInText(withoutThoughts(reply.text ?? '', givenText(request)))
  }
}

const maxTokens = 4096
const textProtocol =
  'To call tools, reply with only this JSON: {"toolCalls":[{"name":"TOOL","arguments":{}}]}. Any other reply is your final answer.'

const block = z.object({
  type: z.string(),
  text: z.string().default(''),
  id: z.string().optional(),
  name: z.string().default(''),
  input: z.unknown().optional(),
})
const samplingResult = z.object({ content: z.union([block, z.array(block)]), stopReason: z.string().nullish() })
const textCalls = z.object({ toolCalls: z.array(z.object({ name: z.string(), arguments: z.unknown().optional() })) })

function nativeParams({ system, messages, tools, toolChoice }: ModelRequest): object {
  return {
    systemPrompt: system,
    messages: turnsOf(messages).map(({ role, parts }) => ({ role, content: parts.flatMap(blocksOf) })),
    ...(tools.length > 0 && { tools, toolChoice: { mode: toolChoice } }),
  }
}

function textParams({ system, messages, tools, toolChoice }: ModelRequest): object {
  const mayCall = toolChoice === 'auto' && tools.length > 0
  return {
    systemPrompt: `${system}\n${mayCall ? textProtocol : 'Answer now, without calling tools.'}`,
    messages: turnsOf([{ role: 'user', text: `Tools: ${JSON.stringify(tools)}` }, ...messages]).map(
      ({ role, parts }) => ({ role, content: { type: 'text', text: parts.map(textOf).join('\n\n') } }),
    ),
  }
}

/** MCP requires the results of one round in a single user message. */
function turnsOf(messages: readonly ModelMessage[]): { role: string; parts: ModelMessage[] }[] {
  const turns: ReturnType<typeof turnsOf> = []
  for (const message of messages) {
    const role = message.role === 'assistant' ? 'assistant' : 'user'
    const last = turns.at(-1)
    if (last?.role === role) last.parts.push(message)
    else turns.push({ role, parts: [message] })
  }
  return turns
}

function blocksOf(message: ModelMessage): object[] {
  const content = message.text === '' ? [] : [{ type: 'text', text: message.text }]
  if (message.role === 'user') return content
  if (message.role === 'tool')
    return [{ type: 'tool_result', toolUseId: message.toolCallId, content, isError: message.isError }]
  if (Array.isArray(message.providerMessage)) return originalBlocks(message.providerMessage.filter(isObject), message)
  const uses = message.toolCalls.map(({ arguments: text, ...call }) => ({ ...call, input: parseObject(text) }))
  return [...content, ...uses.map((use) => ({ type: 'tool_use', ...use }))]
}

/** The client's own blocks, whose `_meta` may hold what its provider needs back. */
function originalBlocks(
  blocks: readonly Record<string, unknown>[],
  { toolCalls }: Extract<ModelMessage, { role: 'assistant' }>,
): object[] {
  const calls = [...toolCalls]
  return blocks.map((each) => {
    const call = each['type'] === 'tool_use' ? calls.shift() : undefined
    return call === undefined ? each : { ...each, id: call.id, input: parseObject(call.arguments) }
  })
}

function textOf(message: ModelMessage): string {
  if (message.role === 'user') return message.text
  if (message.role === 'tool') return `Tool ${message.isError ? 'error' : 'result'}: ${JSON.stringify(message.text)}`
  if (message.toolCalls.length === 0) return message.text
  const toolCalls = message.toolCalls.map((call) => ({ name: call.name, arguments: parseObject(call.arguments) }))
  return JSON.stringify({ toolCalls })
}

function replyOf(result: string): ModelReply {
  const original = parseObject(result)
  const { data } = samplingResult.safeParse(original)
  if (data === undefined)
    throw new OperatingError('generation-failed', 'the client returned an invalid sampling result')
  const blocks = [data.content].flat()
  const uses = blocks.filter(({ type }) => type === 'tool_use')
  return {
    text: blocks.map(({ type, text }) => (type === 'text' ? text : '')).join(''),
    toolCalls: uses.map(({ id, name, input }) => ({ id, name, arguments: input })),
    truncated: endingOf(data.stopReason, uses.length) === 'truncated',
    providerMessage: [original?.['content']].flat(),
  }
}

/** Models often wrap the JSON in a code fence or a sentence. */
function callsInText(text: string): ModelReply {
  const start = text.search(/\{\s*"toolCalls"/)
  if (start === -1) return { text }
  const { data } = textCalls.safeParse(parseObject(text.slice(start, text.lastIndexOf('}') + 1)))
  if (data === undefined) throw new OperatingError('generation-failed', 'the model requested tools with malformed JSON')
  return data
}
