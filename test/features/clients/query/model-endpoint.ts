/**
 * A scripted Chat Completions endpoint on loopback. It refuses what one of the providers in providers.ts would refuse.
 */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { providers } from './providers.ts'

export async function startModelEndpoint(provider = providers.openai) {
  const requests = []
  const replies = []
  const server = createServer((request, response) => {
    void json(request).then(async (body) => {
      requests.push({ path: request.url, headers: request.headers, body })
      const problem = problemOf(body) ?? provider.problemOf(body)
      const refusal = { status: 400, body: provider.errorOf(400, problem || 'the script has ended') }
      const scripted = problem ? refusal : (replies.shift() ?? refusal)
      if (scripted === 'hang') return
      const reply = typeof scripted === 'function' ? await scripted(body) : scripted
      response.writeHead(reply.status ?? 200, { 'content-type': 'application/json', ...reply.headers })
      response.end(reply.text ?? JSON.stringify(asProvider(provider, reply.body, body)))
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    baseUrl: `http://127.0.0.1:${server.address().port}/v1`,
    requests,
    script(...scripted) {
      requests.length = 0
      replies.splice(0, Infinity, ...scripted)
    },
    close: () => server.close().closeAllConnections(),
  }
}

export function says(content, finish_reason = 'stop', rest = {}) {
  const message = { role: 'assistant', content, refusal: null, ...rest }
  return { body: { id: 'chatcmpl-1', object: 'chat.completion', choices: [{ index: 0, message, finish_reason }] } }
}

export function calls(list, finish = 'tool_calls') {
  const tool_calls = list.map(([name, text], at) => ({
    id: `c${at}`,
    type: 'function',
    function: { name, arguments: text },
  }))
  return says(null, finish, { tool_calls })
}

export function fails(status, message, headers = {}, code = null) {
  return { status, headers, body: { error: { message, type: 'error', param: null, code } } }
}

/** Four characters count as one token. A provider with a fixed context cuts the prompt to it. */
function asProvider({ decorate, contextTokens = Infinity }, reply, request) {
  if (reply.object !== 'chat.completion') return reply
  const choices = reply.choices.map((choice) => ({ ...choice, message: decorate(choice.message) }))
  const prompt_tokens = Math.min(contextTokens, Math.ceil(JSON.stringify(request).length / 4))
  return { ...reply, choices, usage: { prompt_tokens } }
}

function problemOf({ model, messages, tools, tool_choice }) {
  if (!model) return 'model is required'
  if (tools?.length === 0 || tools?.length > 128 || (tool_choice && !tools)) return 'invalid tools'
  if (tools?.some((tool) => !/^[\w-]{1,64}$/.test(tool.function.name))) return 'invalid tool name'
  const unanswered = new Set()
  for (const message of messages) {
    if (message.role === 'tool' ? !unanswered.delete(message.tool_call_id) : unanswered.size > 0) return 'unpaired call'
    for (const call of message.tool_calls ?? []) {
      if (!tools) return 'earlier calls need tools'
      if (!call.id || !/^\{.*\}$/s.test(call.function.arguments)) return 'malformed call'
      unanswered.add(call.id)
    }
  }
  return unanswered.size > 0 ? 'unanswered call' : null
}
