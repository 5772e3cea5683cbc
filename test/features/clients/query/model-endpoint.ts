/** A scripted Chat Completions endpoint on loopback. Like the real API, it refuses malformed tools and histories with 400. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'

export async function startModelEndpoint() {
  const requests = []
  const replies = []
  const server = createServer((request, response) => {
    void json(request).then(async (body) => {
      requests.push({ path: request.url, headers: request.headers, body })
      const problem = problemOf(body)
      const scripted = problem ? fails(400, problem) : (replies.shift() ?? fails(400, 'the script has ended'))
      if (scripted === 'hang') return
      const reply = typeof scripted === 'function' ? await scripted(body) : scripted
      response.writeHead(reply.status ?? 200, { 'content-type': 'application/json', ...reply.headers })
      response.end(JSON.stringify(reply.body))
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

function problemOf({ model, messages, tools, tool_choice }) {
  if (!model) return 'model is required'
  if (tools?.length === 0 || tools?.length > 128 || (tool_choice && !tools)) return 'invalid tools'
  if (tools?.some((tool) => !/^[\w-]{1,64}$/.test(tool.function.name))) return 'invalid tool name'
  const unanswered = new Set()
  for (const message of messages) {
    if (message.role === 'tool' ? !unanswered.delete(message.tool_call_id) : unanswered.size > 0) return 'unpaired call'
    for (const call of message.tool_calls ?? []) unanswered.add(call.id)
  }
  return unanswered.size > 0 ? 'unanswered call' : null
}
